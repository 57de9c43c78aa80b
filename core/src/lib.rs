//! The sans-IO state machines that make up a Verdict broker.
//!
//! A [`node::Node`] is a broker without clocks, threads, sockets or files. Its driver owns those
//! and runs this loop:
//!
//! 1. wait for an event: a request, a completed file operation or a timer;
//! 2. `node.handle(now, input)`;
//! 3. `while let Some(output) = node.poll_output(now) { … }`: send responses, queue file
//!    operations;
//! 4. sleep until `node.next_timeout()` at the latest, then go to 1 (with [`io::Input::Tick`] if
//!    the timer expired).
//!
//! # Invariants
//!
//! * **Outputs are drained before the next input.** Calling `handle` while outputs are pending is a
//!   driver bug and panics in debug builds.
//! * **The core is deterministic.** The same inputs at the same times produce the same outputs.
//!   This crate never reads a clock, generates a random number, starts a thread, or iterates in an
//!   order that depends on an address or a hash seed.
//! * **State changes take effect only once they are durable.** Every change is a record in a
//!   partition's log. A response is sent only after the changes it acknowledges are persisted, and
//!   a failed write rolls back the unpersisted changes.
//! * **A turn is atomic.** The appends of one turn (one input, or one message between state
//!   machines) form one journal frame. After a crash, the durable state is a prefix of the turns.
//! * **External input cannot cause a panic.** Bad input results in a Kafka error code or a closed
//!   connection. A panic indicates a broken invariant, and its message names that invariant.

#![no_std]
#![forbid(unsafe_code)]
extern crate alloc;

#[cfg(test)]
extern crate std;

pub mod access;
pub mod api;
mod audit;
pub mod backup;
mod broker;
pub mod cluster;
pub mod config;
pub mod error;
mod error_codes;
pub mod group;
#[doc(hidden)]
pub mod group_lag;
pub mod health;
mod id_generator;
pub mod in_memory;
pub mod io;
pub mod metadata;
pub mod node;
#[doc(hidden)]
pub mod printable;
pub mod quota;
#[doc(hidden)]
pub mod request_memory;
mod share;
mod state_limits;
pub mod store;

pub use verdict_store::{clean, damage};
#[cfg(test)]
use verdict_txn::testing;
pub use verdict_txn::{batch, codec, mark, marks, partition, time, txn, types};
use verdict_txn::{invariants, outstanding, pattern, stale};
#[doc(inline)]
pub use verdict_wire as wire;

#[doc(hidden)]
pub use crate::audit::AUDIT_TARGET;
#[doc(hidden)]
pub use crate::share::ShareRecordType;
pub use crate::share::share_state_leader_epoch;
