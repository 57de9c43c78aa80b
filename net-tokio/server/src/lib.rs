//! The broker process: drives a [`verdict_core::node::Node`] over real sockets, files and object
//! stores. [`server::serve`] is the entry point.
//!
//! ```text
//!   network (one task per     node_driver               dispatch::io_workers
//!   connection)                                         (one thread each)
//!   frame → decode ─────────► handle ─► poll_output ──► FileOp ─► storage
//!   encode ◄─ response ◄──────────────────┘    ▲                    │
//!                                              └───── FileDone ◄────┘
//! ```
//!
//! * The thread that submits an input runs the node, unless another thread already does
//!   ([`dispatch::combiner`]).
//! * Large requests queue in front of the node so that small ones overtake them
//!   ([`dispatch::scheduler`]).
//! * Responses leave a connection in request order. Produce requests are pipelined; any other
//!   request waits until the connection has nothing in flight.
//! * Frame buffers grow as bytes arrive and are reserved from a memory pool. Under memory pressure
//!   the broker stops reading from sockets and keeps working.
//! * A panic in the node or in an I/O worker ends the process, so the broker never serves after an
//!   invariant is broken.
//! * Fault injection is in another crate and attaches through [`hooks::Hooks`].

#![cfg_attr(madsim, expect(unused, reason = "a simulated broker has no metrics and no database"))]

pub mod cluster;
pub mod config;
mod dispatch;
pub(crate) mod error;
pub mod hooks;
#[cfg_attr(madsim, path = "http/madsim_stub.rs")]
pub(crate) mod http;
pub mod lifecycle;
#[cfg_attr(madsim, path = "logging/madsim_stub.rs")]
pub mod logging;
pub mod metrics;
mod network;
pub(crate) mod node_driver;
#[doc(hidden)]
pub mod platform;
pub mod server;
pub(crate) mod shutdown;
pub mod storage;

#[cfg(not(madsim))]
pub use self::network::connection::fuzz_oversized_produce;
