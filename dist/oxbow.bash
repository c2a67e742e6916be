# bash completion for oxbow(1). The program finds the candidates: it prints one a line, or :files or :folders.

_oxbow() {
	local line=${COMP_LINE-${COMP_WORDS[*]}} words=() word program kept
	line=${line:0:${COMP_POINT-${#line}}}
	# bash splits db@monday and --pool=fast into three words each.
	for word in "${COMP_WORDS[@]:0:COMP_CWORD+1}"; do
		[[ $line == *"$word"* ]] || word=${line#"${line%%[![:space:]]*}"} # the cursor is inside it
		[[ ${#words[@]} -gt 0 && $line != [[:space:]]* ]] || words+=("")
		words[${#words[@]} - 1]+=${word//[\"\'\\]/}
		line=${line#*"$word"}
	done
	# It replaces only the end of the last one.
	word=${2-${COMP_WORDS[COMP_CWORD]}}
	kept=${words[${#words[@]} - 1]%"${word//[\"\'\\]/}"}
	program=$(type -P -- "${words[0]/#\~/$HOME}") || program=oxbow
	COMPREPLY=()
	while IFS=$'\t' read -r word _; do
		case $word in
		:files) compopt -o default ;;
		:folders) compopt -o dirnames ;;
		*)
			[[ $word != *@ ]] || compopt -o nospace
			word=${word#"$kept"}
			[[ $word != *[![:alnum:]@,:=/._-]* ]] || printf -v word %q "$word"
			COMPREPLY+=("$word")
			;;
		esac
	done < <("$program" __complete "${words[@]:1}" 2>/dev/null)
}
complete -F _oxbow oxbow
