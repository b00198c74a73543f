name: Gate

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
  gate:
    runs-on: ubuntu-latest
    # The servers are Debian's packages. The compiler is the oldest that Lockset supports.
    container:
      image: rust:1.95-bookworm
      # Some tests create namespaces, and all keep their files in memory.
      options: --init --privileged --shm-size 4g
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Let the tests run programs in memory
        run: mount -o remount,exec /dev/shm
      - run: rustup component add clippy rustfmt
      - run: .ci/run
