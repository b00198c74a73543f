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
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
      - run: rustup update stable
      - name: Test the locks
        run: >
          cargo test --locked --no-fail-fast --lib --test all
          -p lockset-sync -p lockset-mutex -p lockset-semaphore -p lockset-file -p lockset-remote
          --features metrics,redlock,serde,tracing
      - name: Test the command
        run: cargo test --locked --test all -p lockset-cli --no-default-features --features command
