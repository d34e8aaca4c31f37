#!/bin/bash
# Points the alerts at the manual's site: `runbook_url: docs/PAGE.md#x` becomes `runbook_url: MANUAL_URL/PAGE.html#x`.
# `quorate setup` does the same with the value that it was compiled with (tools/setup/src/files.rs).
#
#   link-alerts.sh [FILE...]   changes the files in place; without a file, it only checks the variable
#
#   MANUAL_URL   where the result of build_site.py is served. Without it, the files stay as they are.
set -euo pipefail
[ -n "${MANUAL_URL:-}" ] || exit 0

# These characters have no special meaning in YAML, in the alerts' templates or in sed's replacement.
url='^https?://[A-Za-z0-9.-]+(:[0-9]+)?(/[A-Za-z0-9._~%-]+)*/?$'
if [[ ! $MANUAL_URL =~ $url ]]; then
    echo "link-alerts: MANUAL_URL must be a URL without a query, such as https://example.com/quorate, not '$MANUAL_URL'" >&2
    exit 2
fi
[ $# = 0 ] || sed -i -E "s|(runbook_url: )docs/([^ ]+)\.md|\1${MANUAL_URL%/}/\2.html|" "$@"
