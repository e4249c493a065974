# Calls the scripts that a developer runs. It has not run on a hosted service yet.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # What somebody gets who has only Rust and a C compiler, and is not root.
  cargo-test:
    runs-on: ubuntu-latest
    container:
      image: rust:1.95-slim-bookworm
      options: --user 1001
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
      - run: cargo test --locked

  test:
    runs-on: ubuntu-latest
    # The tests use Debian's packages, and create network namespaces.
    container:
      image: rust:1.95-bookworm
      options: --privileged
    timeout-minutes: ${{ github.event_name == 'schedule' && 240 || 90 }}
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade tests build the releases from their commits.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # Cargo rebuilds the workspace's own crates anyway. The cache saves the dependencies and the released versions.
      - uses: actions/cache@v4
        with:
          path: |
            /usr/local/cargo/bin/cargo-nextest
            /usr/local/cargo/registry
            ~/.cache/baton
          # A nightly run saves its records, so that the next one continues.
          key: test-${{ hashFiles('Cargo.lock', 'Cargo.toml', 'rust-toolchain.toml', 'scripts/released', 'scripts/python/*.txt') }}-${{ github.event_name == 'schedule' && github.run_id }}
          restore-keys: test-
      - if: github.event_name != 'schedule'
        run: .ci/run
      - if: github.event_name == 'schedule'
        uses: mamba-org/setup-micromamba@v2
      - if: github.event_name == 'schedule'
        run: scripts/test nightly 150

  # Not for each change, because a new advisory is not the fault of that change.
  advisories:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    container: rust:1.95-bookworm
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - run: cargo install --locked cargo-deny
      - run: cargo deny check advisories

  # Start the workflow by hand on the commit of a release. Debian 12 has the oldest C library that baton is tested with.
  packages:
    if: github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    container: rust:1.95-bookworm
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: apt-get update && apt-get install --yes rpm
      - run: scripts/package --install && baton --version
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: |
            target/baton_*.deb
            target/baton-*.rpm
          if-no-files-found: error
