# This workflow has passed actionlint, but has not run yet.
name: ci
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      # The real clusters need root for their namespaces.
      - run: sudo --preserve-env env "PATH=$PATH" .ci/run
