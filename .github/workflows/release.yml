# Builds and checks the packages of a tag, and attaches them to a draft release.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    strategy:
      matrix:
        include:
          - runner: ubuntu-24.04
            target: x86_64-unknown-linux-gnu
            checks: archives wheels npm java go deb images crates
          - runner: ubuntu-24.04-arm
            target: aarch64-unknown-linux-gnu
            options: --without crates --without java --without go
            checks: archives wheels npm deb images
          - runner: macos-15
            target: aarch64-apple-darwin
            options: --without crates --without java --without go
            checks: archives wheels npm
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
      - run: rustup default 1.100
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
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
      - name: The tag names the version
        run: cargo tree --locked --package highwater --depth 0 | grep -F "highwater $GITHUB_REF_NAME "
      - name: The code for this platform passes the linter
        run: cargo clippy --locked -- -Dwarnings
      - run: packaging/build-release --target ${{ matrix.target }} ${{ matrix.options }}
      - run: sudo --preserve-env env "PATH=$PATH" compat/run packages target/packages --only ${{ matrix.checks }}
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.target }}
          path: target/packages

  draft:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          path: built
      - name: One npm package has the binaries of all platforms
        run: |
          for part in built/*/*.tgz; do tar --extract --file "$part" && rm "$part"; done
          mkdir release && npm pack --pack-destination release ./package
      - run: rm built/*/SHA256SUMS && mv built/*/* release && cd release && sha256sum -- * > ../SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --generate-notes SHA256SUMS release/*
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
