#!/bin/bash
# Compares our programs with Go etcd, and tests them with third-party clients. The steps run in sequence, each with a
# time limit. A step leaves its `log`, and its `outcome` for report.py, in target/conformance/NAME. The run continues
# after a failed step, and then exits with 1. A step is skipped, with a message, if the machine lacks a tool for it;
# the exit code is then 3.
#
#   run.sh [NAME...]   a group, a step of steps.tsv, or one of etcd's suites, as SUITE or SUITE:SHARD/SHARDS
#
#   groups   files, requests, tools, clients, pages, once
#   suites   common, e2e, common-proxy, e2e-proxy, robustness
#
# Without a name it runs all groups, common and e2e. Without a shard, e2e is the third that the commit hash selects.
#
#   QUORATE_ORACLE     the directory for Go's programs (oracles.sh); target/oracle by default
#   QUORATE_PORT       the first of a hundred ports; concurrent runs need different ranges
#   QUORATE_PROGRAMS   a directory with this commit's programs, to use instead of building them; e2e, e2e-proxy and
#                      robustness need a server with failpoints
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../.." && pwd)
cd "$root"
target=${CARGO_TARGET_DIR:-$root/target}
oracle=${QUORATE_ORACLE:-$target/oracle}
port=${QUORATE_PORT:-21600}
logs=$target/conformance
failed=() skipped=()
[ $# != 0 ] || set -- files requests tools clients pages once common e2e
child=
# The one step of a group to run, or empty for all of them.
only=
stamp=$("$here/stamp.sh")

# How many lines from the end of a failed step's log are shown.
SHOWN_LINES=60

# Stops the running step, if any, and ignores its exit code.
stop() {
    if [ -n "$child" ] && kill "$child" 2>/dev/null; then
        wait "$child" || return 0
    fi
}
trap stop EXIT

have() { command -v "$1" >/dev/null; }
have_venv() { have python3 && python3 -c 'import ensurepip, venv' 2>/dev/null; }

# wanted STEP: a single step runs with its preparation and its control run against Go etcd.
wanted() { [[ -z $only || $1 =~ ^"$only"(-build|-install|-go)?$ ]]; }

# group_of NAME: prints the group of a step or of a group, or `suite`.
group_of() {
    if [[ $1 =~ ^(common|e2e|common-proxy|e2e-proxy|robustness)(:[0-9]+/[1-9][0-9]*)?$ ]]; then echo suite; return; fi
    awk -F '\t' -v name="$1" '!/^#/ && ($1 == name || $2 == name) { print $2; found = 1; exit } END { exit !found }' \
        "$here/steps.tsv"
}

# fetch_kubeadm RELEASE: installs it from conda-forge.
fetch_kubeadm() {
    have micromamba && timeout 600 micromamba create -q -y --no-deps -p "$logs/kubeadm-$1" -c conda-forge "kubernetes-node=$1" \
        >"$logs/kubeadm-install.log" 2>&1
}

# record NAME RESULT DETAIL: replaces a step's outcome atomically, because report.py may be reading it.
record() {
    mkdir -p "$logs/$1"
    printf '%s\t%s\t%s\n' "$stamp" "$2" "$3" >"$logs/$1/outcome.new"
    mv "$logs/$1/outcome.new" "$logs/$1/outcome"
}
last_line() { awk 'NF { last = $0 } END { print last }' "$1"; }

skip() {
    wanted "$1" || return 0
    skipped+=("$1")
    record "$1" skipped "$2"
    printf 'SKIPPED %-20s %s\n' "$1" "$2"
}

# step NAME SECONDS COMMAND...: `{}` in the command stands for the step's directory.
step() {
    local name=$1 limit=$2 begun=$SECONDS status=0
    local directory=$logs/$name
    shift 2
    wanted "$name" || return 0
    rm -rf "$directory"
    record "$name" "not finished" ""
    # The step runs in the background so that an interrupt can stop it; `timeout` forwards the signal to its children.
    timeout -k 10 "$limit" "${@//\{\}/$directory}" >"$directory/log" 2>&1 </dev/null &
    child=$!
    wait "$child" || status=$?
    child=
    if [ $status = 0 ]; then
        printf 'ok      %-20s %4d s  %s\n' "$name" $((SECONDS - begun)) "$(last_line "$directory/log")"
        record "$name" passed "$(last_line "$directory/log")"
        return
    fi
    failed+=("$name")
    [ $status != 124 ] || echo "not done after $limit s" >>"$directory/log"
    record "$name" failed "exit code $status: $(last_line "$directory/log")"
    tail -n $SHOWN_LINES "$directory/log"
    printf 'FAILED  %-20s %4d s  exit code %d, full log in %s\n' "$name" $((SECONDS - begun)) $status "$directory/log"
}

# exchange NAME FROM TO SCRIPT...: FROM writes a data directory and TO continues on it; some scripts switch back. If
# `hold` is set, FROM keeps the cluster at that version.
exchange() {
    local name=$1 from=$2 to=$3
    shift 3
    if [ ! -x "$from" ] || [ ! -x "$to" ]; then skip "$name" "no $from or $to"; return; fi
    local etcdutl=$oracle/etcdutl
    # Data for an older release is prepared with that release's etcdutl.
    if [ -x "$(dirname "$to")/etcdutl" ]; then etcdutl=$(dirname "$to")/etcdutl; fi
    local held=()
    if [ -n "${hold:-}" ]; then held=(--server-flag "--quorate-cluster-version-max=$hold"); fi
    step "$name" 300 "$bin/recorded" --server "$from" "${held[@]}" --other "$to" --etcdutl "$etcdutl" --port "$port" \
        --dir '{}' "${@/#/tests/recorded/exchange/}"
}

# under_kit NAME SECONDS ETCD OPTION... -- COMMAND...: a step that runs under `kit up`, with members of the given program.
under_kit() { step "$1" "$2" kit up --program "$3" --port "$port" --dir '{}' "${@:4}"; }

# client NAME SECONDS COMMAND...: runs a client test against Go's server, to validate the test, and then against ours.
# `{}` is the test's directory, and the server is at 127.0.0.1:$port.
client() {
    local name=$1 limit=$2
    shift 2
    if [ -x "$oracle/etcd" ]; then
        under_kit "$name-go" "$limit" "$oracle/etcd" -- "$@"
    else
        skip "$name-go" "no Go etcd"
    fi
    under_kit "$name" "$limit" "$bin/etcd" -- "$@"
}

# install COMMAND PACKAGE: installs the Debian package if the command, or the file of this absolute path, is missing. Fails without root or apt.
install() {
    if have "$1" || [[ $1 = /* && -f $1 ]]; then return; fi
    have apt-get && [ "$(id -u)" = 0 ] || return 1
    { apt-get -q install -y "$2" || { apt-get -q update && apt-get -q install -y "$2"; }; } >"$logs/$2.log" 2>&1
}

groups=()
for name; do
    groups+=("$(group_of "$name")") || { echo "conformance: $name is no group, step or suite" >&2; exit 2; }
done
mkdir -p "$logs"
bin=${QUORATE_PROGRAMS:-$(flock "$logs/build.lock" "$here/../programs.sh")}
bin=$(realpath "$bin")
# The scripts start their members through `kit`.
PATH=$bin:$PATH
status=0
case " ${groups[*]} " in
    *" files "* | *" requests "* | *" tools "* | *" clients "*) "$here/oracles.sh" || status=$? ;;
esac
case $status in
    0) ;;
    3) echo "conformance: some of the oracles are missing; the steps that need them are skipped" ;;
    *) echo "conformance: the oracles cannot be built" >&2; exit 1 ;;
esac

# On-disk formats.
files() {
    # Database files, checked with Go's bbolt.
    if have go; then
        step bolt 900 bash -c 'cargo test --locked --profile ci -p bolt --test it -- --ignored && echo "$0"' \
            "bbolt accepts Quorate's files, and Quorate accepts its changes"
    else
        skip bolt "no Go"
    fi

    # Data directories.
    from_older=(upgrade.txt upgrade-killed.txt)
    same=("${from_older[@]}" segments.txt back-and-forth.txt restore.txt)
    exchange 3.4-to-ours "$oracle/3.4/etcd" "$bin/etcd" "${from_older[@]}"
    exchange 3.5-to-ours "$oracle/3.5/etcd" "$bin/etcd" "${from_older[@]}"
    exchange 3.7-to-ours "$oracle/etcd" "$bin/etcd" "${same[@]}"
    exchange 3.8-to-ours "$oracle/next-release/etcd" "$bin/etcd" downgrade.txt
    exchange ours-to-3.7 "$bin/etcd" "$oracle/etcd" "${same[@]}"
    exchange refused-by-3.5 "$bin/etcd" "$oracle/3.5/etcd" refuse.txt restore-older.txt
    hold=3.5 exchange ours-to-3.5 "$bin/etcd" "$oracle/3.5/etcd" rollback.txt
    hold=3.4 exchange ours-to-3.4 "$bin/etcd" "$oracle/3.4/etcd" rollback.txt

    if [ -x "$oracle/etcd" ]; then
        under_kit compact-hash 300 "$bin/etcd" --members 3 -- "$here/compact-hash.sh" "$oracle/etcd"
    else
        skip compact-hash "no Go etcd"
    fi

    # Recovery after a member is killed.
    if [ -x "$oracle/etcd" ]; then
        step crash 900 "$bin/crash" --server "$bin/etcd" --etcdutl "$oracle/etcdutl" --other "$oracle/etcd" --rounds 100 \
            --port "$port" --dir '{}'
    else
        step crash 900 "$bin/crash" --server "$bin/etcd" --etcdutl "$bin/etcdutl" --rounds 100 --port "$port" --dir '{}'
    fi
}

# Both servers must give the same responses.
requests() {
    # Random requests to Go's server and ours.
    if [ -x "$oracle/etcd" ]; then
        step beside 600 "$bin/beside" --reference "$oracle/etcd" --server "$bin/etcd" --port "$port" --dir '{}'
    else
        skip beside "no Go etcd"
    fi

    # Certificates, good and bad.
    if [ -x "$oracle/etcdctl" ]; then
        step secure 600 "$bin/secure" --reference "$oracle/etcd" --reference-ctl "$oracle/etcdctl" --server "$bin/etcd" \
            --ctl "$bin/etcdctl" --port "$port" --dir '{}'
    else
        skip secure "no Go etcd"
    fi
    if have go; then
        step certificates 900 go run -C "$here/certificates" . -programs "$bin" -port "$port"
    else
        skip certificates "no Go"
    fi

    # Bootstrapping by discovery.
    if wanted discovery && [ -x "$oracle/etcd" ] && [ "$(id -u)" = 0 ] && install dnsmasq dnsmasq-base; then
        step discovery 300 "$here/discovery.sh" "$oracle/etcd" "$bin/etcd" "$oracle/etcdctl" '{}'
    else
        skip discovery "no Go etcd, no root or no dnsmasq"
    fi

    # Command lines, environments and configuration files.
    if [ -x "$oracle/etcd" ] && have python3; then
        step config 600 python3 "$here/config/config.py" --reference "$oracle/etcd" --server "$bin/etcd" --port "$port" --dir '{}'
    else
        skip config "no Go etcd or no Python"
    fi
    if [ -x "$oracle/3.4/etcd" ] && [ -x "$oracle/3.5/etcd" ] && [ -x "$oracle/last-release/etcd" ] && have python3; then
        step earlier-flags 120 python3 "$here/config/earlier.py" "$oracle"/{3.4,3.5,last-release}/etcd
    else
        skip earlier-flags "no Go etcd 3.4 to 3.6, or no Python"
    fi

    # The JSON gateway.
    if [ -x "$oracle/etcd" ] && have python3; then
        under_kit gateway 300 "$oracle/etcd" -- python3 "$here/gateway/gateway.py" --server "$bin/etcd"
    else
        skip gateway "no Go etcd or no Python"
    fi
}

# etcdctl and etcdutl.
tools() {
    # etcdctl: ours on Go's server, then Go's, ours and Debian's on both.
    if [ -x "$oracle/etcdctl" ]; then
        step etcdctl 1200 "$here/ctl/run.sh" "$oracle" "$bin/etcdctl" "$port"
    else
        skip etcdctl "no Go etcd"
    fi
    if [ -x "$oracle/etcdctl" ] && [ -x "$oracle/3.4/etcdctl" ] && have python3; then
        under_kit sides 600 "$oracle/etcd" -- python3 "$here/sides/sides.py" --reference "$oracle/etcd" --server "$bin/etcd" \
            --etcdutl "$oracle/etcdutl" --client "go=$oracle/etcdctl" --client "ours=$bin/etcdctl" \
            --client "debian=$oracle/3.4/etcdctl"
    else
        skip sides "no Go etcd, no Debian etcdctl or no Python"
    fi

    # Go's etcdutl and ours run on the same files, and both servers start on the results.
    if [ -x "$oracle/etcdutl" ] && have python3; then
        under_kit etcdutl 900 "$oracle/etcd" -- "$here/utl/run.sh" "$oracle" "$bin/etcdutl" "$bin/etcd"
    else
        skip etcdutl "no Go etcd or no Python"
    fi
}

# Third-party clients, and the proxies.
clients() {
    # Both proxies, in front of Go's server.
    if [ -x "$oracle/etcd" ]; then
        step proxy 900 "$here/proxy/run.sh" "$oracle" "$bin/etcd" "$bin/recorded" "$port" '{}'
    else
        skip proxy "no Go etcd"
    fi

    # Clients in other languages.
    if wanted rust-client && install protoc protobuf-compiler \
        && install /usr/include/google/protobuf/descriptor.proto libprotobuf-dev; then
        local built=$logs/rust-client-target
        rust=(--manifest-path "$here/rust-client/Cargo.toml")
        step rust-client-build 600 env CARGO_TARGET_DIR="$built" \
            bash -c 'cargo fmt --check "$@" && cargo build --locked "$@"' - "${rust[@]}"
        client rust-client 120 "$built/debug/rust-client" "http://127.0.0.1:$port" '{}'
    else
        skip rust-client "no protoc, which building etcd-client needs"
    fi
    if have_venv; then
        venv=$logs/venv
        step python-install 300 bash -c 'python3 -m venv "$0" && "$0/bin/pip" install --no-input -q -r "$1" && echo installed' \
            "$venv" "$here/python/requirements.txt"
        client python 120 "$venv/bin/python" "$here/python/client.py" "127.0.0.1:$port"
    else
        skip python "no Python with venv"
    fi
    # Kubernetes keeps running while its members are migrated.
    if { wanted kubernetes || wanted kubernetes-full; } && [ -x "$oracle/etcd" ] && have python3 && have micromamba \
        && timeout 600 micromamba create -q -y -p "$logs/kubernetes-programs" -c conda-forge kubernetes-server=1.34.3 \
            >"$logs/kubernetes-install.log" 2>&1; then
        local plane=("$logs/kubernetes-programs/bin" $((port + 6)))
        under_kit kubernetes 600 "$oracle/etcd" --members 3 --tls -- \
            python3 "$here/kubernetes/kubernetes.py" "$oracle" "$bin" "${plane[@]}"
        under_kit kubernetes-full 900 "$bin/etcd" --members 3 --tls -- python3 "$here/kubernetes/full.py" "${plane[@]}"
    else
        skip kubernetes "no Go etcd, no Python, or no micromamba that has Kubernetes"
        skip kubernetes-full "as for kubernetes"
    fi
    # A member starts from the static pods of kubeadm.
    if wanted kubeadm && have python3 && have ip && unshare --map-root-user --net true \
        && fetch_kubeadm 1.33.4 && fetch_kubeadm 1.34.3; then
        step kubeadm 600 unshare --map-root-user --net python3 "$here/kubernetes/kubeadm.py" "$bin" '{}' \
            "$logs"/kubeadm-{1.33.4,1.34.3}/bin/kubeadm
    else
        skip kubeadm "no Python, no network namespaces, or no micromamba that has kubeadm"
    fi
    # Patroni elects the PostgreSQL primary through the cluster.
    if wanted patroni && have_venv && install pg_lsclusters postgresql; then
        venv=$logs/venv-patroni
        step patroni-install 300 bash -c 'python3 -m venv "$0" && "$0/bin/pip" install --no-input -q -r "$1" && echo installed' \
            "$venv" "$here/patroni/requirements.txt"
        local patroni=(--members 3 --tls -- "$venv/bin/python" "$here/patroni/patroni.py" $((port + 10)))
        if [ -x "$oracle/etcd" ]; then
            under_kit patroni-go 600 "$oracle/etcd" "${patroni[@]}" "$oracle/etcdctl"
        fi
        under_kit patroni 600 "$bin/etcd" "${patroni[@]}" "$bin/etcdctl"
    else
        skip patroni "no Python with venv or no PostgreSQL"
    fi
}

# The examples and the alerting rules in docs/.
pages() {
    if wanted docs && have python3 && [ "$(id -u)" = 0 ] && install ip iproute2 && install curl curl && install openssl openssl \
        && install age age && install zstd zstd; then
        step docs 600 python3 "$here/docs/docs.py" "$bin" '{}/pages'
    else
        skip docs "needs root, Python, ip, curl, OpenSSL, age and zstd"
    fi
    if have promtool || have apt-get; then
        step alerts 300 "$here/alerts/run.sh" '{}'
    else
        skip alerts "no promtool"
    fi
}

# Writes happen at most once, whatever Go's client library repeats.
once() {
    if ! have go; then skip once "no Go"; skip once-proxy "no Go"; return; fi
    local run=("$bin/etcd" --members 3 --flag --log-level=error -- env CGO_ENABLED=0 go -C "$here" run -mod=mod ./once)
    under_kit once 1200 "${run[@]}"
    under_kit once-proxy 600 "${run[@]}" -proxy "127.0.0.1:$((port + 6))" -timeouts 20000
}

# suite SUITE[:SHARD/SHARDS]: etcd's own tests. All of e2e takes an hour, so by default the commit hash selects a third
# of it. Some tests of e2e and robustness need a server with failpoints, which normal builds lack.
suite() {
    local suite=${1%:*} shard=0/1 programs=$bin seconds=5400
    [ "$suite" != e2e ] || shard=$((16#$(git rev-parse HEAD | cut -c7-12) % 3))/3
    [[ $1 != *:* ]] || shard=${1#*:}
    local name=suite-$suite-${shard/\//-of-}
    if ! have go; then skip "$name" "no Go"; return; fi
    if [ -z "${QUORATE_PROGRAMS:-}" ] && [[ $suite != common* ]]; then
        programs=$target/failpoints/$name
        mkdir -p "$programs"
        # The lock keeps a concurrent run from rebuilding the programs without failpoints before they are copied.
        {
            flock 9
            "$here/../programs.sh" --features etcd/failpoints >/dev/null
            cp "$bin"/{etcd,etcdctl,etcdutl} "$programs"
            "$here/../programs.sh" >/dev/null
        } 9>"$logs/build.lock"
    fi
    case $suite in
        common*) seconds=2400 ;;
        robustness) seconds=$((1500 * (${QUORATE_ROUNDS:-20} + 1))) ;;
    esac
    step "$name" $((600 + seconds / ${shard#*/})) "$here/suites/run.sh" "$programs" '{}/tests' "$suite" "$shard"
}

for group in "${groups[@]}"; do
    only=
    case $group in
        suite) suite "$1" ;;
        "$1") $group ;;
        *) only=$1; $group ;;
    esac
    shift
done

[ ${#skipped[@]} = 0 ] || echo "conformance: skipped: ${skipped[*]}"
if [ ${#failed[@]} != 0 ]; then
    echo "conformance: FAILED: ${failed[*]}" >&2
    exit 1
fi
[ ${#skipped[@]} = 0 ] || exit 3
echo "conformance: all steps passed"
