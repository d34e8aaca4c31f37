#!/bin/bash
# Tests the packages as an operator uses them: the image alone, the package and the image as systemd units, the
# runbook for a cluster of three containers, and the units for an Auto Scaling group. It runs
# in a throwaway machine (machine.sh), which its case has started in DIRECTORY/machine.
#
#   run.sh PACKAGES DIRECTORY ETCD-SERVER.deb LIBNSS-MYHOSTNAME.deb
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
cd "$here/../.."
packages=$1 dir=$2 etcd_server=$3 nss_module=$4

# The size limit for the unpacked image. The licences and notices take 1.3 MB of it, and the symbols 3 MB.
IMAGE_BYTES_MAX=44500000
# How often `eventually` tries a command, at intervals of 0.1 s.
TRIES_MAX=600

say() { echo "packaging: $*"; }
step() { say "== $*"; "$@"; }
fail() { say "FAILED: $*" >&2; exit 1; }

(cd "$packages" && sha256sum --check --quiet SHA256SUMS)
package=$(echo "$packages"/*_"$(dpkg --print-architecture)".deb)

inside() { "$here/machine.sh" run "$dir/machine" "$@"; }
podman() { inside podman "$@"; }
# Writes standard input to a file in the machine.
write() { inside sh -c 'mkdir -p "$(dirname "$1")" && cat >"$1"' - "$1"; }
# Runs etcdctl once, without `eventually`: a member that has reported readiness must respond to the first request.
ask() { inside etcdctl --endpoints "${endpoint:-localhost:2379}" --dial-timeout=10s --command-timeout=10s "$@"; }
property() { inside systemctl show --value --property "$2" "$1"; }
eventually() {
    for _ in $(seq $TRIES_MAX); do
        if "$@" >/dev/null 2>&1; then return; fi
        sleep 0.1
    done
    "$@" || fail "never: $*"
}
restarted() { [ "$(property "$1" NRestarts)" -gt 0 ]; }
is() { [ "$1" = "$2" ] || fail "$3: $1 and not $2"; }

# These settings let podman work on a host that lacks some privileges and cgroup controllers.
write /etc/containers/containers.conf <<'CONF'
[containers]
pids_limit = 0
default_ulimits = ["nofile=10000:10000", "nproc=10000:10000"]
[engine]
runtime = "runc"
CONF
podman load --quiet <"$(echo "$packages"/*-image.tar)"
image=$(podman images --format '{{.Repository}}:{{.Tag}}')
is "$image" "localhost/quorate:$(packaging/image/tag.sh "$packages/bin/etcd")" "the image's name"
write /run/quorate.deb <"$package"
write /run/etcd-server.deb <"$etcd_server"
inside rm -f /usr/sbin/policy-rc.d
inside dpkg --install /run/quorate.deb

# Runs the image with and without a command. As process 1 of a container, etcd must still exit on SIGTERM.
the_image_runs() {
    local size name
    size=$(podman image inspect --format '{{.Size}}' "$image")
    [ "$size" -le $IMAGE_BYTES_MAX ] || fail "the image has $size bytes"
    podman run --detach --name bare --network none "$image"
    podman run --detach --name called --network none "$image" /usr/local/bin/etcd --name called
    podman run --detach --name waiting --network none "$image" /usr/local/bin/etcd --name waiting \
        --initial-cluster waiting=http://localhost:2380,missing=http://localhost:1
    for name in bare called; do
        eventually podman exec $name etcdctl put name $name
        is "$(podman exec $name etcdctl get --print-value-only name)" $name "what $name has stored"
    done
    is "$(podman exec bare etcdutl version | head -n 1)" "etcdutl version: 3.7.5" "what etcdutl says it is"
    is "$(podman exec bare quorate version | head -n 1)" "quorate version: ${image##*-quorate.}" "what quorate says it is"
    podman cp bare:/usr/local/bin/etcdctl /srv/etcdctl
    is "$(inside /srv/etcdctl version | head -n 1)" "etcdctl version: 3.7.5" "a program that was copied out of the image"
    is "$(inside stat --format %h "$(podman mount bare)/usr/local/bin/etcd")" 4 "the number of hard links"
    podman unmount bare
    podman stop --time 60 bare called waiting
    for name in bare called; do
        is "$(podman inspect --format '{{.State.ExitCode}}' $name)" 0 "the exit code of $name"
    done
    is "$(podman inspect --format '{{.State.ExitCode}}' waiting)" 2 "the exit code of a member without a quorum"
    podman rm bare called waiting
}

# The package's `quorate` is the file, and starts a member or runs a tool. Every name has a manual and completions.
quorate_is_installed() {
    local name file
    for name in quorate etcd etcdctl etcdutl; do
        is "$(inside realpath /usr/bin/$name)" /usr/bin/quorate "the file of $name"
        # A minimal system may tell dpkg to leave manuals out, so they are read from the package.
        for file in man/man1/$name.1.gz bash-completion/completions/$name zsh/vendor-completions/_$name \
            fish/vendor_completions.d/$name.fish; do
            dpkg-deb --fsys-tarfile "$package" | tar -xO "./usr/share/$file" | zcat -f | grep $name >/dev/null ||
                fail "the package lacks $file"
        done
    done
    is "$(inside bash -c '. /usr/share/bash-completion/completions/quorate
        COMP_WORDS=(quorate member st) COMP_CWORD=2 && __quorate_complete; echo "${COMPREPLY[*]}"')" stoppable "the completion"
    inside systemd-run --quiet --unit=quorate --service-type=notify quorate --name member --data-dir /srv/quorate
    inside quorate --endpoints localhost:2379 cluster keep | grep 'has detected no split brain' || fail "the tool does not reach the member"
    inside systemctl stop quorate
    inside quorate dump-db hash /srv/quorate
}

# Unpacks two programs alone, as an installer does.
the_tarball_serves() {
    local name=etcd-v${image##*:}-linux-$(dpkg --print-architecture)
    inside tar -xz -C /srv "$name"/{etcd,etcdctl} <"$packages/$name.tar.gz"
    inside "/srv/$name/etcd" --version | grep -E '^Git SHA: [0-9a-f]{12}' || fail "the program names no commit"
    inside systemd-run --quiet --unit=tarball --service-type=notify "/srv/$name/etcd" --data-dir /srv/tarball
    is "$(inside "/srv/$name/etcdctl" put from tarball)" OK "the answer to a put"
    inside systemctl stop tarball
}

the_cited_pages_are_included() {
    local page files
    files=$(dpkg-deb --fsys-tarfile "$package" | tar -t)
    for page in docs/README.md $(grep -aoE 'docs/[a-z-]+\.md' "$packages/bin/quorate" | sort -u); do
        grep -qxF "./usr/share/doc/quorate/$page" <<<"$files" || fail "the package lacks $page"
    done
}

# a_unit_serves UNIT KILL...: the member serves as soon as the unit has started, and again after `KILL...` has killed
# it.
a_unit_serves() {
    local unit=$1
    shift
    inside systemctl start "$unit"
    is "$(ask member list | cut -d , -f 3)" " here" "the name, which stands in quotes in the settings"
    ask put before kill
    "$@"
    eventually restarted "$unit"
    eventually ask get before
    is "$(ask get --print-value-only before)" kill "what was stored before the kill"
    inside systemctl stop "$unit"
    is "$(property "$unit" Result)" success "the end of $unit"
}

# a_removed_member_stays_stopped UNIT: the unit's member joins a second one, which then removes it.
a_removed_member_stays_stopped() {
    local unit=$1 endpoint=http://127.0.0.1:3379 peer=http://127.0.0.1:3380 id
    inside systemd-run --quiet --unit="beside-$unit" --service-type=notify etcd --name other --data-dir "/srv/beside-$unit" \
        --listen-client-urls $endpoint --advertise-client-urls $endpoint --listen-peer-urls $peer \
        --initial-advertise-peer-urls $peer --initial-cluster other=$peer
    id=$(ask member add here --learner --peer-urls http://localhost:2380 | awk '/^Member/ { print $2 }')
    write /etc/default/etcd <<CONF
ETCD_NAME=here
ETCD_DATA_DIR=/var/lib/etcd/removed-$unit
ETCD_INITIAL_CLUSTER=here=http://localhost:2380,other=$peer
ETCD_INITIAL_CLUSTER_STATE=existing
CONF
    inside systemctl start "$unit"
    ask member remove "$id"
    # A unit that waits for its restart is "activating".
    is_inactive() { [ "$(property "$unit" ActiveState)" = inactive ]; }
    eventually is_inactive
    inside systemctl stop "beside-$unit"
}

the_sbom_is_included() {
    local sbom=/usr/share/quorate/sbom.cdx.json
    inside cat $sbom | cmp - "$packages/quorate-${image##*-quorate.}.cdx.json"
    inside grep -q pkg:cargo/rustls@ $sbom || fail "the SBOM of the package lacks rustls"
    podman create --name sbom --network none "$image"
    podman cp sbom:$sbom /run/sbom.json
    podman rm sbom
    inside grep -q /tzdata@ /run/sbom.json || fail "the SBOM of the image lacks tzdata"
}

kill_in_container() { inside kill -KILL "$(podman inspect --format '{{.State.Pid}}' "$1")"; }

# The static programs resolve host names, in the image and on a machine with an extra NSS module. A static program that
# loads the module myhostname crashes when the module knows the name.
names_are_found() {
    inside ip address replace 192.0.2.53/32 dev lo
    inside systemd-run --quiet --unit=names dnsmasq --keep-in-foreground --no-hosts --no-resolv --bind-interfaces \
        --listen-address=192.0.2.53 --address=/here.localhost/127.0.0.1
    inside systemctl start etcd.service
    eventually podman run --rm --network host --dns 192.0.2.53 "$image" etcdctl --endpoints http://here.localhost:2379 \
        endpoint health
    write /run/module.deb <"$nss_module"
    inside dpkg --install /run/module.deb
    write /etc/nsswitch.conf <<<'hosts: files myhostname dns'
    write /etc/resolv.conf <<<'nameserver 192.0.2.53'
    endpoint=here.localhost:2379 ask endpoint health
    inside systemctl stop etcd.service
}

# Every log line reaches the journal with its level, even a line that is longer than a datagram.
the_journal_is_written_to() {
    local long
    long=$(printf '%0100000d' 0)
    inside /usr/bin/etcd --name "$long" --name "$long" --name "$long" --log-outputs systemd/journal \
        --heartbeat-interval 0 && fail "a heartbeat of 0 is none"
    is "$(inside journalctl --output=cat --output-fields=PRIORITY SYSLOG_IDENTIFIER=etcd _TRANSPORT=journal | tr -d '\n')" 64 "priorities"
    is "$(inside journalctl --all --output=cat SYSLOG_IDENTIFIER=etcd _TRANSPORT=journal PRIORITY=6 | grep -o "$long" | wc -l)" 3 "long words"
}

# Creates three network namespaces, joined by a bridge.
three_hosts() {
    local n
    inside ip link add hosts type bridge
    inside ip link set hosts up
    inside ip address add 10.1.0.254/24 dev hosts
    for n in 1 2 3; do
        inside ip netns add "host-$n"
        inside ip link add "to-$n" type veth peer name eth0 netns "host-$n"
        inside ip link set "to-$n" master hosts up
        inside ip -n "host-$n" address add "10.1.0.$n/24" dev eth0
        inside ip -n "host-$n" link set eth0 up
        inside ip -n "host-$n" link set lo up
    done
}

# Copies the case's CA, and its one certificate for all three members and their clients.
certificates() {
    local name
    for name in ca.pem member.pem member.key; do
        write "/srv/tls/$name" <"$dir/$name"
    done
}

# the_run_book NAME FLAG...: follows a runbook for members in an autoscaling group, with the TLS flags `FLAG...`. The
# data must outlive the containers. A lost host is replaced by `member remove` and `member add`, then by `member
# replace`.
the_run_book() {
    local name=$1 n
    shift
    local flags=("$@") cluster=i-0123=https://10.1.0.1:2380,i-0456=https://10.1.0.2:2380,i-0789=https://10.1.0.3:2380
    local names=('' i-0123 i-0456 i-0789)
    local of_client=(--insecure-transport=false --insecure-skip-tls-verify)
    [ "$name" = automatic ] || of_client=(--cacert /tls/ca.pem --cert /tls/member.pem --key /tls/member.key)
    # member NUMBER STATE CLUSTER
    member() {
        local ip=10.1.0.$1
        inside mkdir -p "/srv/$name-$1"
        podman run --detach --name "host-$1" --network "ns:/run/netns/host-$1" --volume "/srv/$name-$1:/etcd-data" \
            --volume /srv/tls:/tls "$image" /usr/local/bin/etcd --data-dir=/etcd-data --name "${names[$1]}" \
            --initial-advertise-peer-urls "https://$ip:2380" --listen-peer-urls "https://$ip:2380" \
            --advertise-client-urls "https://$ip:2379,http://127.0.0.1:2379" \
            --listen-client-urls "https://$ip:2379,http://127.0.0.1:2379" --initial-cluster "$3" \
            --initial-cluster-state "$2" --initial-cluster-token my-asg "${flags[@]}"
    }
    ctl() {
        podman exec --env ETCDCTL_API=3 host-1 "/usr/local/bin/${program:-etcdctl}" \
            --endpoints https://10.1.0.1:2379,https://10.1.0.2:2379 "${of_client[@]}" "$@"
    }
    all_started() { [ "$(ctl member list | grep -c ', started, i-0.*, false$')" = 3 ]; }
    for n in 1 2 3; do member $n new "$cluster"; done
    eventually all_started
    ctl put stays here
    podman rm --force --time 0 host-1 host-2 host-3
    for n in 1 2 3; do member $n new "$cluster"; done
    eventually all_started
    is "$(ctl get --print-value-only stays)" here "what was stored before the containers were removed"

    say "the third host is lost: remove and add"
    podman rm --force --time 0 host-3
    inside rm -rf "/srv/$name-3"
    ctl member remove "$(ctl member list | sed -n 's/,.*i-0789,.*//p')"
    eventually ctl member add i-0789 --peer-urls https://10.1.0.3:2380
    member 3 existing "$cluster"
    eventually all_started

    say "it is lost again: member replace"
    podman rm --force --time 0 host-3
    inside rm -rf "/srv/$name-3"
    program=quorate ctl member replace i-0789 --peer-urls https://10.1.0.3:2380 >"$dir/replace.log" &
    local replacing=$!
    eventually grep -q 'added as learner' "$dir/replace.log"
    member 3 existing "$cluster"
    wait $replacing
    all_started || fail "a host was replaced, and yet: $(ctl member list)"
    is "$(ctl get --print-value-only stays)" here "what was stored before a host was lost"
    podman rm --force --time 0 host-1 host-2 host-3
}

# The machine and two of its namespaces run etcd-aws.service, over a mock of the AWS CLI.
the_aws_units_assemble() {
    local n endpoint=https://10.1.0.254:2379
    local -x ETCDCTL_SECRET_FILE=/etc/etcd/secret
    inside quorate secret new --output /srv/secret
    inside install -D -m 640 -g etcd /srv/secret /etc/etcd/secret
    write /srv/mock/aws <"$here/mock/aws"
    inside chmod +x /srv/mock/aws
    for n in 1 2 254; do write /srv/instances/i-$n <<<"10.1.0.$n InService"; done
    write /srv/instances/i-pending <<<'None Pending'
    write /etc/default/etcd <<'CONF'
PATH=/srv/mock:/usr/bin:/bin
MOCK_INSTANCES=/srv/instances
QUORATE_AWS_GROUP=my-asg
QUORATE_AWS_POLL_SECONDS=1
ETCD_INITIAL_CLUSTER_TOKEN=my-asg
ETCD_QUORATE_SECRET_FILE=/etc/etcd/secret
ETCDCTL_SECRET_FILE=/etc/etcd/secret
CONF
    inside rm -rf /var/lib/etcd/default
    inside ip route add default dev hosts src 10.1.0.254
    for n in 1 2; do
        inside ip -n host-$n route add default dev eth0
        inside cp /usr/lib/systemd/system/etcd-aws.service /etc/systemd/system/aws-$n.service
        write /etc/systemd/system/aws-$n.service.d/host.conf <<CONF
[Service]
NetworkNamespacePath=/run/netns/host-$n
Environment=ETCD_NAME=host-$n ETCD_DATA_DIR=/var/lib/etcd/host-$n
CONF
    done
    inside systemctl daemon-reload
    inside timeout 120 systemctl start etcd-aws aws-1 aws-2
    is "$(ask member list | grep -c ', started, .*, https://10.*, https://10.*, false$')" 3 "started voters"

    say "the termination hook waits while another member is down"
    inside systemctl stop aws-1
    write /srv/instances/i-254 <<<'10.1.0.254 Terminating:Wait'
    eventually inside grep -q i-254 /srv/instances/heartbeats
    inside timeout 120 systemctl start aws-1
    eventually inside grep -q Terminating:Proceed /srv/instances/i-254
    is "$(property etcd-aws ActiveState)" inactive "the released member"
    inside systemctl stop etcd-aws etcd-aws-lifecycle aws-1 aws-2
    is "$(property etcd-aws Result)" success "the end of etcd-aws.service"
}

# restores_to STORE VALUE: the latest state of the backup has this value.
restores_to() {
    inside rm -f /srv/restored.db
    inside quorate backup restore --from "$1" --identity /srv/backup.key --output /srv/restored.db >/dev/null &&
        inside grep -qaF "$2" /srv/restored.db
}

the_backup_unit_ships() {
    public_key=$(inside quorate backup keygen --output /srv/backup.key)
    inside install -d -o etcd "/srv/the backups"
    printf 'BACKUP_URL="/srv/the backups"\nBACKUP_ARGS=--recipient %s\n' "$public_key" | write /etc/default/quorate-backup
    inside systemctl start etcd.service quorate-backup.service
    eventually restores_to "/srv/the backups" kill
    eventually has_object hash "/srv/the backups"
    ask put last "just before the shutdown"
    inside systemctl stop quorate-backup.service
    inside systemctl stop etcd.service
    is "$(property quorate-backup.service Result)" success "the end of the backup"
    restores_to "/srv/the backups" "just before the shutdown" || fail "the backup lacks the last write"
}

the_verify_unit_records_a_success() {
    inside install -D -m 640 -g etcd /srv/backup.key /etc/quorate-backup/backup.key
    inside systemctl start quorate-backup-verify.timer quorate-backup-verify.service
    inside systemctl stop quorate-backup-verify.timer
    has_object verified "/srv/the backups" || fail "the store has no record of the verification"
}

# has_object KIND STORE
has_object() { [ -n "$(inside find "$2" -name "$1-*.age")" ]; }

the_backup_unit_waits_for_its_mount() {
    local mount=/etc/systemd/system/srv-late.mount
    inside install -d -o etcd /srv/late
    inside sed -i 's|^BACKUP_URL=.*|BACKUP_URL="/srv/late/the store"|' /etc/default/quorate-backup
    printf '[Mount]\nWhat=tmpfs\nWhere=/srv/late\nType=tmpfs\nOptions=broken\n' | write $mount
    inside systemctl daemon-reload
    inside systemctl start etcd.service
    if inside systemctl start quorate-backup.service 2>/dev/null; then fail "the backup runs without its mount"; fi
    inside sed -i /broken/d $mount
    inside systemctl daemon-reload
    eventually restores_to "/srv/late/the store" "just before the shutdown"
    inside systemctl stop quorate-backup.service etcd.service srv-late.mount
    is "$(inside ls /srv/late)" "" "the directory below the mount"
}

# Debian's Go etcd fills a volume as Bitnami's image does, and gets it back.
compose_keeps_the_old_volume() {
    local volume release
    compose() { inside env DOCKER_HOST=unix:///run/podman/podman.sock QUORATE_IMAGE="$image" docker-compose -p old -f /run/compose.yaml -f /run/host.yaml "$@"; }
    start_go() {
        inside systemd-run --quiet --collect --unit=go --property "BindPaths=$volume:/mnt" \
            setpriv --reuid=1001 /srv/go/usr/bin/etcd --data-dir /mnt/data
        eventually ask endpoint health
    }
    inside dpkg --extract /run/etcd-server.deb /srv/go
    release=$(inside /srv/go/usr/bin/etcd --version | sed -n 's/^etcd Version: \(3\.[0-9]*\).*/\1/p')
    sed "s/\"3.5\"/\"$release\"/" packaging/bitnami/compose.yaml | write /run/compose.yaml
    write /run/host.yaml <<<'services: {etcd: {network_mode: host}}'
    podman volume create old_etcd_data
    volume=$(podman volume inspect --format '{{.Mountpoint}}' old_etcd_data)
    inside chown 1001 "$volume"
    start_go
    ask put from go
    inside systemctl stop go

    inside systemctl start podman.socket
    compose up --detach
    eventually podman healthcheck run old_etcd_1
    is "$(ask get --print-value-only from)" go "the old volume's key"
    ask put from quorate
    compose down
    start_go
    is "$(ask get --print-value-only from)" quorate "the key after the way back"
    inside systemctl stop go

    podman run --detach --name unaware --network none --volume old_etcd_data:/bitnami/etcd "$image"
    has_refused() { podman logs unaware 2>&1 | grep "cannot start.*ETCD_DATA_DIR=/bitnami/etcd/data"; }
    eventually has_refused
    podman rm --force --time 0 unaware

    # Docker gives a new volume the owner of its mount point. Podman would correct a wrong one.
    is "$(inside stat --format %u "$(podman image mount "$image")/bitnami/etcd")" 1001 "the owner of the mount point"
    podman image unmount "$image"
    podman volume rm old_etcd_data
    compose up --detach
    eventually podman healthcheck run old_etcd_1
    compose down
    inside systemctl stop podman.socket podman.service
}

step the_image_runs
step the_sbom_is_included
step quorate_is_installed
step the_tarball_serves
step the_cited_pages_are_included
write /etc/systemd/system/etcd-container.service <packaging/systemd/etcd-container.service
write /etc/systemd/system/etcd-container.service.d/image.conf <<CONF
[Service]
Environment=IMAGE=$image
CONF
write /etc/default/etcd <<<'ETCD_NAME="here"'
# A short watchdog timeout, so that systemd soon kills the paused member.
write /etc/systemd/system/etcd.service.d/watchdog.conf <<CONF
[Service]
WatchdogSec=5
CONF
inside systemctl daemon-reload
step a_unit_serves etcd-container.service kill_in_container etcd-container
for signal in KILL STOP; do
    step a_unit_serves etcd.service inside systemctl kill --kill-whom=main --signal=$signal etcd.service
done
step the_backup_unit_ships
step the_verify_unit_records_a_success
step the_backup_unit_waits_for_its_mount
step names_are_found
step the_journal_is_written_to
step compose_keeps_the_old_volume
step a_removed_member_stays_stopped etcd.service
step a_removed_member_stays_stopped etcd-container.service
three_hosts
certificates
step the_run_book automatic --auto-tls --peer-auto-tls
step the_run_book given --cert-file /tls/member.pem --key-file /tls/member.key --trusted-ca-file /tls/ca.pem \
    --peer-cert-file /tls/member.pem --peer-key-file /tls/member.key --peer-trusted-ca-file /tls/ca.pem \
    --client-cert-auth --peer-client-cert-auth
step the_aws_units_assemble
say "all passed"
