#!/bin/bash
# Builds Flux' helm-controller from its Go module, and puts it and its CRD into a directory.
#
#   flux.sh DIRECTORY
set -euo pipefail
MODULE=github.com/fluxcd/helm-controller VERSION=v1.4.5
out=$(realpath -m "$1")
[ ! -x "$out/helm-controller" ] || exit 0
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

go mod download $MODULE@$VERSION
cp -r --no-preserve=mode "$(go env GOMODCACHE)/$MODULE@$VERSION/." .
# The API is a module of its own, so the download lacks the folder that go.mod points to.
go mod edit -dropreplace $MODULE/api
install -D -m 644 config/crd/bases/*helmreleases.yaml "$out/helmreleases.yaml"
# Optimizing would take longer than the drill.
CGO_ENABLED=0 go build -mod=mod -gcflags='all=-N -l -dwarf=false' -ldflags=-s -o "$out/helm-controller" .
