//! Runs the whole server in a simulated network under many seeds, as a standalone broker and as a
//! cluster.
//!
//! ```sh
//! RUSTFLAGS="--cfg madsim" CARGO_TARGET_DIR=target/madsim MADSIM_TEST_SEED=1 MADSIM_TEST_NUM=20 \
//!   cargo test -p verdict-net-tokio --test madsim_server
//! ```
//!
//! As in `verdict torture`, the simulator's oracles check the history. A failure prints its seed.
//! `MADSIM_TEST_CHECK_DETERMINISM=1` runs each seed twice and compares the histories, and
//! `RUST_LOG=info` adds the logs of the brokers to the output.
#![cfg(madsim)]

mod cluster;
mod seeds;
mod standalone;
