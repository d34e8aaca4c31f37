#!/bin/bash
# Prints the image's tag. It is a semantic version that begins with etcd's, because kubeadm chooses etcd's flags by the tag.
#
#   tag.sh ETCD-PROGRAM
set -euo pipefail
report=$("$1" --version)
[[ $report =~ etcd\ Version:\ ([0-9.]+).*\(Quorate\ ([^,]+), ]] || { echo "tag: $1 is not Quorate" >&2; exit 1; }
echo "${BASH_REMATCH[1]}-quorate.${BASH_REMATCH[2]}"
