#!/bin/bash
# Builds the release artifacts: the static program, a Debian package with manuals and completions, an OCI image and an
# SBOM. No base image is pulled. On Debian it needs cargo, gcc, git, podman, python3, ca-certificates and tzdata.
# With the same tools, one commit always gives the same bytes (tests/packaging/reproducible.sh).
#
#   build.sh [DIRECTORY]        target/packages by default; it is emptied first
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
cd "$here/.."

target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
out=${1:-$target/packages}
version=$(cargo pkgid --locked --package quorate)
version=${version##*[#@]}
triple=$(rustc --print host-tuple)
# The commit's date replaces the current time: in archives, in the SBOM, and in the __DATE__ that mimalloc compiles in.
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
export SOURCE_DATE_EPOCH LC_ALL=C TZ=UTC
umask 022
# Debian packages whose libraries are linked statically.
linked=(libc6-dev "libgcc-$(gcc -dumpversion)-dev")
rm -rf "$out"
mkdir -p "$out"/{bin,tree} "$target"
out=$(cd "$out" && pwd)
# podman refuses a run directory with a path of more than 50 characters.
podman_run=$(mktemp -d)
trap 'rm -rf "$podman_run"' EXIT

# Builds one static program with four names, so that shared code is stored once. Cargo.toml has the profile `dist`.
programs() {
    local loader=$target/no-modules.o program mapping cflags=
    # glibc resolves names by files and DNS itself, but loads a module for any other source in nsswitch.conf, which
    # crashes a static program. This replacement for its loader finds no module.
    echo 'void *__wrap___libc_dlopen_mode(const char *name, int mode) { return 0; }' | gcc -O2 -x c -c - -o "$loader"
    local rustflags="-C target-feature=+crt-static -C link-arg=$loader -C link-arg=-Wl,--wrap=__libc_dlopen_mode"
    # Source paths end up in panic messages and in __FILE__. In rustc and gcc, the last matching prefix wins.
    for mapping in "$PWD=quorate" "${CARGO_HOME:-$HOME/.cargo}=cargo" "$target=target" \
        "$(rustc --print sysroot)/lib/rustlib/src/rust=/rustc/$(rustc -vV | awk '/^commit-hash:/ { print $2 }')"; do
        rustflags+=" --remap-path-prefix=$mapping"
        cflags+=" -ffile-prefix-map=$mapping"
    done
    # With --target, RUSTFLAGS does not apply to build scripts and macros.
    RUSTFLAGS=$rustflags CFLAGS=$cflags CARGO_INCREMENTAL=0 \
        cargo build --profile dist --locked --target "$triple" --package quorate
    install "$target/$triple/dist/quorate" "$out/bin/quorate"
    "$here/sbom.py" "$triple" "${linked[@]}" >"$out/quorate-$version.cdx.json"
    for program in etcd etcdctl etcdutl; do
        ln -s quorate "$out/bin/$program"
    done
}

# Builds the Debian package. It replaces Debian's etcd-server, and uses the same user, data directory and settings.
debian() {
    local tree=$out/tree/debian
    mkdir -p "$tree/usr"
    cp -a "$out/bin" "$tree/usr/"
    install -D -m 644 -t "$tree/usr/lib/systemd/system" packaging/systemd/{etcd{,-aws,-aws-lifecycle},quorate-backup{,-verify}}.service \
        packaging/systemd/quorate-backup-verify.timer
    install -D -t "$tree/usr/libexec/quorate" packaging/aws/* packaging/systemd/await-mount
    install -D -m 644 -t "$tree/usr/share/quorate/kubernetes" packaging/kubernetes/*.yaml
    install -D -m 644 -t "$tree/usr/share/quorate" packaging/systemd/etcd.service
    install -D -m 644 packaging/systemd/sysusers.conf "$tree/usr/lib/sysusers.d/etcd.conf"
    install -D -m 644 packaging/systemd/tmpfiles.conf "$tree/usr/lib/tmpfiles.d/etcd.conf"
    install -D -m 644 LICENSE "$tree/usr/share/doc/quorate/copyright"
    install -m 644 "$out/quorate-$version.cdx.json" "$tree/usr/share/quorate/sbom.cdx.json"
    "$here/pages.sh" "$out/bin" "$tree/usr/share"
    install -D -t "$tree/DEBIAN" packaging/debian/{postinst,prerm,postrm}
    install packaging/debian/postinst "$tree/DEBIAN/preinst"
    local architecture kibibytes control
    # The result of du would depend on the file system.
    kibibytes=$(find "$tree/usr" -type f -printf '%s\n' | awk '{ sum += int(($1 + 1023) / 1024) } END { print sum }')
    architecture=$(dpkg --print-architecture)
    control=$(<packaging/debian/control)
    control=${control/@VERSION@/$version}
    control=${control/@ARCHITECTURE@/$architecture}
    echo "${control/@SIZE@/$kibibytes}" >"$tree/DEBIAN/control"
    dpkg-deb --root-owner-group --build "$tree" "$out/quorate_${version}_$architecture.deb"
}

# Builds the image in the layout of etcd's own: the programs, public CA certificates, time zones, users and groups.
image() {
    local tree=$out/tree/image name
    name=quorate:$("$here/image/tag.sh" "$out/bin/etcd")
    mkdir -p "$tree/usr/local"
    cp -a "$out/bin" "$tree/usr/local/"
    install -D -m 644 -t "$tree/etc" packaging/image/{passwd,group,nsswitch.conf}
    mkdir -p "$tree"/{etc/ssl/certs,usr/share/quorate}
    "$here/sbom.py" "$triple" "${linked[@]}" ca-certificates tzdata >"$tree/usr/share/quorate/sbom.cdx.json"
    # The build machine's own bundle may contain private CAs, so it is not used.
    cat /usr/share/ca-certificates/mozilla/*.crt >"$tree/etc/ssl/certs/ca-certificates.crt"
    cp -a /usr/share/zoneinfo "$tree/usr/share/"
    install -d -m 1777 "$tree/tmp"
    # A private vfs store needs no mounts and leaves the machine's image store untouched.
    local podman=(podman --root "$out/tree/storage" --runroot "$podman_run" --storage-driver vfs)
    "${podman[@]}" build --quiet --layers=false --timestamp "$SOURCE_DATE_EPOCH" \
        --label "org.opencontainers.image.version=$version" --file packaging/image/Containerfile \
        --tag "$name" "$tree"
    # podman dates the files of its archive with the current time, so the archive is packed again.
    "${podman[@]}" save --quiet --format oci-archive --output "$out/tree/image.tar" "$name"
    mkdir "$out/tree/archive"
    tar -xf "$out/tree/image.tar" -C "$out/tree/archive"
    tar -cf "$out/quorate-$version-image.tar" -C "$out/tree/archive" --format=ustar --sort=name \
        --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner blobs index.json oci-layout
}

programs
debian
image
rm -rf "$out/tree"
ls -l "$out"/*.* "$out/bin"
