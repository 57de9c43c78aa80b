//! Verdict over real sockets and files: everything around [`verdict_core::node::Node`] that the
//! node itself must not know about.
//!
//! ```text
//!   conn (a task each)      node_loop (who has work)     lanes (a thread each)
//!   frame → decode ───────► handle ─► poll_output ─────► FileOp ─► files
//!   encode ◄─ answer ◄────────────────┘    ▲                          │
//!                                          └──────── FileDone ◄───────┘
//! ```
//!
//! Rules that hold here:
//!
//! * whoever has work for the node drives it, one at a time ([`driven`]);
//! * large requests wait in front of it, so that small ones pass them ([`traffic`]);
//! * one request of a connection is in the node at a time, so answers leave in request order;
//! * memory follows what has arrived: frames grow as their bytes come, and all bytes in flight
//!   are drawn from one budget, so that a broker under pressure stops reading, not working;
//! * a panic in the node, whoever drives it, or on a lane ends the process: a broken invariant is never
//!   served over;
//! * the same [`serve::serve`] runs on tokio and, under `--cfg madsim`, in a simulated network
//!   ([`rt`] is the only file that tells them apart).

#![cfg_attr(madsim, expect(dead_code, reason = "nobody asks a simulated broker how it is doing"))]

mod admission;
mod advertised;
#[cfg(not(madsim))]
pub mod bench;
mod budget;
#[cfg(not(madsim))]
pub mod cli;
pub mod client;
pub mod clock;
#[cfg_attr(madsim, path = "cluster/absent.rs")]
mod cluster;
mod conn;
#[cfg(not(madsim))]
mod control;
#[cfg(not(madsim))]
mod crowd;
mod doors;
mod driven;
mod entropy;
mod error;
#[cfg(not(madsim))]
pub mod export;
pub mod files;
mod frame;
pub mod guard;
mod histogram;
#[cfg_attr(madsim, path = "http/absent.rs")]
mod http;
#[cfg(not(madsim))]
pub mod import;
mod inbox;
mod lanes;
pub mod listeners;
mod live_settings;
#[cfg_attr(madsim, path = "log/absent.rs")]
mod log;
mod messages;
mod meters;
#[cfg(not(madsim))]
pub mod mirror;
#[cfg(not(madsim))]
mod moving;
mod node_loop;
#[cfg(not(madsim))]
mod notify;
mod outgoing;
mod pace;
#[cfg(not(madsim))]
mod pairing;
mod phase;
mod pieces;
#[cfg(not(madsim))]
mod process;
mod properties;
pub mod recorder;
mod refusal;
#[cfg(not(madsim))]
mod rehearse;
mod renewal;
pub mod rig;
mod routes;
pub mod rt;
mod rules;
pub mod sasl;
pub mod serve;
mod serving;
pub mod settings;
mod software;
mod stream;
#[cfg(not(madsim))]
pub mod test_broker;
mod text64;
mod times;
#[cfg_attr(madsim, path = "tls/absent.rs")]
mod tls;
#[cfg(not(madsim))]
pub mod torture;
mod traffic;
mod volume;
pub mod workload;
