name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions:
  contents: read

jobs:
  build:
    name: ${{ matrix.runner }}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15, macos-15-intel]
    env:
      # The minimum supported version, `rust-version` in Cargo.toml.
      RUSTUP_TOOLCHAIN: "1.100"
      # The maintainer of the Debian package. If these variables are not defined, the default is used.
      DEBFULLNAME: ${{ vars.DEBFULLNAME }}
      DEBEMAIL: ${{ vars.DEBEMAIL }}
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-java@v4
        with:
          distribution: temurin
          java-version: "25"
      - uses: actions/setup-python@v5
        with:
          python-version: "3.15"
      - name: Install Rust
        run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - name: Install the Linux packaging tools
        if: runner.os == 'Linux'
        run: sudo apt-get update && sudo apt-get install -y --no-install-recommends kcat lintian musl-tools
      - name: Build the release files
        run: net-tokio/package/release "$GITHUB_REF_NAME"
      - name: Test the image
        if: runner.os == 'Linux'
        run: sudo python3 net-tokio/package/trial/image.py target/release-files/*.image.tar
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.runner }}
          path: target/release-files
          if-no-files-found: error

  publish:
    needs: build
    # This runner has gh, helm, jq and skopeo.
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          path: target/release-files
          merge-multiple: true
      - name: Push the image and package the chart
        run: |
          skopeo login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<<"$GH_TOKEN"
          net-tokio/package/publish "$GITHUB_REF_NAME" target/release-files "ghcr.io/$GITHUB_REPOSITORY"
      - name: Create a draft release
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --generate-notes target/release-files/*
