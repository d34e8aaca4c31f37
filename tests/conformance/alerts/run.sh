#!/bin/bash
# Tests the rules in packaging/helm/alerts with Prometheus' promtool. Every rule must be tested both firing and not firing.
# It also evaluates some queries of the dashboard.
# If promtool is missing, Debian's package is unpacked into DIRECTORY: installing it would start a Prometheus server.
#
#   run.sh DIRECTORY
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
rules=("$here"/../../../packaging/helm/alerts/{,backup-}alerts.yaml)
mkdir -p "$1"
cd "$1"

if ! command -v promtool >/dev/null; then
    # Debian 13 has a package promtool; in Debian 12 the program is part of prometheus.
    download() { apt-get -q download promtool 2>/dev/null || apt-get -q download prometheus; }
    download || { apt-get -q update && download; }
    dpkg -x prom*.deb package
    rm prom*.deb
    PATH=$PWD/package/usr/bin:$PATH
fi

mapfile -t alerts < <(sed -n 's/^ *- alert: //p' "${rules[@]}")
for alert in "${alerts[@]}"; do
    grep -q "alertname: $alert, exp_alerts: \[\]" "$here/tests.yaml" || { echo "$alert is not tested silent"; exit 1; }
    grep -q "alertname: $alert\$" "$here/tests.yaml" || { echo "$alert is not tested firing"; exit 1; }
done
promtool check rules "${rules[@]}"
promtool test rules "$here/tests.yaml"
python3 "$here/dashboard.py" >dashboard.yaml
promtool test rules dashboard.yaml
echo "${#alerts[@]} rules tested, firing and not firing"
