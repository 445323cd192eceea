# The long tier: each part of .ci/long on a machine of its own.
name: long

on:
  schedule:
    - cron: "17 1 * * 1,4"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  long:
    name: ${{ matrix.part }}
    # The workflow `release` builds the packages on 22.04.
    runs-on: ${{ matrix.part == 'packages' && 'ubuntu-22.04' || 'ubuntu-24.04' }}
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        part:
          [suite, slow, serving, idle-machine, optimised, campaigns, recovery, upgrade, seeds, mutants, lives, odd-updates, fuzz,
           install, packages, newest, image, arm64, generated, doc, oldest-rust, advisories]
    env:
      PART: ${{ matrix.part }}
    steps:
      - uses: actions/checkout@v7
        with:
          # The last release is built from the history.
          fetch-depth: 0
          persist-credentials: false

      - name: Install the programs that tests need
        if: contains(fromJSON('["suite", "slow", "serving", "idle-machine", "optimised", "lives", "odd-updates"]'), matrix.part)
        run: |
          sudo apt-get update
          sudo apt-get install --yes --no-install-recommends softhsm2 opensc postgresql prometheus strace
          # Tests mount small disks in namespaces of their own, and trace a node.
          sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0 kernel.yama.ptrace_scope=0
          download() {
            local folder="$RUNNER_TEMP/fabric-$1"
            mkdir "$folder"
            curl --fail --silent --show-error --location --retry 3 \
              "https://github.com/hyperledger/fabric/releases/download/v$1/hyperledger-fabric-linux-amd64-$1.tar.gz" |
              tar -xz -C "$folder"
            printf '%s\n' "FABRIC_BIN$2=$folder/bin" "FABRIC_CFG_PATH$2=$folder/config" >>"$GITHUB_ENV"
          }
          download 3.1.6 ""
          download 2.5.17 _25

      - if: contains(fromJSON('["suite", "serving"]'), matrix.part)
        uses: actions/setup-node@v7
        with:
          node-version: 26

      - name: Install the tools for packages
        if: matrix.part == 'packages'
        run: |
          sudo apt-get update && sudo apt-get install --yes dpkg-dev podman
          cargo install --locked cargo-deb --version 3.8.0

      - name: Install the tools for the image, and let tests run as root
        if: matrix.part == 'image'
        run: |
          sudo apt-get update && sudo apt-get install --yes podman umoci
          # Only root can become the image's user.
          echo "CARGO_TARGET_X86_64_UNKNOWN_LINUX_GNU_RUNNER=sudo --preserve-env env PATH=$PATH" >>"$GITHUB_ENV"

      - name: Install the tools for arm64
        if: matrix.part == 'arm64'
        run: |
          sudo apt-get update
          sudo apt-get install --yes --no-install-recommends qemu-user gcc-aarch64-linux-gnu libc6-dev-arm64-cross
          rustup target add aarch64-unknown-linux-gnu

      - name: Install the oldest Rust
        if: matrix.part == 'oldest-rust'
        run: rustup toolchain install --profile minimal "$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)"

      - name: Fetch the advisories
        if: matrix.part == 'advisories'
        run: cargo install --locked cargo-deny --version 0.22.3 && cargo deny fetch db

      # Each scheduled run tries seeds that no earlier one has.
      - name: Run the part
        if: matrix.part != 'recovery'
        run: FIRST_SEED=$((GITHUB_RUN_NUMBER * 10000)) .ci/long "$PART"

      - name: Run the part as root
        if: matrix.part == 'recovery'
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/long "$PART"

      - name: Keep the inputs on which a fuzz target has failed
        if: failure() && matrix.part == 'fuzz'
        uses: actions/upload-artifact@v7
        with:
          name: fuzz-failures
          path: integration/fuzz/failures
