# Runs the slow checks in `.ci/nightly` every night. If a sweep fails, the workflow uploads scenario files that
# reproduce the failures. Commit each file to sim-results/regressions once the underlying bug is fixed.
name: nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  sweep:
    runs-on: ubuntu-latest
    timeout-minutes: 350
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4]
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install 1.100.1 --profile minimal && rustup default 1.100.1
      - run: .ci/nightly sweep ${{ matrix.shard }}/4
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: sweep-${{ matrix.shard }}
          path: |
            sim-results/runs
            sim-results/regressions
  worlds:
    runs-on: ubuntu-latest
    timeout-minutes: 350
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install 1.100.1 --profile minimal && rustup default 1.100.1
      - run: .ci/nightly worlds 3h
      - run: .ci/nightly vary 2h
        if: ${{ !cancelled() }}
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: worlds
          path: sim-results/regressions
  merge:
    needs: sweep
    if: always()
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install 1.100.1 --profile minimal && rustup default 1.100.1
      - uses: actions/download-artifact@v4
        with:
          path: shards
      # Each shard runs several sweeps, and only the ledgers of the same sweep can be merged.
      - run: |
          code=0
          for sweep in scenarios restarts joins; do
            cargo run --locked --release --bin kvsim -- \
              merge shards/*/runs/nightly-"$sweep"-*.jsonl --junit "junit-$sweep.xml" || code=$?
          done
          exit "$code"
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: junit
          path: junit-*.xml
  tests:
    runs-on: ubuntu-latest
    timeout-minutes: 350
    strategy:
      fail-fast: false
      matrix:
        part: [tests, kills, replies, libraries, suites, alerts, storage, fuzz, upgrade, mutants, causes]
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the upgrade test builds an earlier revision
      - run: rustup toolchain install 1.100.1 --profile minimal --component clippy && rustup default 1.100.1
      - run: sudo apt-get update -qq && sudo apt-get install -qq -y redis-server
        if: matrix.part == 'replies'
      - run: sudo apt-get update -qq && xargs sudo apt-get install -qq -y < tests/clients/packages.txt
        if: matrix.part == 'libraries'
      - uses: actions/setup-node@v4
        if: matrix.part == 'libraries'
        with:
          node-version: 26
      - run: sudo apt-get update -qq && sudo apt-get install -qq -y tcl
        if: matrix.part == 'suites'
      - run: sudo apt-get update -qq && sudo apt-get install -qq -y --no-install-recommends prometheus faketime
        if: matrix.part == 'alerts'
      - run: .ci/nightly ${{ matrix.part }}
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: failed-${{ matrix.part }}
          path: |
            proptest-regressions
            tests/proptest-regressions
            **/*.snap.new
            target/fuzz/*-crash-*
