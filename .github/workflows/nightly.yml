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
  # One runner has neither the time nor the disk space for all parts.
  nightly:
    name: ${{ matrix.stage }}
    runs-on: ubuntu-24.04
    timeout-minutes: 355
    strategy:
      fail-fast: false
      matrix:
        stage: [advisories, nightly_seeds, nightly_builds, nightly_fuzz, nightly_servers]
    env:
      # The minimum supported version, `rust-version` in Cargo.toml.
      RUSTUP_TOOLCHAIN: "1.100"
      NIGHTLY_FROM: ${{ inputs.from }}
      NIGHTLY_HOURS: ${{ inputs.hours || '3' }}
      STAGE: ${{ matrix.stage }}
    steps:
      # The upgrade test builds the previous release.
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v2
      - name: Install Rust
        run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - name: Free disk space
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      # The servers need root for network namespaces and to install a Debian package.
      - name: Run the stage as root
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run "$STAGE"
      - name: Upload the results, the failing runs and inputs, and their timelines
        if: always()
        uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.stage }}
          path: |
            target/sim-results
            */fuzz/artifacts
          if-no-files-found: ignore
