# This workflow has passed actionlint, but has not run yet. CONTRIBUTING.md has the steps of a release.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: write
  packages: write
jobs:
  publish:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: packaging/publish.sh --check "$GITHUB_REF_NAME"
      - run: .ci/prepare
      - run: packaging/build.sh
      - run: packaging/publish.sh "$GITHUB_REF_NAME"
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
          REGISTRY: ${{ vars.REGISTRY }}
