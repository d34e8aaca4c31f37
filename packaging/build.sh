#!/bin/bash
# Builds the release artifacts for amd64 and arm64: the static programs, tarballs, Debian packages with manuals and completions, SBOMs,
# one OCI image, the Helm chart and checksums. It needs neither root nor a container engine. README.md lists its tools.
# With the same tools and variables, one commit always gives the same bytes (.ci/reproducible.sh).
#
#   build.sh [--native] [DIRECTORY]
#
#   --native     only for this machine's architecture, as also happens without a cross toolchain
#   DIRECTORY    target/packages by default; it is emptied first
#
#   PUBLISHED_NAME   The chart's default image is PUBLISHED_NAME/etcd; see name.sh. Without it, the chart asks for an image.
#   MANUAL_URL       the manual's site, to which the alerts link, also those of `quorate setup`; see link-alerts.sh
#   MAINTAINER       the Debian package's maintainer, as `NAME <ADDRESS>`; the commit's author by default
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
cd "$here/.."

declare -A TRIPLES=([amd64]=x86_64-unknown-linux-gnu [arm64]=aarch64-unknown-linux-gnu)
# A parent directory can pass on its set-group-ID bit, or an ACL that overrides the umask.
MODES=u=rwX,go=rX,a-st
native=$(dpkg --print-architecture)
if [ "$native" = amd64 ]; then foreign=arm64; else foreign=amd64; fi
cross_compiler=${TRIPLES[$foreign]/-unknown/}-gcc
architectures=("$native") notice=
if [ "${1:-}" = --native ]; then
    shift
elif command -v "$cross_compiler" >/dev/null && [ -d "$(rustc --print target-libdir --target "${TRIPLES[$foreign]}")" ]; then
    architectures+=("$foreign")
else
    notice="build: NOT BUILT for $foreign, which needs $cross_compiler and Rust's target ${TRIPLES[$foreign]}"
    echo "$notice" >&2
fi
[[ $# -le 1 && ${1:-} != -* ]] || { echo "usage: build.sh [--native] [DIRECTORY]" >&2; exit 2; }

target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
out=${1:-$target/packages}
version=$("$here/version.sh")
# Wrong variables end the build before it compiles.
"$here/name.sh" >/dev/null
"$here/link-alerts.sh"
maintainer=${MAINTAINER:-$(git log -1 --format='%an <%ae>')}
mailbox='^[^<>[:cntrl:]]+ <[^<>[:space:]]+@[^<>[:space:]]+>$'
[[ $maintainer =~ $mailbox ]] || { echo "build: MAINTAINER must be 'NAME <ADDRESS>', not '$maintainer'" >&2; exit 2; }
if [ "$(rustc --version | cut -d ' ' -f 2)" != "$(<packaging/rust-version)" ]; then
    echo "build: the results will differ from a release, which is built with Rust $(<packaging/rust-version)" >&2
fi

# The commit's date replaces the current time: in archives, in the SBOM, and in the crates that compile it in.
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
export SOURCE_DATE_EPOCH LC_ALL=C TZ=UTC
umask 022
rm -rf "$out"
mkdir -p "$out/tree" "$target"
out=$(cd "$out" && pwd)

# Sets the variables for $architecture. Only the names of the foreign results have a suffix.
select_toolchain() {
    local suffix='' cross=''
    # The distribution's compiler, because the SBOM names the packages of its libraries. A plain gcc may be another one.
    triple=${TRIPLES[$architecture]} compiler=${TRIPLES[$architecture]/-unknown/}-gcc
    if [ "$architecture" != "$native" ]; then
        suffix=-$architecture cross=-$architecture-cross
    fi
    bin=$out/bin$suffix sbom=$out/quorate-$version$suffix.cdx.json
    # Debian packages whose libraries are linked statically.
    linked=("libc6-dev$cross" "libgcc-$("$compiler" -dumpversion)-dev$cross")
}

# archive DIRECTORY NAME...: prints a tar archive that depends only on the files' names and contents.
archive() {
    tar -c -C "$1" --format=ustar --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner \
        --mode="$MODES" "${@:2}"
}

# Builds one static program with four names, so that shared code is stored once. Cargo.toml has the profile `dist`.
programs() {
    local loader=$target/no-modules-$architecture.o program mapping cflags=
    # glibc resolves names by files and DNS itself, but loads a module for any other source in nsswitch.conf, which
    # crashes a static program. This replacement for its loader finds no module.
    echo 'void *__wrap___libc_dlopen_mode(const char *name, int mode) { return 0; }' | "$compiler" -O2 -x c -c - -o "$loader"
    local rustflags="-C linker=$compiler -C target-feature=+crt-static -C link-arg=$loader -C link-arg=-Wl,--wrap=__libc_dlopen_mode"
    # Source paths end up in panic messages and in __FILE__. In rustc and gcc, the last matching prefix wins.
    for mapping in "$PWD=quorate" "${CARGO_HOME:-$HOME/.cargo}=cargo" "$target=target" \
        "$(rustc --print sysroot)/lib/rustlib/src/rust=/rustc/$(rustc -vV | awk '/^commit-hash:/ { print $2 }')"; do
        rustflags+=" --remap-path-prefix=$mapping"
        cflags+=" -ffile-prefix-map=$mapping"
    done
    # With --target, RUSTFLAGS does not apply to build scripts and macros.
    env RUSTFLAGS="$rustflags" "CC_${triple//-/_}=$compiler" CFLAGS="$cflags" CARGO_INCREMENTAL=0 \
        cargo build --profile dist --locked --target "$triple" --package quorate
    install -D "$target/$triple/dist/quorate" "$bin/quorate"
    "$here/sbom.py" "$triple" "${linked[@]}" >"$sbom"
    for program in etcd etcdctl etcdutl; do
        ln -s quorate "$bin/$program"
    done
}

# licences DIRECTORY SBOM: writes our licence, and the notices of everything that the SBOM lists.
licences() {
    install -D -m 644 -t "$1" LICENSE
    "$here/notices.py" "$2" >"$1/NOTICES"
}

# fill TEMPLATE KEY=VALUE...: prints the template with each @KEY@ replaced.
fill() {
    local text pair
    text=$(<"$1")
    for pair in "${@:2}"; do text=${text//"@${pair%%=*}@"/"${pair#*=}"}; done
    echo "$text"
}

# Builds a tarball in the layout of etcd's. Each program is a whole file, because tools unpack or copy single ones.
tarball() {
    local name
    name=etcd-v$("$here/image/tag.sh" "$out/bin/etcd")-linux-$architecture
    licences "$out/tree/$name" "$sbom"
    "$here/copy_manual.py" "$out/tree/$name"
    cp --dereference "$bin"/* "$out/tree/$name"
    archive "$out/tree" "$name" | gzip -n >"$out/$name.tar.gz"
}

# Builds the Debian package. It replaces Debian's etcd-server, and uses the same user, data directory and settings.
debian() {
    local tree=$out/tree/debian-$architecture
    mkdir -p "$tree/usr"
    cp -a "$bin" "$tree/usr/bin"
    install -D -m 644 -t "$tree/usr/lib/systemd/system" packaging/systemd/{etcd{,-aws,-aws-lifecycle},quorate-backup{,-verify}}.service \
        packaging/systemd/quorate-backup-verify.timer
    install -D -t "$tree/usr/libexec/quorate" packaging/aws/* packaging/systemd/await-mount
    install -D -m 644 -t "$tree/usr/share/quorate/kubernetes" packaging/kubernetes/*.yaml
    install -D -m 644 -t "$tree/usr/share/quorate" packaging/systemd/etcd.service
    install -D -m 644 packaging/systemd/sysusers.conf "$tree/usr/lib/sysusers.d/etcd.conf"
    install -D -m 644 packaging/systemd/tmpfiles.conf "$tree/usr/lib/tmpfiles.d/etcd.conf"
    install -D -m 644 -t "$tree/usr/share/doc/quorate" packaging/debian/copyright
    install -D -m 644 packaging/debian/lintian-overrides "$tree/usr/share/lintian/overrides/quorate"
    # Minimal systems tell dpkg to leave out most of /usr/share/doc.
    licences "$tree/usr/share/quorate" "$sbom"
    "$here/copy_manual.py" "$tree/usr/share/doc/quorate"
    install -m 644 "$sbom" "$tree/usr/share/quorate/sbom.cdx.json"
    "$here/pages.sh" "$out/bin" "$tree/usr/share"
    install -D -t "$tree/DEBIAN" packaging/debian/{postinst,prerm,postrm}
    install packaging/debian/postinst "$tree/DEBIAN/preinst"

    # With a tilde, dpkg sorts a candidate below its release. The file's name keeps the hyphen, because GitHub would replace a tilde.
    local fields=("VERSION=${version//-/\~}" "MAINTAINER=$maintainer") kibibytes
    fill packaging/debian/changelog "${fields[@]}" "DATE=$(date --rfc-email --date "@$SOURCE_DATE_EPOCH")" |
        gzip -9n >"$tree/usr/share/doc/quorate/changelog.gz"
    # The result of du would depend on the file system.
    kibibytes=$(find "$tree/usr" -type f -printf '%s\n' | awk '{ sum += int(($1 + 1023) / 1024) } END { print sum }')
    fill packaging/debian/control "${fields[@]}" "ARCHITECTURE=$architecture" "SIZE=$kibibytes" >"$tree/DEBIAN/control"
    chmod -R "$MODES" "$tree"
    dpkg-deb --root-owner-group --build "$tree" "$out/quorate_${version}_$architecture.deb"
}

# Gathers the image's files in the layout of etcd's own: the programs, public CA certificates, time zones, users and groups.
image() {
    local tree=$out/tree/image-$architecture program
    install -D -t "$tree/usr/local/bin" "$bin/quorate"
    # A symbolic link would be useless to a tool that copies one program out of the image.
    for program in etcd etcdctl etcdutl; do
        ln "$tree/usr/local/bin/quorate" "$tree/usr/local/bin/$program"
    done
    install -D -m 644 -t "$tree/etc" packaging/image/{passwd,group,nsswitch.conf}
    mkdir -p "$tree"/{bitnami/etcd,etc/ssl/certs,tmp,usr/share/quorate,var/etcd,var/lib/etcd}
    "$here/sbom.py" "$triple" "${linked[@]}" ca-certificates tzdata >"$tree/usr/share/quorate/sbom.cdx.json"
    licences "$tree/usr/share/quorate" "$tree/usr/share/quorate/sbom.cdx.json"
    # The build machine's own bundle may contain private CAs, so it is not used.
    cat /usr/share/ca-certificates/mozilla/*.crt >"$tree/etc/ssl/certs/ca-certificates.crt"
    cp -RP --no-preserve=mode /usr/share/zoneinfo "$tree/usr/share/"
    image_trees+=("$architecture=$tree")
}

# Writes the images of all architectures under one name, and the chart that names it.
image_and_chart() {
    local tag
    tag=$("$here/image/tag.sh" "$out/bin/etcd")
    "$here/image/pack.py" "$out/tree/archive" "localhost/quorate:$tag" "$version" "${image_trees[@]}"
    archive "$out/tree/archive" blobs index.json manifest.json oci-layout >"$out/quorate-$version-image.tar"
    if [ "$(grep -cxF -e "version: $version" -e "appVersion: $tag" packaging/helm/Chart.yaml)" != 2 ]; then
        echo "build: packaging/helm/Chart.yaml must have the version $version and the appVersion $tag" >&2
        exit 1
    fi
    "$here/chart.sh" "$out"
}

image_trees=()
for architecture in "${architectures[@]}"; do
    select_toolchain
    programs
    tarball
    debian
    image
done
image_and_chart
rm -rf "$out/tree"
# publish.sh uploads exactly the files of this list.
(cd "$out" && sha256sum quorate* etcd-* >SHA256SUMS)
ls -l "$out"/*
[ -z "$notice" ] || echo "$notice" >&2
