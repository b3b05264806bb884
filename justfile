# This project's recipes. `just` is optional: every recipe consists of ordinary shell commands.

# Run all the checks that a change must pass.
ci:
    .ci/run

# Run the tests. Compared with plain `cargo test`, the first build is slower, but rebuilds are faster.
test *args:
    CARGO_INCREMENTAL=1 cargo test {{args}}

fmt:
    cargo fmt --all

clippy:
    cargo clippy --all-targets --all-features -- -D warnings

# Compile the core on its own to verify that it does not depend on the standard library.
pure:
    cargo check --lib --no-default-features

doc:
    RUSTDOCFLAGS="-D warnings" cargo doc --no-deps --document-private-items

# Run one scenario with one seed.
run scenario="partition" seed="42":
    cargo run --release -- run scenarios/{{scenario}}.toml --seed {{seed}}

# Replay every recorded failure.
replay:
    cargo run --release -- replay sim-results/regressions

# Run all shipped scenarios with seed 42 and regenerate their committed summaries. Wall-clock times are omitted.
baseline:
    cargo build --release
    for scenario in scenarios/*.toml scenarios/large/*.toml; do \
        cargo run --release -- run "$scenario" --seed 42 --json | grep -v '"wall_ns"' \
            > "sim-results/baseline/$(basename "$scenario" .toml).json" || exit 1; \
    done

# Record the coverage, costs and facts of the random worlds with which CI compares each change.
baseline-worlds:
    rm -f sim-results/coverage.json sim-results/behaviour.json
    cargo run --release -- swarm --seeds 0..200 \
        --coverage sim-results/coverage.json --compare sim-results/behaviour.json

# Build target/tuned/kvsim, a faster simulator for long searches (needs `llvm-profdata`).
tuned:
    benches/tuned

# Run new variations of all scenarios and regressions, and save any failures.
vary time="10m":
    .ci/nightly vary {{time}}

# Run the checks that are too slow for `just ci` (`just nightly storage` runs only the storage checks).
nightly *part:
    .ci/nightly {{part}}

# The figures in the manual come from `just bench-storage 2000000 100` and `just bench-storage 1000000 1024`.
# Compare the storage engine with the fjall crate on real files. Runs alternate between the two engines.
bench-storage entries="200000" value="100" rounds="3":
    cargo bench --features compare --bench storage -- {{entries}} {{value}} {{rounds}}

# Search for inputs that cause a panic, a hang or excessive memory use (`just fuzz 60 frames` fuzzes only frames).
fuzz *args:
    tests/fuzz/run {{args}}

# Upgrade a cluster under load from the previous version (or a git revision) to the working tree, then roll it back.
upgrade *revision:
    tests/upgrade/run {{revision}}

# Record a new version's frames and files as test fixtures.
record-formats:
    cargo build --release --bin kvnode
    tests/upgrade/record.py target/release/kvnode

# `just mutants hint-counted-as-acknowledgement` tries only the named bug.
# Apply each planted bug in tests/mutants to a copy of the source; show which scenario and seed catch the bug.
mutants *names:
    tests/mutants/run {{names}}

# Measure how soon random worlds find the planted bugs without any scenario (`just mutants-worlds --help`).
mutants-worlds *args:
    tests/mutants/worlds {{args}}

# Measure how well `kvsim shrink` and `kvsim explain` perform on a sample of the planted bugs, or on the named bugs.
mutants-causes *names:
    tests/mutants/causes {{names}}

# List the lines of the core that random worlds never run.
lines seeds="0..1000":
    tests/mutants/lines {{seeds}}

# Apply small random mutations to the core and show which tests catch them. The commit hash seeds the mutations.
mutants-sampled count="50":
    tests/mutants/sampled {{count}}

# Measure the speed of the simulator and the cost of its checks (`just bench-sim loop` measures only the event loop).
bench-sim part="" number="":
    cargo bench --bench simulator -- {{part}} {{number}}

# Measure the cost of an operation in frames, bytes, syncs, allocations and time.
bench-ops part="" number="":
    cargo bench --bench operations -- {{part}} {{number}}

# Compare a single-node cluster with Redis (needs `redis-server`). Runs alternate between the two servers.
bench-redis rounds="5":
    cargo build --profile dist --no-default-features --features real --bin kvnode
    benches/against_redis.py {{rounds}}

# Compare a three-node cluster with three etcd servers (needs `etcd`). Runs alternate between the two clusters.
bench-etcd rounds="5" seconds="3":
    cargo build --profile dist --no-default-features --features real --bin kvnode
    KVNODE=target/dist/kvnode cargo bench --features compare --bench against_etcd -- {{rounds}} {{seconds}}

# Measure real processes. The top of benches/lifecycle.py lists the parts.
bench-lifecycle part *numbers:
    cargo build --profile dist --no-default-features --features real --bin kvnode
    benches/lifecycle.py {{part}} {{numbers}}

# Measure the peak memory of real nodes under a limit, in MiB (`just bench-memory 512 hung-reads` runs only one load).
bench-memory limit="256" *loads:
    cargo build --profile dist --no-default-features --features real --bin kvnode
    benches/memory.py {{limit}} {{loads}}

# Measure real nodes whose data does not fit in memory, on a device that delays each read (needs root and `nbdkit`).
bench-cold delay="1ms" *numbers:
    cargo build --profile dist --no-default-features --features real --bin kvnode
    benches/slow-disk {{delay}} benches/cold.py {{numbers}}

# Compare the slots that random layout changes move with the fewest possible.
bench-placement:
    cargo test --release --test node pins::survey -- --ignored --nocapture

# `ten` is the length of the history in which ten clients share one key. At 10000, todc-utils needs minutes.
# Compare the linearizability checker with the todc-utils crate. Runs alternate between the two checkers.
bench-lin rounds="3" ten="1000":
    cargo bench --bench linear -- {{rounds}} {{ten}}

# Review changed snapshots (needs cargo-insta).
review:
    cargo insta review
