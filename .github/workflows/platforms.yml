name: Windows and macOS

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
  test:
    strategy:
      fail-fast: false
      matrix:
        os: [windows-latest, macos-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
      - run: rustup update stable
      - run: cargo run --locked --release
      - run: cargo xtask test
      - run: >-
          cargo test --locked --no-fail-fast
          --features lockset/metrics,lockset/tracing,lockset/_system-tests,lockset-remote/_system-tests
      - run: cargo xtask test --loom
      - run: cargo check --locked --workspace --all-targets
      - run: cargo bench --locked -- --test
      - run: cargo learn --help
      - run: cargo book --no-open
      - name: Test the command
        run: cargo test --locked --test all -p lockset-cli --no-default-features --features command
