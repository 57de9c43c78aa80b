//! The parts of a Kafka connection that the server and the client share: request framing, listener
//! syntax, security properties, TLS and SASL.
//!
//! `RUSTFLAGS="--cfg madsim"` replaces tokio with madsim's simulated sockets and clock. [`runtime`]
//! hides the differences in threading, and each `madsim_stub` module stands in for code that needs a
//! real network.
//!
//! This crate is internal to Verdict, and can change in any release.

pub mod base64_engines;
pub mod clock;
pub mod config_error;
#[doc(hidden)]
pub mod config_providers;
pub mod entropy;
pub mod framing;
pub mod jaas;
#[doc(hidden)]
pub mod listen_socket;
pub mod listeners;
#[doc(hidden)]
pub mod placeholders;
pub mod principal_mapper;
pub mod properties;
#[doc(hidden)]
pub mod reserved_port;
pub mod runtime;
pub mod sasl;
#[cfg_attr(madsim, path = "tls/madsim_stub.rs")]
pub mod tls;
