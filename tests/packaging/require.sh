#!/bin/bash
# Installs the Debian packages that packaging/build.sh needs, and the named ones, where they are missing.
# Exit code 3: this is not root on Debian, so the calling test is skipped.
#
#   require.sh [PACKAGE...]
set -euo pipefail
if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
    echo "packaging: SKIPPED: this test needs root and Debian's packages"
    exit 3
fi
missing=()
for package in podman python3 ca-certificates tzdata "$@"; do
    status=$(dpkg-query --show --showformat '${db:Status-Status}' "$package" 2>/dev/null) || true
    [ "$status" = installed ] || missing+=("$package")
done
if [ ${#missing[@]} -gt 0 ]; then
    echo "packaging: installing ${missing[*]}"
    apt-get -q update
    apt-get -q install -y --no-install-recommends "${missing[@]}"
fi
