#!/bin/bash
# Builds what is handed to others: static programs, their manuals and completions, and from these a Debian package and an
# OCI image. Nothing is pulled. On Debian it needs cargo, gcc, podman, ca-certificates and tzdata.
#
#   build.sh [DIRECTORY]        target/packages by default; what it leaves there is listed at the end
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
cd "$here/.."

target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
out=${1:-$target/packages}
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -1)
triple=$(rustc -vV | sed -n 's/^host: //p')
# Files in the packages are as old as the sources, so that the same sources give the same packages.
date=$(git log -1 --format=%ct)
rm -rf "$out"
mkdir -p "$out"/{bin,tree}
out=$(cd "$out" && pwd)

# One static program under three names, so that what they share is there once; optimised as a whole, it is a seventh smaller.
# glibc resolves names itself by files and DNS, but loads modules for whatever else the machine's nsswitch.conf names, and a
# static program does not survive that. So it gets a loader that finds none.
programs() {
    local loader=$target/no-modules.o variable=CARGO_TARGET_${triple^^}_RUSTFLAGS program
    echo 'void *__wrap___libc_dlopen_mode(const char *name, int mode) { return 0; }' | gcc -O2 -x c -c - -o "$loader"
    local flags="-C target-feature=+crt-static -C link-arg=$loader -C link-arg=-Wl,--wrap=__libc_dlopen_mode"
    env "${variable//-/_}=$flags" CARGO_PROFILE_RELEASE_LTO=fat CARGO_PROFILE_RELEASE_CODEGEN_UNITS=1 \
        cargo build --release --locked --target "$triple" --package quorate
    strip -o "$out/bin/etcd" "$target/$triple/release/quorate"
    for program in etcdctl etcdutl; do
        ln -s etcd "$out/bin/$program"
    done
}

# The Debian package: user, data directory, settings and unit are those of Debian's etcd-server, whose place it takes.
debian() {
    local tree=$out/tree/debian
    mkdir -p "$tree/usr"
    cp -a "$out/bin" "$tree/usr/"
    install -D -m 644 -t "$tree/usr/lib/systemd/system" packaging/systemd/etcd.service
    install -D -m 644 -t "$tree/usr/share/quorate" packaging/systemd/etcd.service
    install -D -m 644 packaging/systemd/sysusers.conf "$tree/usr/lib/sysusers.d/etcd.conf"
    install -D -m 644 packaging/systemd/tmpfiles.conf "$tree/usr/lib/tmpfiles.d/etcd.conf"
    install -D -m 644 LICENSE "$tree/usr/share/doc/quorate/copyright"
    "$here/pages.sh" "$out/bin" "$tree/usr/share"
    install -D -t "$tree/DEBIAN" packaging/debian/{postinst,prerm,postrm}
    install packaging/debian/postinst "$tree/DEBIAN/preinst"
    local architecture
    architecture=$(dpkg --print-architecture)
    sed -e "s/@VERSION@/$version/" -e "s/@ARCHITECTURE@/$architecture/" \
        -e "s/@SIZE@/$(du -sk "$tree/usr" | cut -f1)/" packaging/debian/control >"$tree/DEBIAN/control"
    SOURCE_DATE_EPOCH=$date dpkg-deb --root-owner-group --build "$tree" "$out/quorate_${version}_$architecture.deb"
}

# The image: besides the programs what any program expects of a system: the authorities of the web, time zones, names of
# users and services. It is laid out as etcd's own.
image() {
    local tree=$out/tree/image
    mkdir -p "$tree/usr/local"
    cp -a "$out/bin" "$tree/usr/local/"
    install -D -m 644 -t "$tree/etc" packaging/image/{passwd,group,nsswitch.conf}
    mkdir -p "$tree"/{etc/ssl/certs,usr/share}
    # Not the machine's own bundle, which may hold authorities that only this machine trusts.
    cat /usr/share/ca-certificates/mozilla/*.crt >"$tree/etc/ssl/certs/ca-certificates.crt"
    cp -a /usr/share/zoneinfo "$tree/usr/share/"
    install -d -m 1777 "$tree/tmp"
    # Files alone, which go with the directory: no mounts, nothing in the machine's own store of images.
    local podman=(podman --root "$out/tree/storage" --runroot "$out/tree/run" --storage-driver vfs)
    "${podman[@]}" build --quiet --layers=false --timestamp "$date" \
        --label "org.opencontainers.image.version=$version" --file packaging/image/Containerfile \
        --tag "quorate:$version" "$tree"
    "${podman[@]}" save --quiet --format oci-archive --output "$out/quorate-$version-image.tar" "quorate:$version"
}

programs
debian
image
rm -rf "$out/tree"
ls -l "$out"/*.* "$out/bin"
