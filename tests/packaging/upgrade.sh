#!/bin/bash
# An upgrade of the package restarts a running member, ends without a quorum too, and heeds policy-rc.d, as does a removal.
# It installs and deletes things, so its case runs it inside a throwaway machine.
#
#   upgrade.sh QUORATE.deb
set -euo pipefail
package=$1 policy=/usr/sbin/policy-rc.d
[ ! -e /var/lib/etcd ] || { echo "upgrade: this machine has etcd data" >&2; exit 1; }
trap 'echo "upgrade: FAILED in line $LINENO: $BASH_COMMAND" >&2' ERR

# The limit only turns a hang into a failure.
upgrade() { timeout 300 dpkg --install "$package"; }
process() { systemctl show --value --property MainPID etcd.service; }
# Waits until the unit has a process other than $1.
await_other() { until [ "$(process)" != "$1" ] && [ "$(process)" != 0 ]; do sleep 0.1; done; }
export -f process await_other
restarts() {
    local before
    before=$(process)
    upgrade
    timeout 300 bash -c "await_other $before"
}
set_policy() {
    printf '#!/bin/sh\nexit %s\n' "$1" >$policy
    chmod +x $policy
}

echo "upgrade: a stopped member stays stopped"
rm -f $policy
upgrade
upgrade
[ "$(process)" = 0 ]

echo "upgrade: masked units fail neither an upgrade nor a removal, and stay masked"
masked=(etcd.service etcd-aws.service quorate-backup.service)
systemctl mask "${masked[@]}"
output=$(upgrade 2>&1)
[[ $output = *"etcd.service is masked"* && $output != *"is not ready"* ]]
dpkg --remove quorate
upgrade
[ "$(systemctl show --value --property LoadState "${masked[@]}" | grep -cx masked)" = 3 ]
systemctl unmask "${masked[@]}"

echo "upgrade: a running member is restarted, unless the policy forbids it"
systemctl enable --now etcd.service
restarts
set_policy 0
restarts
set_policy 101
before=$(process)
upgrade
[ "$(process)" = "$before" ]
rm $policy

echo "upgrade: to and from a package in which etcd is the file, and quorate is missing"
tree=$(mktemp -d)
dpkg-deb --raw-extract "$package" "$tree"
mv "$tree"/usr/bin/{quorate,etcd}
ln -sf etcd "$tree/usr/bin/etcdctl"
ln -sf etcd "$tree/usr/bin/etcdutl"
dpkg-deb -Znone --build "$tree" "$tree.deb"
package=$tree.deb restarts
[ "$(readlink "/proc/$(process)/exe")" = /usr/bin/etcd ]
[ ! -e /usr/bin/quorate ]
restarts
[ "$(readlink "/proc/$(process)/exe")" = /usr/bin/quorate ]
[ "$(cat "/proc/$(process)/comm")" = etcd ]
rm -r "$tree" "$tree.deb"

echo "upgrade: the member loses its quorum, and then is still starting at the next upgrade"
etcdctl --dial-timeout=60s --command-timeout=60s member add missing --peer-urls http://localhost:1
restarts
restarts
[ "$(systemctl is-active etcd.service)" = activating ]

echo "upgrade: a removal stops the member, unless the policy forbids it"
set_policy 101
before=$(process)
dpkg --remove quorate
kill -0 "$before"
rm $policy
upgrade
timeout 300 dpkg --purge quorate
[ "$(process)" = 0 ]
