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
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
      - uses: mamba-org/setup-micromamba@f457c30a868e4760d3a6fcea5f25dc655b8edf39 # v3.2.1
      - if: github.event_name == 'push'
        run: packaging/publish.sh --check "$GITHUB_REF_NAME"
      - id: list
        run: echo "groups=$(.ci/run groups ${{ github.event_name == 'schedule' && 'weekly' || '' }})" >>"$GITHUB_OUTPUT"
      - run: tests/setup.sh packages site
      - run: .ci/check site
      # GitHub Pages expects these two names.
      - run: tar -cf "$RUNNER_TEMP/artifact.tar" -C target/site .
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with:
          name: github-pages
          path: ${{ runner.temp }}/artifact.tar
      - name: Run packaging/build.sh with the pinned Rust
        run: tests/build.sh packages
      # This keeps the packages, and adds the tests' programs.
      - run: sudo --preserve-env env "PATH=$PATH" .ci/run build
      # An artifact keeps neither modes nor links.
      - run: tar -cf "$RUNNER_TEMP/programs.tar" target/programs
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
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
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
      - uses: mamba-org/setup-micromamba@f457c30a868e4760d3a6fcea5f25dc655b8edf39 # v3.2.1
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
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
        uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with:
          overwrite: true
          name: result-${{ matrix.group }}
          path: .ci/results/${{ matrix.group }}.json
          include-hidden-files: true
          if-no-files-found: error
      - if: failure()
        run: sudo tar --zstd -cf "$RUNNER_TEMP/logs.tar.zst" target/system
      - if: failure()
        uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with:
          name: logs-${{ matrix.group }}-${{ github.run_attempt }}
          path: ${{ runner.temp }}/logs.tar.zst

  report:
    needs: group
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
      # Only the results of this run count.
      - run: rm -rf .ci/results
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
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
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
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
      - uses: actions/attest-build-provenance@4d101475d8b20a2381f78447822ac1eab6504dd8 # v4.2.2
        with:
          subject-checksums: target/programs/packages/SHA256SUMS
      - uses: actions/attest-build-provenance@4d101475d8b20a2381f78447822ac1eab6504dd8 # v4.2.2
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
