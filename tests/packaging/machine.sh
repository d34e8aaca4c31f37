#!/bin/bash
# A throwaway machine made of namespaces, with systemd as process 1. It has an overlay over the host's files, an
# isolated network and its own cgroup tree, so its changes do not reach the host.
#
#   machine.sh start DIRECTORY      DIRECTORY must not be on an overlay; `log` in it is the console
#   machine.sh run DIRECTORY COMMAND...
#   machine.sh stop DIRECTORY
set -euo pipefail

# Runs in the new namespaces: prepares the new root, switches to it and starts systemd.
boot() {
    local dir=$1 root=$1/root
    mkdir -p "$dir"/{layer,work,root,containers}
    mount -t overlay overlay -o "lowerdir=/,upperdir=$dir/layer,workdir=$dir/work" "$root"
    # As in a container, kernel settings are read-only, except those of the network.
    mount -t proc proc "$root/proc"
    mount --bind "$root/proc/sys" "$root/proc/sys"
    mount -o remount,bind,ro "$root/proc/sys"
    mount --bind "$root/proc/sys/net" "$root/proc/sys/net"
    mount -o remount,bind,rw "$root/proc/sys/net"
    mount -t sysfs sysfs "$root/sys"
    mount -t cgroup2 cgroup2 "$root/sys/fs/cgroup"
    mount -o remount,bind,ro "$root/sys"
    mount -t tmpfs -o mode=755 tmpfs "$root/run"
    mount -t tmpfs tmpfs "$root/tmp"
    mount -t tmpfs -o mode=755 tmpfs "$root/dev"
    mkdir "$root"/dev/{pts,shm}
    mount -t devpts -o newinstance,ptmxmode=0666,mode=620,gid=5 devpts "$root/dev/pts"
    mount -t tmpfs tmpfs "$root/dev/shm"
    ln -s pts/ptmx "$root/dev/ptmx"
    ln -s /proc/self/fd "$root/dev/fd"
    for device in null zero full random urandom tty; do
        touch "$root/dev/$device"
        mount --bind "/dev/$device" "$root/dev/$device"
    done
    # On Ubuntu, this is a link into /run.
    [ ! -L "$root/etc/resolv.conf" ] || cp --remove-destination /dev/null "$root/etc/resolv.conf"
    # Hide the host's enabled services.
    mount -t tmpfs tmpfs "$root/etc/systemd/system"
    # Container storage cannot be on an overlay.
    mkdir -p "$root/var/lib/containers"
    mount --bind "$dir/containers" "$root/var/lib/containers"
    mkdir "$root/run/old"
    cd "$root"
    pivot_root . run/old
    umount -l run/old
    exec env -i container=quorate PATH=/usr/sbin:/usr/bin:/sbin:/bin \
        /lib/systemd/systemd --unit=multi-user.target --log-target=console --show-status=0
}

# `group mkdir PID` creates the machine's cgroup and moves the process into it; `group rmdir PID` removes the whole
# tree. A temporary mount makes this independent of where the host mounts its cgroups.
group() {
    local groups
    groups=$(mktemp -d)
    mount -t cgroup2 cgroup2 "$groups"
    case $1 in
    mkdir) mkdir "$groups/quorate-$2" && echo "$2" >"$groups/quorate-$2/cgroup.procs" ;;
    rmdir) find "$groups/quorate-$2" -depth -type d -exec rmdir {} + ;;
    esac
    umount "$groups"
    rmdir "$groups"
}

first_process() { pgrep -P "$(cat "$1/unshare")"; }

run() {
    local dir=$1
    shift
    nsenter --target "$(first_process "$dir")" --all "$@"
}

case $1 in
start)
    dir=$(mkdir -p "$2" && cd "$2" && pwd)
    setsid "$0" boot "$dir" >"$dir/log" 2>&1 </dev/null &
    for _ in $(seq 600); do
        if [ -e "$dir/unshare" ] && run "$dir" systemctl start multi-user.target 2>/dev/null; then exit; fi
        sleep 0.1
    done
    echo "machine: systemd does not come up:" >&2
    cat "$dir/log" >&2
    exit 1
    ;;
boot)
    group mkdir $$
    echo $$ >"$2/unshare"
    exec unshare --mount --pid --fork --uts --ipc --net --cgroup --propagation private "$0" first "$2"
    ;;
first) boot "$2" ;;
run) run "${@:2}" ;;
stop)
    # When process 1 dies, the kernel kills all other processes of the namespace.
    kill -KILL "$(first_process "$2")"
    outer=$(cat "$2/unshare")
    while grep -qs '^State:.[^Z]' "/proc/$outer/status"; do sleep 0.1; done
    group rmdir "$outer"
    rm "$2/unshare"
    ;;
esac
