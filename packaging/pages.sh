#!/bin/bash
# Generates a manual page and shell completions for each of our programs that is in a directory, from its `--help` and
# `completion` output.
#
#   pages.sh PROGRAMS SHARE        SHARE is laid out as /usr/share
set -euo pipefail
programs=$(cd "$1" && pwd)
mkdir -p "$2"/{man/man1,bash-completion/completions,zsh/vendor-completions,fish/vendor_completions.d}
cd "$2"

# manual PROGRAM: prints a manual page with the help of the program and of all its commands.
manual() {
    printf '.TH %s 1\n.SH NAME\n%s \\- %s\n' "${1^^}" "$1" "$(summary "$1")"
    chapter "$1"
    if [ "$1" = quorate ]; then
        "$programs/$1" options | section "CONNECTION FLAGS"
        "$programs/$1" member-flags | section "FLAGS OF A MEMBER"
    fi
}

# section TITLE: prints standard input verbatim, escaped for troff.
section() {
    printf '.SH "%s"\n.nf\n' "$1"
    sed -e 's/\\/\\e/g' -e 's/-/\\-/g' -e "s/^[.']/\\\\\&&/"
    echo .fi
}

summary() {
    case $1 in
    etcd) echo "member of a distributed, consistent key-value store" ;;
    etcdutl) echo "tool for the files of stopped etcd members" ;;
    *) "$programs/$1" --help 2>&1 | head -1 ;;
    esac
}

# chapter PROGRAM COMMAND...: prints the help of a command and its subcommands.
chapter() {
    local program=$1 help command
    shift
    help=$("$programs/$program" "$@" --help 2>&1)
    section "$program${*:+ $*}" <<<"$help"
    for command in $(sed -n 's/^  \([a-z][a-z-]*\)  *[A-Z].*/\1/p' <<<"$help"); do
        [ "$command" = help ] || chapter "$program" "$@" "$command"
    done
}

# flags SHELL: prints completions for etcd's flags. In the help, each flag's description is on the line after its name.
flags() {
    "$programs/etcd" --help 2>/dev/null | awk -v shell="$1" '
        /^  --/ { flag = substr($1, 3); takes_value = $2 !~ /^.(true|false).$/; next }
        flag == "" { next }
        {
            sub(/^ +/, "")
            gsub(/\047/, "")
            if (shell == "bash") printf "--%s ", flag
            if (shell == "fish") printf "complete -c etcd -l %s%s -d \047%s\047\n", flag, takes_value ? " -r" : "", $0
            if (shell == "zsh") {
                gsub(/[][]/, "\\\\&")
                printf " \\\n    \047--%s%s[%s]%s\047", flag, takes_value ? "=" : "", $0, takes_value ? ":value:_files" : ""
            }
            flag = ""
        }'
}

# completion PROGRAM SHELL
completion() {
    case $1-$2 in
    etcd-bash)
        printf '_etcd() {\n    case $2 in -*) mapfile -t COMPREPLY < <(compgen -W "%s" -- "$2") ;; esac\n}\n' "$(flags bash)"
        echo 'complete -o default -F _etcd etcd'
        ;;
    etcd-zsh) printf '#compdef etcd\n_arguments%s\n' "$(flags zsh)" ;;
    etcd-fish) flags fish ;;
    *) "$programs/$1" completion "$2" ;;
    esac
}

for program in quorate etcd etcdctl etcdutl; do
    [ -e "$programs/$program" ] || continue
    manual "$program" | gzip -9n >"man/man1/$program.1.gz"
    completion "$program" bash >"bash-completion/completions/$program"
    completion "$program" zsh >"zsh/vendor-completions/_$program"
    completion "$program" fish >"fish/vendor_completions.d/$program.fish"
done
