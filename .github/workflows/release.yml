# Builds, tests, signs and publishes a release for each tag v<version>.
# docs/operations/releases.md describes the one-time setup.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  JACO_RELEASE_KEY: ${{ vars.JACO_RELEASE_KEY }}
  JACO_RELEASE_URL: ${{ github.server_url }}/${{ github.repository }}/releases/download/${{ github.ref_name }}
  RUSTUP_TOOLCHAIN: 1.100.1

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    container:
      image: rust:1.100.1-bookworm
      # Test clusters create namespaces and run Docker Engines, whose storage cannot be an overlay.
      options: --privileged --init --cgroupns host --volume /var/lib/jaco-bed
    steps:
      - uses: actions/checkout@v6
        with:
          # The compatibility check builds the commits of earlier releases.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$PWD"
      - name: Check the tag and the key
        run: |
          test "v$(make -s version)" = "$GITHUB_REF_NAME"
          test -n "$JACO_RELEASE_KEY"
      - uses: actions/setup-node@v6
        with:
          node-version-file: .node-version
      - run: rustup component add clippy rustfmt && cargo install --locked cargo-nextest
      - run: env -u JACO_RELEASE_KEY -u JACO_RELEASE_URL CARGO_INCREMENTAL=0 make test-clusters
      - run: env -u JACO_RELEASE_KEY -u JACO_RELEASE_URL make test-compat

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container: rust:1.100.1-bookworm
    steps:
      - uses: actions/checkout@v6
      - run: cargo install --locked cargo-deny
      - run: make advisories

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # Its C library decides on which distributions the programs run.
    container: rust:1.100.1-bookworm
    strategy:
      matrix:
        include:
          - {goal: dist, targets: x86_64-unknown-linux-gnu}
          - {goal: dist-arm64, targets: aarch64-unknown-linux-gnu}
          - {goal: dist-cli, targets: aarch64-apple-darwin x86_64-pc-windows-gnu}
    steps:
      - uses: actions/checkout@v6
      - run: git config --global --add safe.directory "$PWD"
      - run: rustup target add ${{ matrix.targets }} && packaging/install-deps.sh rpm
      - run: make ${{ matrix.goal }}
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.goal }}
          path: dist/
          if-no-files-found: error

  # The only job with the secret key. It runs no code of dependencies.
  publish:
    needs: [test, advisories, build]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v6
        with:
          ref: ${{ github.ref }}
          fetch-depth: 0
      - uses: actions/download-artifact@v8
        with:
          path: built
      - run: mkdir dist && for goal in built/*; do cp "$goal"/* dist; done
      - run: sudo packaging/install-deps.sh minisign
      - name: Sign
        env:
          SECRET_KEY: ${{ secrets.MINISIGN_SECRET_KEY }}
          MINISIGN_KEY: ${{ runner.temp }}/release.key
        run: |
          (umask 077 && printenv SECRET_KEY >"$MINISIGN_KEY")
          packaging/sign.sh "${GITHUB_REF_NAME#v}" dist
          rm "$MINISIGN_KEY"
          minisign -V -P "$JACO_RELEASE_KEY" -m dist/SHA256SUMS
      - name: Publish
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          packaging/release-notes.sh "$GITHUB_REF_NAME" "$JACO_RELEASE_URL" >notes.md
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "JACO ${GITHUB_REF_NAME#v}" --notes-file notes.md dist/*
