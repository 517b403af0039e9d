name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  linux:
    runs-on: ubuntu-24.04
    # The checks need root on Debian.
    container:
      image: rust:1.100-bookworm
      options: --init
    timeout-minutes: 100
    steps:
      - uses: actions/checkout@v4
        with:
          # The checks compare with earlier releases.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: rustup component add clippy rustfmt
      - uses: actions/setup-java@v4
        with:
          distribution: temurin
          java-version: 25
      - uses: stCarolas/setup-maven@v5
        with:
          maven-version: 3.10.3
      - uses: actions/setup-go@v5
        with:
          go-version: "1.27"
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
      # actions/setup-python has no builds for Debian.
      - run: |
          micromamba create --yes --prefix /opt/python --override-channels --channel conda-forge python=3.15
          echo /opt/python/bin >> "$GITHUB_PATH"
      - run: bash .ci/run

  macos:
    runs-on: macos-15
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - run: rustup default 1.100
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: packaging/build-release --profile dev --without crates --without java --without go
      - run: compat/run packages target/packages --only archives wheels npm
