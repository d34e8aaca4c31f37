#!/bin/bash
# Quorate's version is declared in Cargo.toml. Helm reads the chart straight from a checkout, so a few files need a copy of it.
#
#   version.sh           prints the version, and fails if a copy differs
#   version.sh --write   updates the copies, and Cargo.lock
set -euo pipefail
cd "$(dirname "$0")/.."
[[ $* =~ ^(--write)?$ ]] || { echo "usage: version.sh [--write]" >&2; exit 2; }

version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)
update="s/^version: .*/version: $version/; s/-quorate\.[0-9][0-9a-z.-]*/-quorate.$version/"
copies=(packaging/helm/Chart.yaml packaging/bitnami/chart-*.yaml packaging/kubernetes/*.yaml)
if [ $# = 1 ]; then
    sed -i "$update" "${copies[@]}"
    cargo update --quiet --workspace
fi
for copy in "${copies[@]}"; do
    if [ "$(sed "$update" "$copy")" != "$(<"$copy")" ]; then
        echo "version: $copy does not have the version $version; run packaging/version.sh --write" >&2
        exit 1
    fi
done
echo "$version"
