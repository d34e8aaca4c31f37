#!/bin/bash
# Prints what a test result refers to, separated by a tab: the checkout's commit, with "-dirty" if files are modified,
# and the pinned etcd release. The generated report does not count as a modification.
set -euo pipefail
cd "$(dirname "$0")/../.."
commit=$(git rev-parse --short=10 HEAD)
git diff --quiet HEAD -- . ':!docs/conformance.md' || commit+=-dirty
release=$(awk '$1 == "go.etcd.io/etcd/server/v3" { print $2 }' tests/conformance/go.mod)
printf '%s\t%s\n' "$commit" "${release#v}"
