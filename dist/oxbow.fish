# fish completion for oxbow(1). The program finds the candidates: it prints one a line, or :files or :folders.

function __oxbow_complete
    set -l words (commandline -opc)
    set -l word (commandline -ct)
    set -l plain (string unescape -- $word)
    set -l program (command -s -- (string replace -r '^~' $HOME -- $words[1]); or echo oxbow)
    set -l lines (command $program __complete $words[2..] "$plain" 2>/dev/null)
    set -l option (string match -r -- '^--[^=]*=' $word)
    set -l path (string replace -r -- '^--[^=]*=' '' $word)
    switch "$lines[1]"
        case :files
            printf '%s\n' "$option"(__fish_complete_path "$path")
        case :folders
            printf '%s\n' "$option"(__fish_complete_path "$path" | string match -r '^[^\t]*/(?=\t|$)')
        case '*'
            string join \n -- $lines
    end
end

complete -c oxbow -f -a '(__oxbow_complete)'
