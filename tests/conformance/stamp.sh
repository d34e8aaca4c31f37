#!/bin/bash
# Prints what a test result refers to, separated by a tab: the checkout's commit, with "-dirty" if files are modified,
# and the pinned release of an etcd module. The generated report does not count as a modification.
#
#   stamp.sh [MODULE]   server by default
set -euo pipefail
cd "$(dirname "$0")/../.."
commit=$(git rev-parse --short=10 HEAD)
git diff --quiet HEAD -- . ':!docs/conformance.md' ':!tests/conformance/remarks.md' || commit+=-dirty
release=$(awk -v module="go.etcd.io/etcd/${1:-server}/v3" '$1 == module { print $2 }' tests/conformance/go.mod)
printf '%s\t%s\n' "$commit" "${release#v}"
