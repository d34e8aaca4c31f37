# Builds once, and runs the groups of the gate side by side on those files. Only a pushed tag publishes them.
# CONTRIBUTING.md has the steps of a release.
name: release
on:
  push:
    tags: ["v*"]
  workflow_dispatch:
  schedule:
    - cron: "17 4 * * 1"
permissions:
  contents: read
env:
  GH_REPO: ${{ github.repository }}
  REGISTRY: ${{ vars.REGISTRY }}
  PUBLISHED_NAME: ${{ vars.PUBLISHED_NAME }}
  MANUAL_URL: ${{ vars.MANUAL_URL }}
  MAINTAINER: ${{ vars.MAINTAINER }}
jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    outputs:
      groups: ${{ steps.list.outputs.groups }}
    steps:
      # The upgrades start from earlier commits.
      - uses: actions/checkout@93cb6efe18208431cddfb8368fd83d5badbf9bfd # v5.0.1
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
      - if: github.event_name == 'push'
        run: packaging/publish.sh --check "$GITHUB_REF_NAME"
      - id: list
        run: echo "groups=$(.ci/run groups ${{ github.event_name == 'schedule' && 'weekly' || '' }})" >>"$GITHUB_OUTPUT"
      - run: tests/setup.sh packages site
      - run: .ci/check site
      # GitHub Pages expects these two names.
      - run: tar -cf "$RUNNER_TEMP/artifact.tar" -C target/site .
      - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
        with:
          name: github-pages
          path: ${{ runner.temp }}/artifact.tar
      - name: Run packaging/build.sh with the pinned Rust
        run: tests/build.sh packages
      # This keeps the packages, and adds the tests' programs.
      - run: sudo --preserve-env env "PATH=$PATH" .ci/run build
      # An artifact keeps neither modes nor links.
      - run: tar -cf "$RUNNER_TEMP/programs.tar" target/programs
      - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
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
      - uses: actions/checkout@93cb6efe18208431cddfb8368fd83d5badbf9bfd # v5.0.1
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
      - uses: actions/download-artifact@37930b1c2abaa49bbe596cd826c3c89aef350131 # v7.0.0
        with:
          name: programs
          path: ${{ runner.temp }}
      - run: tar -xf "$RUNNER_TEMP/programs.tar"
      - if: runner.arch == 'ARM64'
        run: tests/build.sh kit
      # Some cases run programs of the checkout as another user.
      - run: chmod o+x "$HOME"
      - run: sudo --preserve-env env "PATH=$PATH" .ci/run release "$GROUP"
        env:
          GROUP: ${{ matrix.group }}
      - if: always()
        uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
        with:
          overwrite: true
          name: result-${{ matrix.group }}
          path: .ci/results/${{ matrix.group }}.json
          include-hidden-files: true
          if-no-files-found: error
      - if: failure()
        run: sudo tar --zstd -cf "$RUNNER_TEMP/logs.tar.zst" target/system
      - if: failure()
        uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
        with:
          name: logs-${{ matrix.group }}-${{ github.run_attempt }}
          path: ${{ runner.temp }}/logs.tar.zst

  report:
    needs: group
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@93cb6efe18208431cddfb8368fd83d5badbf9bfd # v5.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
      # Only the results of this run count.
      - run: rm -rf .ci/results
      - uses: actions/download-artifact@37930b1c2abaa49bbe596cd826c3c89aef350131 # v7.0.0
        with:
          pattern: result-*
          merge-multiple: true
          path: .ci/results
      - run: .ci/run report
      - run: cat tests/conformance/results.md >>"$GITHUB_STEP_SUMMARY"

  publish:
    if: github.event_name == 'push'
    needs: report
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      attestations: write
      contents: write
      id-token: write
      packages: write
    steps:
      - uses: actions/checkout@93cb6efe18208431cddfb8368fd83d5badbf9bfd # v5.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@37930b1c2abaa49bbe596cd826c3c89aef350131 # v7.0.0
        with:
          name: programs
          path: ${{ runner.temp }}
      - run: tar -xf "$RUNNER_TEMP/programs.tar"
      - run: packaging/publish.sh --dry-run "$GITHUB_REF_NAME" target/programs/packages
      - id: image
        shell: bash
        run: |
          echo "name=$(packaging/name.sh)/etcd" >>"$GITHUB_OUTPUT"
          tar -xOf target/programs/packages/*-image.tar index.json | jq -r '"digest=" + .manifests[0].digest' >>"$GITHUB_OUTPUT"
      # The attestations come first, so that nothing is published without one.
      - uses: actions/attest-build-provenance@a2bbfa25375fe432b6a289bc6b6cd05ecd0c4c32 # v4.1.0
        with:
          subject-checksums: target/programs/packages/SHA256SUMS
      - uses: actions/attest-build-provenance@a2bbfa25375fe432b6a289bc6b6cd05ecd0c4c32 # v4.1.0
        with:
          subject-name: ${{ steps.image.outputs.name }}
          subject-digest: ${{ steps.image.outputs.digest }}
      - run: packaging/publish.sh "$GITHUB_REF_NAME" target/programs/packages
        env:
          GH_TOKEN: ${{ github.token }}

  # A release candidate leaves the last release's manual in place.
  site:
    if: github.event_name == 'push' && vars.MANUAL_URL != '' && !contains(github.ref_name, '-')
    needs: publish
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: github-pages
    permissions:
      id-token: write
      pages: write
    steps:
      - uses: actions/deploy-pages@368f82528645a54fb793d4d04e342629a3f51346 # v5.0.1
