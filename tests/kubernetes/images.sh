#!/bin/bash
# Packs the images that the nodes need beside ours: a shell, which is also each pod's sandbox, and two releases of Go etcd.
#
#   images.sh DIRECTORY ETCD-3.5 ETCD-3.6
set -euo pipefail
out=$1 dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT

# add_program FILE PATH: copies a program and its libraries into the next image.
add_program() {
    install -D --strip "$1" "$dir/tree/$2"
    # ldd fails for a static program, which needs no library.
    { ldd "$1" 2>/dev/null || true; } | sed -n 's|^[^/]*\(/[^ ]*\).*|\1|p' | xargs -r cp --parents -t "$dir/tree"
}
add_shell() {
    add_program "$(command -v busybox)" bin/busybox
    for name in sh sleep wget chown; do ln -s busybox "$dir/tree/bin/$name"; done
}
# pack NAME: makes an image of the added files, by the Containerfile on the standard input.
pack() {
    local podman=(podman --root "$dir/storage" --runroot "$dir/run" --storage-driver vfs)
    "${podman[@]}" build --quiet --layers=false --file - --tag "$1" "$dir/tree" >/dev/null
    "${podman[@]}" save --quiet --output "$out/${1/:/-}.tar" "localhost/$1"
    rm -rf "$dir"/{tree,storage,run}
}
# go_image PROGRAM RELEASE: Go etcd, with the user and the path of the probe of Bitnami's image.
go_image() {
    add_program "$1" bin/etcd
    add_shell
    printf '#!/bin/sh\nexec wget -q -O - http://127.0.0.1:2379/health\n' |
        install -D /dev/stdin "$dir/tree/opt/bitnami/scripts/etcd/healthcheck.sh"
    printf 'FROM scratch\nCOPY . /\nUSER 1001\nCMD ["/bin/etcd"]\n' | pack "go:$2"
}

go_image "$2" 3.5
go_image "$3" 3.6
add_shell
printf 'FROM scratch\nCOPY . /\nCMD ["/bin/sleep", "1d"]\n' | pack pause:1
