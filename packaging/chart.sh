#!/bin/bash
# Packs the Helm chart twice, as quorate-VERSION.tgz and etcd-VERSION.tgz. They differ only in the chart's name. Flux uninstalls a release
# whose chart changes its name, so a release of Bitnami's chart needs the second. If name.sh prints a name, their default image
# is the published one. With MANUAL_URL, their alerts link to the manual's site.
#
#   chart.sh DIRECTORY
set -euo pipefail
out=${1:?usage: chart.sh DIRECTORY}
source=$(dirname "$0")/helm
version=$(sed -n 's/^version: //p' "$source/Chart.yaml")
published=$("$source/../name.sh")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

mkdir -p "$out"
for name in quorate etcd; do
    cp -r "$source" "$work/$name"
    sed -i "s/^name: .*/name: $name/" "$work/$name/Chart.yaml"
    cp "$source/../../LICENSE" "$work/$name"
    "$source/../link-alerts.sh" "$work/$name"/alerts/*
    if [ -n "$published" ]; then
        # A default for image.registry would be put in front of every repository that existing values name.
        sed -i "/^image:/,/^$/ s|^  repository: .*|  repository: \"$published/etcd\"|" "$work/$name/values.yaml"
    fi
    # `helm package` would record the time, and the packages must be reproducible.
    tar -c -C "$work" --format=ustar --sort=name --mtime="@${SOURCE_DATE_EPOCH:-0}" --owner=0 --group=0 --numeric-owner \
        --mode=a-xst,u=rwX,go=rX "$name" | gzip -9n >"$out/$name-$version.tgz"
done
