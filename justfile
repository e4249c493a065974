# Chores. `just` lists them; each is one plain command that runs as well without just.

set positional-arguments

# This list.
default:
    @just --list

# Everything that a change must pass besides its tests. Writes nothing.
check: && tidy deny
    cargo fmt --all --check
    scripts/lint
    scripts/clippy --workspace --all-targets --features ssh
    scripts/clippy -p baton-bmc -p baton-bmc-sim -p baton-features

# Layering, headers, error pages, golden formats.
tidy:
    cargo run --quiet -p baton-xtask -- tidy

# Licences and advisories of the dependency tree.
deny:
    cargo deny --all-features check

# Mend what can be mended without thought, and refresh the files that are made from code.
fix:
    cargo fmt --all
    cargo clippy --workspace --all-targets --features ssh --fix --allow-dirty --allow-staged
    cargo run --quiet -p baton-xtask -- docs

# The tests that `cargo test` runs; arguments go to cargo nextest: `just test -p baton-model`.
test *args:
    cargo nextest run "$@"
    cargo test --doc

# Chaos from some seeds on: `just chaos seed=7`, `just chaos seed=7 runs=500`.
chaos seed="1" runs="20":
    cargo chaos --seed {{ trim_start_match(seed, "seed=") }} --runs {{ trim_start_match(runs, "runs=") }}

# Real conductors in trouble: `just blackbox minutes=5`, `just blackbox minutes=0 seed=7`.
blackbox minutes="5" seed="1":
    cargo chaos blackbox --minutes {{ trim_start_match(minutes, "minutes=") }} --seed {{ trim_start_match(seed, "seed=") }}

# Three conductors and sixty simulated machines on this machine; arguments go to `baton dev`.
dev *args:
    cargo run --release --features ssh -- dev "$@"

# The API documentation of all crates.
doc:
    cargo doc --workspace --features ssh --no-deps --document-private-items --open
