#!/bin/bash
# Our package replaces Debian's real etcd-server, which is then purged: data, user, settings and the enabled unit must stay.
# It installs and deletes things, so its case runs it inside a throwaway machine.
#
#   purge.sh ETCD-SERVER.deb QUORATE.deb
set -euo pipefail
theirs=$1 ours=$2
[ ! -e /var/lib/etcd ] || { echo "purge: this machine has etcd data" >&2; exit 1; }
trap 'echo "purge: FAILED in line $LINENO: $BASH_COMMAND" >&2' ERR
printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d
chmod +x /usr/sbin/policy-rc.d

# The purge comes after our package is configured, or when it is only unpacked.
for action in --install --unpack; do
    dpkg --force-depends --install "$theirs"
    systemctl enable etcd.service
    echo precious >/var/lib/etcd/data
    echo ETCD_NAME=kept >>/etc/default/etcd
    user=$(id -u etcd)

    dpkg $action "$ours"
    dpkg --purge etcd-server
    dpkg --configure --pending
    grep -qx precious /var/lib/etcd/data
    grep -qx ETCD_NAME=kept /etc/default/etcd
    [ "$(id -u etcd)" = "$user" ]
    [ -e /etc/systemd/system/multi-user.target.wants/etcd.service ]

    dpkg --purge quorate
    grep -qx precious /var/lib/etcd/data
    [ -z "$(dpkg-divert --list quorate)" ]
    rm -r /var/lib/etcd /etc/default/etcd
done
rm /usr/sbin/policy-rc.d
echo "purge: everything stayed"
