name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      from:
        description: The first seed. Random if empty.
      hours:
        description: The duration of the exploration in hours, at most 4.
        default: "3"

permissions:
  contents: read

jobs:
  explore:
    runs-on: ubuntu-24.04
    timeout-minutes: 355
    env:
      # The minimum supported version, `rust-version` in Cargo.toml.
      RUSTUP_TOOLCHAIN: "1.95"
      NIGHTLY_FROM: ${{ inputs.from }}
      NIGHTLY_HOURS: ${{ inputs.hours || '3' }}
    steps:
      # The upgrade test builds the previous release.
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v2
      - name: Install Rust
        run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      # The last step installs a Debian package.
      - name: Explore new seeds and shrink the failures
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run nightly
      - name: Upload the results, the failing runs and their timelines
        if: always()
        uses: actions/upload-artifact@v4
        with:
          name: nightly-results
          path: target/sim-results
