//! Delivery of requests and I/O results to the single-threaded node, and of its outputs to
//! connections and I/O workers.

pub(crate) mod combiner;
pub(crate) mod events;
pub(crate) mod io_workers;
pub(crate) mod node_clock;
pub(crate) mod pending_requests;
pub(crate) mod scheduler;
pub(crate) mod shared_memory;
