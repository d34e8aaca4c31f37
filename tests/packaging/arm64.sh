#!/bin/bash
# Runs the arm64 programs under qemu-user on an x86-64 machine: the recorded scripts, a data directory that changes hands, and
# a mixed cluster. The program comes out of the image. Exit code 3: skipped.
#
#   arm64.sh [DIRECTORY]      the output of packaging/build.sh; without it, the packages are built first
set -euo pipefail
cd "$(dirname "$0")/../.."
RUST=1.94.0
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
packages=$(realpath -m "${1:-$target/packages-both}") dir=$target/arm64-test
trap 'echo "arm64: FAILED in line $LINENO: $BASH_COMMAND" >&2' ERR

skip() {
    echo "arm64: SKIPPED: this needs $1"
    exit 3
}
[ "$(uname -m)" = x86_64 ] || skip "an x86-64 machine"
tests/packaging/require.sh gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user skopeo jq || exit
if [ $# = 0 ]; then
    rust=$target/rust-$RUST
    [ -x "$rust/bin/cargo" ] || timeout 900 micromamba create -q -y --no-deps -p "$rust" -c conda-forge \
        "rust=$RUST" rust-std-{aarch64,x86_64}"-unknown-linux-gnu=$RUST" || skip "micromamba and conda-forge"
    PATH=$rust/bin:$PATH CARGO_TARGET_DIR=$rust/target packaging/build.sh "$packages"
fi
bin=$(tests/programs.sh)
rm -rf "$dir"
mkdir -p "$dir"

skopeo --override-arch arm64 copy --quiet "oci-archive:$(echo "$packages"/*-image.tar)" "dir:$dir/image"
tar -xf "$dir/image/$(jq -r '.layers[0].digest[7:]' "$dir/image/manifest.json")" -C "$dir" usr/local/bin
cmp "$dir/usr/local/bin/quorate" "$packages/bin-arm64/quorate"
dpkg-deb --fsys-tarfile "$packages"/*_arm64.deb | tar -xO ./usr/bin/quorate | cmp - "$packages/bin-arm64/quorate"
for name in etcd etcdctl etcdutl; do
    printf '#!/bin/bash\nexec qemu-aarch64 -0 %s %q "$@"\n' $name "$dir/usr/local/bin/quorate" | install /dev/stdin "$dir/$name"
done
"$dir/etcd" --version | grep -x 'Go OS/Arch: linux/arm64'

export ARM=$dir X86=$packages/bin
"$bin/recorded" --server "$ARM/etcd" --dir "$dir/scripts"
exchanges=(tests/recorded/exchange/{back-and-forth,upgrade-killed,restore}.txt)
"$bin/recorded" --server "$ARM/etcd" --other "$X86/etcd" --etcdutl "$X86/etcdutl" --dir "$dir/to-x86" "${exchanges[@]}"
"$bin/recorded" --server "$X86/etcd" --other "$ARM/etcd" --etcdutl "$ARM/etcdutl" --dir "$dir/to-arm" "${exchanges[@]}"

# Each member in turn continues as arm64. Every write then needs both architectures, because another member is down.
cat >"$dir/mixed.sh" <<'SCRIPT'
export ETCDCTL_COMMAND_TIMEOUT=1m ETCDCTL_DIAL_TIMEOUT=1m
for n in 0 1 2; do
    kit stop $n
    kit start $n --program "$ARM/etcd"
    kit stop $(((n + 1) % 3))
    "$ARM/etcdctl" put "key-$n" value
    kit start $(((n + 1) % 3))
    "$X86/etcdctl" endpoint health
    "$X86/etcdctl" endpoint hashkv -w json | jq -e 'length == 3 and (map(.HashKV.hash) | unique | length == 1)'
    kit kill $n
    kit start $n
done
"$X86/etcdctl" get key- --prefix -w json | jq -e '.count == 3'
SCRIPT
"$bin/kit" up --members 3 --tls --program "$X86/etcd" --dir "$dir/cluster" -- bash -euo pipefail "$dir/mixed.sh"
echo "arm64: all passed"
