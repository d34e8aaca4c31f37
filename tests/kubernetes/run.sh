#!/bin/bash
# Tests the Helm chart and the manifests on real Kubernetes nodes, in the throwaway machine of tests/packaging. It needs root,
# and installs what it lacks. The logs stay in target/kubernetes/containers. Exit code 3: skipped.
#
#   run.sh [DRILL...]        by default all that drills.py lists
#   run.sh up | down         starts the nodes and leaves them running, also for later drills; stops them
#   run.sh in COMMAND...     runs a command on the first node, in a copy of packaging/ and tests/kubernetes/
#
#   QUORATE_PACKAGES   the output of packaging/build.sh; without it, the image is made of the programs for tests
#   QUORATE_BITNAMI    a directory with Bitnami's own charts as 8.tgz and 12.tgz, in place of the stand-in
#   QUORATE_AT_ONCE    how many drills run at a time (4)
set -euo pipefail
cd "$(dirname "$0")/../.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
oracle=${QUORATE_ORACLE:-$target/oracle} programs=$target/kubernetes-node dir=$target/kubernetes
# The machine sees this directory as /var/lib/containers.
shared=$dir/containers
# The last etcd.yaml that was written by hand.
HANDWRITTEN=10e377d3
# A chart with a policy by default, and with hooks for the founding.
EARLIER_CHART=b2ec7fa8
# The chart of 0.2.0, which infers its values and has no `complete`.
RELEASED_CHART=6ed41831

inside() {
    tests/packaging/machine.sh run "$dir" env -i --chdir /var/lib/containers/source HOME=/run PYTHONDONTWRITEBYTECODE=1 \
        PATH=/var/lib/containers/bin:/usr/sbin:/usr/bin KUBECONFIG=/etc/kubernetes/super-admin.conf "$@"
}
down() { [ ! -e "$dir/unshare" ] || tests/packaging/machine.sh stop "$dir"; }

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
    local run
    run=$(mktemp -d)
    local podman=(podman --root "$dir/storage" --runroot "$run" --storage-driver vfs)
    "${podman[@]}" build --quiet --layers=false --file - --tag "$1" "$dir/tree" >/dev/null
    "${podman[@]}" save --quiet --output "$shared/images/${1/:/-}.tar" "localhost/$1"
    rm -rf "$dir"/{tree,storage} "$run"
}
# go_image PROGRAM RELEASE: Go etcd, with the user and the path of the probe of Bitnami's image.
go_image() {
    add_program "$1" bin/etcd
    add_shell
    printf '#!/bin/sh\nexec wget -q -O - http://127.0.0.1:2379/health\n' |
        install -D /dev/stdin "$dir/tree/opt/bitnami/scripts/etcd/healthcheck.sh"
    printf 'FROM scratch\nCOPY . /\nUSER 1001\nCMD ["/bin/etcd"]\n' | pack "go:$2"
}

copy_source() {
    mkdir -p "$shared/source"
    cp -r --parents -t "$shared/source" packaging tests/kubernetes tests/kit/python
    git show "$HANDWRITTEN:packaging/kubernetes/etcd.yaml" >"$shared/source/installed.yaml"
    git archive --prefix=earlier/ $EARLIER_CHART packaging/helm | tar -x -C "$shared/source"
    git archive --prefix=released/ $RELEASED_CHART packaging/helm | tar -x -C "$shared/source"
    rm -f "$shared"/source/*.tgz
    [ -z "${QUORATE_PACKAGES:-}" ] || cp "$QUORATE_PACKAGES"/quorate-*.tgz "$shared/source/quorate.tgz"
    [ -z "${QUORATE_BITNAMI:-}" ] || cp "$QUORATE_BITNAMI"/{8,12}.tgz "$shared/source"
}

skip() {
    echo "kubernetes: SKIPPED: this needs $1"
    exit 3
}

up() {
    local bin tag
    git cat-file -e $HANDWRITTEN 2>/dev/null || skip "the repository's history"
    tests/packaging/require.sh runc containerd containernetworking-plugins nftables iptables systemd dbus iproute2 curl busybox python3-yaml
    [ -x "$programs/bin/helm" ] || timeout 900 micromamba create -q -y -p "$programs" -c conda-forge \
        kubernetes-{server,node,client}=1.34.3 kubernetes-helm=4.2 coredns || skip "micromamba and conda-forge"
    [ -x "$target/kubernetes-helm3/bin/helm" ] ||
        timeout 900 micromamba create -q -y -p "$target/kubernetes-helm3" -c conda-forge kubernetes-helm=3.19 || skip "Helm 3 from conda-forge"
    tests/conformance/oracles.sh >/dev/null || skip "Go etcd"
    tests/kubernetes/flux.sh "$target/flux"
    if [ -n "${QUORATE_PACKAGES:-}" ]; then bin=$QUORATE_PACKAGES/bin; else bin=$(tests/programs.sh); fi
    tag=$(packaging/image/tag.sh "$bin/etcd")
    rm -rf "$dir"
    mkdir -p "$shared/images"
    cp -rl "$programs/bin" "$shared"
    cp -l "$target/kubernetes-helm3/bin/helm" "$shared/bin/helm3"
    cp -l "$target"/flux/* "$shared/bin"
    install --strip "$bin/quorate" "$shared/bin"
    for name in etcd etcdctl etcdutl; do ln -s quorate "$shared/bin/$name"; done
    CGO_ENABLED=0 go -C tests/conformance build -mod=mod -o "$shared/bin/drill" ./drill
    if [ -n "${QUORATE_PACKAGES:-}" ]; then
        cp "$QUORATE_PACKAGES"/*-image.tar "$shared/images"
    else
        add_program "$bin/quorate" usr/local/bin/quorate
        cp -P "$shared"/bin/etcd* "$dir/tree/usr/local/bin"
        install -D -m 644 -t "$dir/tree/etc" packaging/image/{passwd,group,nsswitch.conf}
        pack "quorate:$tag" <packaging/image/Containerfile
    fi
    go_image "$oracle/3.5/etcd" 3.5
    go_image "$oracle/last-release/etcd" 3.6
    add_shell
    printf 'FROM scratch\nCOPY . /\nCMD ["/bin/sleep", "1d"]\n' | pack pause:1
    copy_source
    tests/packaging/machine.sh start "$dir"
    inside tests/kubernetes/node.sh "$tag"
}

case ${1:-} in
    up) down; up ;;
    down) down ;;
    in) inside "${@:2}" ;;
    *)
        if [ -e "$dir/unshare" ]; then
            copy_source
        else
            trap 'down; rm -rf "$shared"/{volumes,containerd,node?/containerd,images,bin}' EXIT
            up
        fi
        inside PYTHONPATH=tests/kit/python timeout 4500 python3 -u tests/kubernetes/drills.py "${QUORATE_AT_ONCE:-4}" "$@"
        ;;
esac
