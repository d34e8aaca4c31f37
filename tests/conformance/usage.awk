# Masks the wording of help texts, which is our own. Only commands, flags, types, defaults and their alignment remain.

# Text above "Usage:" is not compared. Below it, the column of descriptions is dropped.
{ line[++count] = $0; if ($0 == "Usage:" && !usage) usage = count }
END {
    from = 1
    if (usage && line[1] !~ /^(Error|Unknown)/) from = usage
    for (i = from; i <= count; i++) {
        text = line[i]
        if (usage && i > usage) {
            if (text == "Examples:") { while (i < count && line[i + 1] != "") i++; continue }
            if (match(text, /^(  -., |      )--[a-z0-9-]+( (string|strings|int|uint|duration))? +[^ ]/)) {
                tail = ""
                if (match(text, /\(default [^)]*\)$/)) tail = substr(text, RSTART)
                match(text, /^(  -., |      )--[a-z0-9-]+( (string|strings|int|uint|duration))? +/)
                text = substr(text, 1, RLENGTH) "~" tail
            } else if (text ~ /^  [a-z-]+ +[A-Z]/ || text ~ /^  check  /) {
                match(text, /^  [a-z-]+ +/)
                text = substr(text, 1, RLENGTH) "~"
            }
        }
        if (text ~ /^The following options/) usage = i
        print text
    }
}
