# Builds once, and runs the groups of the gate side by side on those files. Only a pushed tag publishes them.
# This workflow has passed actionlint, but has not run yet. CONTRIBUTING.md has the steps of a release.
name: release
on:
  push:
    tags: ["v*"]
  workflow_dispatch:
  schedule:
    - cron: "17 4 * * 1"
permissions:
  contents: read
jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    outputs:
      groups: ${{ steps.list.outputs.groups }}
    steps:
      # The upgrades start from earlier commits.
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      - if: github.event_name == 'push'
        run: packaging/publish.sh --check "$GITHUB_REF_NAME"
      - id: list
        run: echo "groups=$(.ci/run groups ${{ github.event_name == 'schedule' && 'weekly' || '' }})" >>"$GITHUB_OUTPUT"
      - run: sudo --preserve-env env "PATH=$PATH" .ci/run build
      # An artifact keeps neither modes nor links.
      - run: tar -cf "$RUNNER_TEMP/programs.tar" target/programs
      - uses: actions/upload-artifact@v4
        with:
          name: programs
          path: ${{ runner.temp }}/programs.tar

  group:
    needs: build
    strategy:
      fail-fast: false
      matrix:
        group: ${{ fromJSON(needs.build.outputs.groups) }}
    runs-on: ${{ matrix.group == 'arm64' && 'ubuntu-24.04-arm' || 'ubuntu-24.04' }}
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      - uses: actions/download-artifact@v5
        with:
          name: programs
          path: ${{ runner.temp }}
      - run: tar -xf "$RUNNER_TEMP/programs.tar"
      - if: runner.arch == 'ARM64'
        run: tests/build.sh kit
      # A repeated job must list the cases that failed before.
      - if: github.run_attempt != 1
        uses: actions/download-artifact@v5
        with:
          pattern: result-${{ matrix.group }}
          merge-multiple: true
          path: .ci/results
      # Some cases run programs of the checkout as another user.
      - run: chmod o+x "$HOME"
      - run: sudo --preserve-env env "PATH=$PATH" .ci/run release "$GROUP"
        env:
          GROUP: ${{ matrix.group }}
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          overwrite: true
          name: result-${{ matrix.group }}
          path: .ci/results/${{ matrix.group }}.json
          include-hidden-files: true
          if-no-files-found: error
      - if: failure()
        run: sudo tar --zstd -cf "$RUNNER_TEMP/logs.tar.zst" target/system
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs-${{ matrix.group }}-${{ github.run_attempt }}
          path: ${{ runner.temp }}/logs.tar.zst

  report:
    needs: group
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # Only the results of this run count.
      - run: rm -rf .ci/results
      - uses: actions/download-artifact@v5
        with:
          pattern: result-*
          merge-multiple: true
          path: .ci/results
      - run: .ci/run report
      - run: cat docs/conformance.md >>"$GITHUB_STEP_SUMMARY"

  publish:
    if: github.event_name == 'push'
    needs: report
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v5
        with:
          name: programs
          path: ${{ runner.temp }}
      - run: tar -xf "$RUNNER_TEMP/programs.tar"
      - run: packaging/publish.sh "$GITHUB_REF_NAME" target/programs/packages
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
          REGISTRY: ${{ vars.REGISTRY }}
