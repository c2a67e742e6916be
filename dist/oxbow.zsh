#compdef oxbow
# zsh completion for oxbow(1). The program finds the candidates: it prints one a line, or :files or :folders.

_oxbow() {
	local program=${${(Q)words[1]}/#\~/$HOME} line word about
	local -a whole unfinished
	whence -p -- $program >/dev/null || program=oxbow
	for line in ${(f)"$(command $program __complete "${(@Q)words[2,CURRENT-1]}" "${(Q)PREFIX}" 2>/dev/null)"}; do
		word=${${${line%%$'\t'*}//\\/\\\\}//:/\\:} about=${line#*$'\t'}
		case $line in
		:files) compset -P '--*='; _files; return ;;
		:folders) compset -P '--*='; _files -/; return ;;
		*@$'\t'*) unfinished+=($word) ;;
		*) whole+=($word${about:+:$about}) ;;
		esac
	done
	_describe oxbow whole -- unfinished -S ''
}

if [[ $funcstack[1] == _oxbow ]]; then
	_oxbow "$@" # loaded from $fpath
else
	compdef _oxbow oxbow
fi
