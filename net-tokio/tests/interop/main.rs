//! Tests against third-party code: librdkafka and the `kafka-protocol` crate. Both are slow to build,
//! so these tests need `cargo test --workspace --features interop`.
#![cfg(test)]
#![cfg(not(madsim))]

mod backup;
mod cluster;
mod console;
mod consumer;
mod damage;
mod fault_injection;
mod format_compatibility;
mod kafka_protocol_crate;
mod object_stores;
mod rdkafka_transactions;
mod rehearse;
mod sendfile;
mod stalled_peers;
#[path = "../support/mod.rs"]
mod support;
