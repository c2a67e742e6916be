# bash completion for oxbow(1), made by 'oxbow generate bash'

_oxbow_verbs() {
	case "$1" in
	pool) echo "create import export list show grow tag evacuate check" ;;
	volume) echo "create list show delete grow limit rename clone flatten revert allow disallow unreserve extents set clients why move salvage scrub" ;;
	copy) echo "add forget move" ;;
	node) echo "list pools cordon drain uncordon forget" ;;
	cluster) echo "init join leave status ticket rebuild-meta" ;;
	snapshot) echo "create list show delete rename usage" ;;
	nvme) echo "list" ;;
	ublk) echo "attach detach list" ;;
	attachment) echo "list keep reap link" ;;
	lease) echo "show revoke" ;;
	token) echo "create list revoke" ;;
	job) echo "list watch cancel throttle" ;;
	esac
}

_oxbow_options() {
	case "$1" in
	"pool create") echo "--help --name --size --force --id" ;;
	"pool import") echo "--help" ;;
	"pool export") echo "--help" ;;
	"pool list") echo "--help" ;;
	"pool show") echo "--help" ;;
	"pool grow") echo "--help --size" ;;
	"pool tag") echo "--help" ;;
	"pool evacuate") echo "--help --cancel --wait" ;;
	"pool check") echo "--help" ;;
	"volume create") echo "--help --size --pool --block-size --iops --read-iops --write-iops --bandwidth --read-bandwidth --write-bandwidth --burst --id --copies --replicas --spread --locality --tags" ;;
	"volume list") echo "--help --pool" ;;
	"volume show") echo "--help" ;;
	"volume delete") echo "--help --yes --wait" ;;
	"volume grow") echo "--help --size" ;;
	"volume limit") echo "--help --iops --read-iops --write-iops --bandwidth --read-bandwidth --write-bandwidth --burst --none" ;;
	"volume rename") echo "--help" ;;
	"volume clone") echo "--help --size --id --full --wait" ;;
	"volume flatten") echo "--help --cancel --wait" ;;
	"volume revert") echo "--help --id --yes" ;;
	"volume allow") echo "--help --secret-file --generate-secret --controller-secret-file --tls-key-file --generate-tls-key" ;;
	"volume disallow") echo "--help --yes --all" ;;
	"volume unreserve") echo "--help --yes" ;;
	"volume extents") echo "--help --since" ;;
	"volume set") echo "--help --replicas --spread --locality --tags" ;;
	"volume clients") echo "--help" ;;
	"volume why") echo "--help" ;;
	"volume move") echo "--help --to" ;;
	"volume salvage") echo "--help --pool --accept-loss" ;;
	"volume scrub") echo "--help --cancel" ;;
	"copy add") echo "--help" ;;
	"copy forget") echo "--help --yes" ;;
	"copy move") echo "--help" ;;
	"node list") echo "--help" ;;
	"node pools") echo "--help" ;;
	"node cordon") echo "--help" ;;
	"node drain") echo "--help --wait" ;;
	"node uncordon") echo "--help" ;;
	"node forget") echo "--help" ;;
	"cluster init") echo "--help --name --ca --cert --key" ;;
	"cluster join") echo "--help" ;;
	"cluster leave") echo "--help --yes" ;;
	"cluster status") echo "--help" ;;
	"cluster ticket") echo "--help" ;;
	"cluster rebuild-meta") echo "--help --yes" ;;
	"snapshot create") echo "--help --id" ;;
	"snapshot list") echo "--help" ;;
	"snapshot show") echo "--help" ;;
	"snapshot delete") echo "--help --wait" ;;
	"snapshot rename") echo "--help" ;;
	"snapshot usage") echo "--help" ;;
	"nvme list") echo "--help" ;;
	"ublk attach") echo "--help" ;;
	"ublk detach") echo "--help --force" ;;
	"ublk list") echo "--help" ;;
	"attach") echo "--help --by --as --owner --until-reboot --at --secret-file --controller-secret-file --tls-key-file --state-dir --links --on --exclusive --shared" ;;
	"detach") echo "--help --force --owner --state-dir --links --on" ;;
	"attachment list") echo "--help --state-dir --links --all" ;;
	"attachment keep") echo "--help --state-dir --links" ;;
	"attachment reap") echo "--help --state-dir --links" ;;
	"attachment link") echo "--help --state-dir" ;;
	"lease show") echo "--help" ;;
	"lease revoke") echo "--help --yes --node" ;;
	"token create") echo "--help --role --expires" ;;
	"token list") echo "--help" ;;
	"token revoke") echo "--help" ;;
	"job list") echo "--help" ;;
	"job watch") echo "--help" ;;
	"job cancel") echo "--help" ;;
	"job throttle") echo "--help" ;;
	"events") echo "--help --follow --since --about" ;;
	"top") echo "--help --interval --count --sort" ;;
	"support") echo "--help" ;;
	"metrics") echo "--help --http" ;;
	"status") echo "--help" ;;
	"ready") echo "--help --wait" ;;
	"version") echo "--help" ;;
	"generate") echo "--help" ;;
	esac
}

_oxbow_nouns="help pool volume copy node cluster snapshot nvme ublk attach detach attachment lease token job events top support metrics status ready version generate"

_oxbow_objects() {
	case "$1" in
	pool) [ "$2" = create ] || [ "$2" = import ] || oxbow -q pool list 2>/dev/null ;;
	volume|snapshot|nvme|attach) oxbow -q volume list 2>/dev/null ;;
	detach) oxbow -q attachment list 2>/dev/null ;;
	job) oxbow -q job list 2>/dev/null ;;
	generate) echo man bash ;;
	esac
}

_oxbow() {
	local cur="${COMP_WORDS[COMP_CWORD]}" noun="${COMP_WORDS[1]}" verb="${COMP_WORDS[2]}" words
	case "$COMP_CWORD" in
	1) words="$_oxbow_nouns" ;;
	2) words="$(_oxbow_verbs "$noun") $(_oxbow_options "$noun")"
	   [[ $noun != attach && $noun != detach ]] || words+=" $(_oxbow_objects "$noun")" ;;
	*) words="$(_oxbow_options "$noun $verb") $(_oxbow_options "$noun")"; [[ $cur == -* ]] || words="$(_oxbow_objects "$noun" "$verb")" ;;
	esac
	COMPREPLY=($(compgen -W "$words" -- "$cur"))
	[[ ${#COMPREPLY[@]} -gt 0 || $noun != pool ]] || COMPREPLY=($(compgen -f -- "$cur"))
}
complete -F _oxbow oxbow
