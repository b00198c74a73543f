name: Nightly proofs

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  prove:
    runs-on: ubuntu-latest
    # The counts in benches/instructions are those of this compiler and this Debian.
    container:
      image: rust:1.95-bookworm
      # The small Debian with Wine needs namespaces and mounts.
      options: --init --privileged --shm-size 4g
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
        with:
          # The parts `upgrade`, `scripts` and `released-docs` need the commit of the last release.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Let the tests run programs in memory
        run: mount -o remount,exec /dev/shm
      - run: rustup component add clippy llvm-tools
      - name: Install the compiler for ThreadSanitizer
        run: rustup toolchain install nightly --profile minimal
      - name: Install ip, for the network of the small Debian
        run: apt-get update && apt-get install --yes --no-install-recommends iproute2
      - uses: actions/setup-go@v6
        with:
          go-version: stable
          cache: false
      - run: GOBIN=/usr/local/bin go install github.com/rhysd/actionlint/cmd/actionlint@v1.7.12
      - name: Install micromamba, which fetches the newest servers
        uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: cargo xtask prove
      # `prove` has installed the servers.
      - run: .ci/as-user cargo xtask test --servers

  miri:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    env:
      # Each seed is another schedule of the threads.
      MIRIFLAGS: -Zmiri-many-seeds=0..16
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install nightly --profile minimal --component miri,rust-src
      - run: cargo +nightly miri test --locked -p lockset-mutex -p lockset-semaphore --test all miri
