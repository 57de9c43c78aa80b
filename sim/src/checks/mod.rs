//! The checks that need more than a history, because they start, stop or inspect brokers.
//!
//! Each adds a method to the world or to a broker, which calls it. The checks of a history are in
//! `verdict-judge`, and a workload keeps the model of its own responses.

pub(crate) mod backup;
pub(crate) mod conformance;
pub(crate) mod shadow_damage;
pub(crate) mod shadow_recovery;
pub(crate) mod shadow_retries;
pub(crate) mod steady_state;
