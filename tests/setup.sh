#!/bin/bash
# Installs the prerequisites and oracles of the tests, on Debian 12 or Ubuntu 24.04 and later. It needs rustup, Go, Python, micromamba,
# and root or sudo. The distribution's packages go to the system, Go etcd to target/oracle, and the rest to target/tools.
#
#   setup.sh [PART...]   all parts by default. system/groups.toml names those of each group, and each is a function below.
set -euo pipefail
cd "$(dirname "$0")/.."
tools=$(realpath -m "${CARGO_TARGET_DIR:-target}/tools")

# conda-forge has the nodes' programs. Only the API server talks to etcd, so it is built in the newest release.
KUBERNETES=1.34.3 API_SERVER=1.38.0
RELEASE_RUST=$(<packaging/rust-version) PYTHON=python$(<.python-version)

fail() {
    echo "setup: $*" >&2
    exit 1
}

as_root() { if [ "$(id -u)" = 0 ]; then "$@"; else sudo "$@"; fi; }

has_fresh_lists=false
apt_get() {
    $has_fresh_lists || as_root apt-get -q update
    has_fresh_lists=true
    as_root env DEBIAN_FRONTEND=noninteractive apt-get -q "$@"
}

distribution() {
    local package missing=()
    for package; do
        [ "$(dpkg-query --show --showformat '${db:Status-Status}' "$package" 2>/dev/null)" = installed ] || missing+=("$package")
    done
    [ ${#missing[@]} = 0 ] || apt_get install -y --no-install-recommends "${missing[@]}"
}

# provide NAME METHOD ARGUMENT...: fills the folder NAME, unless the same arguments have filled it before.
provide() {
    local folder=$tools/$1
    ! grep -qsxF -- "$*" "$folder/.provided" || return 0
    echo "setup: $1"
    rm -rf "$folder"
    "$2" "$folder" "${@:3}"
    echo "$*" >"$folder/.provided"
}

from_conda() {
    command -v micromamba >/dev/null || fail "install micromamba, which fetches ${*:2} from conda-forge"
    timeout 900 micromamba create -q -y -p "$1" -c conda-forge "${@:2}"
}

from_pip() {
    command -v "$2" >/dev/null || fail "install $2, which runs the tests"
    "$2" -m venv "$1"
    timeout 600 "$1/bin/pip" install -q --no-input "${@:3}"
}

from_npm() { PATH=$tools/node/bin:$PATH timeout 600 npm install --loglevel error --no-save --ignore-scripts --no-audit --prefix "$@"; }

from_cargo() { CARGO_PROFILE_DEV_DEBUG=0 cargo install --locked --debug --target-dir "$1/build" --root "$@"; }

# Downloads packages without installing them.
from_archive() (
    mkdir -p "$1"
    cd "$1"
    apt_get -o APT::Sandbox::User=root download "${@:2}"
    for package in "${@:2}"; do mv "$package"_*.deb "$package.deb"; done
)

python_environment() {
    local requirements
    mapfile -t requirements < <(grep -v '^#' "$2")
    provide "$1" from_pip "$PYTHON" "${requirements[@]}"
}

# Changes into a writable copy of a Go module, so that its go.mod can be edited.
enter_module() {
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    cd "$work"
    go mod download "$1"
    cp -r --no-preserve=mode "$(go env GOMODCACHE)/$1/." .
    export CGO_ENABLED=0 GOWORK=off
}

build_api_server() (
    from_conda "$1" --no-deps "kubernetes-server=$3" "kubernetes-client=$3"
    rm "$1/bin/kube-apiserver"
    enter_module "k8s.io/kubernetes@v$2"
    # The download lacks the folders that go.mod points to. They are published as modules with the major version 0.
    sed -i -E "s|=> \./staging/src/(.*)|=> \1 v0.${2#1.}|" go.mod
    go build -mod=mod -gcflags=all=-dwarf=false -ldflags="-s -X k8s.io/component-base/version.gitVersion=v$2" -o "$1/bin" ./cmd/kube-apiserver
)

build_flux() (
    enter_module "github.com/fluxcd/helm-controller@v$2"
    # The API is a module of its own, so the download lacks the folder that go.mod points to.
    go mod edit -dropreplace github.com/fluxcd/helm-controller/api
    install -D -m 644 config/crd/bases/*helmreleases.yaml "$1/helmreleases.yaml"
    # Optimizing would take longer than the drill.
    go build -mod=mod -gcflags='all=-N -l -dwarf=false' -ldflags=-s -o "$1/helm-controller" .
)

# Before Debian 13, promtool is part of the package prometheus, whose installation would start a server.
unpack_promtool() {
    from_archive "$1" promtool || from_archive "$1" prometheus
    dpkg --extract "$1"/*.deb "$1"
    ln -s usr/bin "$1/bin"
}

# Installing these packages would start servers. Since Debian 13, Docker's client is a package of its own.
unpack_docker() {
    local package
    from_archive "$1" docker.io docker-registry docker-cli || from_archive "$1" docker.io docker-registry
    for package in "$1"/*.deb; do dpkg --extract "$package" "$1"; done
}

# RabbitMQ's package has the Erlang client eetcd, and its installation would start a server.
unpack_eetcd() {
    from_archive "$1" rabbitmq-server
    dpkg --extract "$1/rabbitmq-server.deb" "$1/package"
    mv "$1"/package/usr/lib/rabbitmq/lib/*/plugins/{cowlib,eetcd,gun}-* "$1"
    rm -r "$1/package" "$1/rabbitmq-server.deb"
}

# Installing the package would start a server.
unpack_nginx() {
    from_archive "$1" nginx
    dpkg --extract "$1/nginx.deb" "$1"
}

link_chromium() {
    mkdir -p "$1/bin"
    if grep -qx ID=debian /etc/os-release; then
        distribution chromium
        ln -s /usr/bin/chromium "$1/bin"
    else
        # Ubuntu's package is a snap, which does not start in a test's namespaces.
        PLAYWRIGHT_BROWSERS_PATH=$1 "$tools/python/bin/playwright" install --with-deps --no-shell chromium
        ln -s "$1"/chromium-*/chrome-linux*/chrome "$1/bin/chromium"
    fi
}

# Every system test needs this part, so it is always installed.
part_runner() {
    distribution age ca-certificates curl dnsmasq-base faketime git iproute2 jq make nftables openssl procps strace tini zstd
    python_environment python tests/system/requirements.txt
}

# Unlike `rustup toolchain install`, these commands use the network only if something is missing.
release_rust() {
    rustup run --install "$RELEASE_RUST" rustc --version
    rustup component add --toolchain "$RELEASE_RUST" "$@"
}

part_linters() {
    release_rust clippy rustfmt
    provide linters from_conda ruff=0.16.9 shellcheck=0.11.0 actionlint=1.7.12 helm-docs=1.14.2 cargo-deny=0.19.0
    provide node from_conda nodejs=26
    provide script-linters from_npm typescript@7.1.2 eslint@10.18.0 @eslint/js@10.0.1
}

part_site() { provide mdbook from_conda mdbook=0.5.2; }

part_models() { distribution spin; }

part_packages() {
    distribution protobuf-compiler tzdata gcc-aarch64-linux-gnu libc6-dev-arm64-cross
    release_rust rust-std-{aarch64,x86_64}-unknown-linux-gnu
}

# For the clients and the fuzzers that tests/build.sh compiles.
part_compilers() {
    distribution g++ libprotobuf-dev protobuf-compiler
    provide cargo-fuzz from_cargo cargo-fuzz@0.13.2
}

part_etcd() { tests/conformance/oracles.sh; }

part_etcd-suites() { tests/conformance/oracles.sh {common,e2e}{,-proxy} robustness; }

part_api-server() {
    provide api-server build_api_server $API_SERVER $KUBERNETES
    provide api-server-1.34 from_conda --no-deps kubernetes-{server,client}=$KUBERNETES
}

part_volumes() { distribution btrfs-progs e2fsprogs kmod xfsprogs; }

part_stores() { provide stores from_conda garage seaweedfs; }

part_promtool() { provide promtool unpack_promtool; }

part_browser() {
    provide browser link_chromium
    provide node from_conda nodejs=26
    provide axe from_npm axe-core@4.14.2
}

part_clients() {
    distribution erlang-base erlang-ssl postgresql
    python_environment etcd3 tests/conformance/python/requirements.txt
    python_environment patroni tests/conformance/patroni/requirements.txt
    python_environment watchers tests/conformance/watchers/requirements.txt
    provide eetcd unpack_eetcd
    provide nginx unpack_nginx
    provide node from_conda nodejs=26
    provide npm-etcd3 from_npm etcd3@1.1.2 @grpc/grpc-js@1.14.7
    provide kubeadm-1.33 from_conda --no-deps kubernetes-node=1.33.4
    provide kubeadm-1.34 from_conda --no-deps "kubernetes-node=$KUBERNETES"
}

part_machine() {
    distribution dbus docker-compose podman systemd
    # Docker's own packages have these programs too, and conflict with the distribution's.
    command -v runc >/dev/null || distribution runc
    provide debs from_archive etcd-server libnss-myhostname
}

part_nodes() {
    distribution busybox containernetworking-plugins iptables kmod python3
    [ -d /proc/sys/net/bridge ] || as_root modprobe br_netfilter
    command -v containerd >/dev/null || distribution containerd
    provide nodes from_conda kubernetes-{server,node,client}=$KUBERNETES kubernetes-helm=4.2 coredns
    provide helm3 from_conda kubernetes-helm=3.19
    provide flux build_flux 1.4.5
}

part_publishing() {
    distribution iptables lintian skopeo
    command -v containerd >/dev/null || distribution containerd
    provide docker unpack_docker
    provide helm3 from_conda kubernetes-helm=3.19
    provide kubeadm-1.34 from_conda --no-deps "kubernetes-node=$KUBERNETES"
}

part_emulator() { distribution qemu-user skopeo; }

mapfile -t parts < <(compgen -A function part_ | cut -d _ -f 2)
[ $# != 0 ] || set -- "${parts[@]}"
for part; do
    declare -F "part_$part" >/dev/null || fail "there is no part '$part'; the parts are: ${parts[*]}"
done

mkdir -p "$tools"
for part in runner "$@"; do "part_$part"; done
