# This workflow has passed actionlint, but has not run yet.
name: ci
on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 4 * * 1"
permissions:
  contents: read
jobs:
  checks:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      # The suites need root for their namespaces and packages.
      - run: sudo --preserve-env env "PATH=$PATH" .ci/run
        env:
          QUORATE_BASE: ${{ !github.event.created && !github.event.forced && github.event_name == 'push' && github.event.before || '' }}
  advisories:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: .ci/run advisories
