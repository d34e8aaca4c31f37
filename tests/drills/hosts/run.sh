#!/bin/bash
# Cuts the power of all members of a cluster, on ext4, XFS and btrfs. It needs root, FUSE and loop devices. On Debian it
# installs the packages that are missing. Exit code 3 means that the drill was skipped.
#
#   run.sh [CUTS]    50 cuts by default, which take about 5 minutes on two cores
set -euo pipefail
cd "$(dirname "$0")/../.."

skip() {
    echo "power: SKIPPED: $*"
    exit 3
}

[ "$(id -u)" = 0 ] || skip "mounts need root"
for kind in ext4 xfs btrfs; do
    grep -qw "$kind" /proc/filesystems || modprobe -q "$kind" || skip "this kernel has no $kind"
done
missing=()
for pair in ip:iproute2 nft:nftables unshare:util-linux mkfs.ext4:e2fsprogs mkfs.xfs:xfsprogs mkfs.btrfs:btrfs-progs; do
    command -v "${pair%:*}" >/dev/null || missing+=("${pair#*:}")
done
if [ ${#missing[@]} -gt 0 ]; then
    command -v apt-get >/dev/null || skip "no ${missing[*]} here"
    echo "power: installing ${missing[*]}"
    apt-get -q update
    apt-get -q install -y --no-install-recommends "${missing[@]}"
fi

bin=$(tests/programs.sh)
exec "$bin/power" --server "$bin/etcd" --cuts "${1:-50}" --dir "${CARGO_TARGET_DIR:-target}/power"
