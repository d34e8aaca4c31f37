# CONTRIBUTING.md gives the reason for each dependency that stays behind.
version: 2
updates:
  - package-ecosystem: cargo
    directories: [/, /tests/conformance/rust-client]
    schedule: {interval: monthly}
    # A bad release is usually withdrawn within days.
    cooldown: {default-days: 7}
    allow:
      - dependency-type: all
    ignore:
      - dependency-name: half
      - dependency-name: idna_adapter
      - dependency-name: ppv-lite86
      - dependency-name: protobuf
        update-types: [version-update:semver-major]
    groups:
      # The allocator decides a member's memory, so it gets a pull request of its own.
      mimalloc:
        patterns: [mimalloc, libmimalloc-sys]
      crates:
        update-types: [minor, patch]
  - package-ecosystem: github-actions
    directory: /
    schedule: {interval: monthly}
    cooldown: {default-days: 7}
    groups:
      actions:
        patterns: ["*"]
  - package-ecosystem: pip
    directory: /tests/system
    schedule: {interval: monthly}
    cooldown: {default-days: 7}
    groups:
      test-runner:
        patterns: ["*"]
