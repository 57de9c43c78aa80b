name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  checks:
    name: ${{ matrix.name }}
    runs-on: ubuntu-24.04
    # The cache is saved only on success, so a slow first run must be able to finish.
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        # The default stages share one job, because they share their builds.
        include:
          - { name: default, stages: "" }
          - { name: builds, stages: builds }
    env:
      # The minimum supported version, `rust-version` in Cargo.toml.
      RUSTUP_TOOLCHAIN: "1.100"
      STAGES: ${{ matrix.stages }}
    steps:
      - uses: actions/checkout@v4
      - name: Install Rust
        run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      - name: Restore third-party crates and tools
        uses: actions/cache@v4
        with:
          path: |
            ~/.cache/verdict-ci
            ~/.cargo/registry/cache
            ~/.cargo/registry/index
          # A saved entry never changes, so the key covers the inputs of the stages that can be skipped.
          key: ci-${{ matrix.name }}-${{ hashFiles('Cargo.*', '.ci/**', 'kits/**', 'net-tokio/**', 'sim/judge/**', 'docs/manual/examples/**') }}
          restore-keys: ci-${{ matrix.name }}-
      # The package stage installs a Debian package.
      - name: Run the stages as root
        run: |
          sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run ${STAGES:+"$STAGES"}
          sudo chown -R "$USER" ~/.cache ~/.cargo
      # The sim stage replays scenarios/ and seeds/ before it explores a fixed range of seeds.
      - name: Upload the simulator's results
        if: ${{ !cancelled() && matrix.name == 'default' }}
        uses: actions/upload-artifact@v4
        with:
          name: sim-results
          path: target/sim-results

  platform:
    name: tests on ${{ matrix.runner }}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        runner: [macos-15, ubuntu-24.04-arm]
    env:
      RUSTUP_TOOLCHAIN: "1.100"
    steps:
      - uses: actions/checkout@v4
      - name: Install Rust
        run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - name: Restore third-party crates
        uses: Swatinem/rust-cache@v2
      - name: Run the tests
        run: cargo test --workspace --features interop --locked --no-fail-fast
      - name: Replay the scenarios and saved seeds
        run: cargo run --locked --package verdict-sim -- replay --broker server scenarios/*.toml seeds/*.toml

  book:
    name: manual
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v4
      - name: Install mdBook
        run: |
          "$CONDA/bin/conda" create --quiet --yes --prefix target/tools --override-channels --channel conda-forge mdbook=0.5.2
      - name: Build the manual
        env:
          BOOK_SOURCE_URL: ${{ github.server_url }}/${{ github.repository }}/blob/${{ github.sha }}
        run: target/tools/bin/mdbook build docs
      - name: Upload the manual
        uses: actions/upload-artifact@v4
        with:
          name: manual
          path: target/book
