# The short menu; `./dev` does the work and installs what is missing.

check:
    ./dev check

audit:
    ./dev audit

test *arguments:
    ./dev test {{arguments}}

# Simulates clusters: `just sim --seeds 0..`, `just sim --seed N`.
sim *arguments:
    cargo run -p swarm-sim -- {{arguments}}

demo:
    ./dev demo

bench *arguments:
    ./dev bench {{arguments}}

docs *pages:
    ./dev docs {{pages}}

machines *arguments:
    ./dev machines {{arguments}}

package *arguments:
    ./dev package {{arguments}}

fuzz *arguments:
    ./dev fuzz {{arguments}}

fix:
    cargo fmt --all
    cargo fmt --manifest-path fuzz/Cargo.toml
    cargo clippy --workspace --all-targets --fix --allow-dirty
