//! Records the operations that clients of a broker observed, and checks them.
//!
//! * [`history`]: the events that a client can observe, as a list and as a text file.
//! * [`oracles`]: each oracle checks a history against one guarantee of an exactly-once broker.
//!
//! # Rules
//! * This crate does not depend on a broker, its internal state or the simulated world. The same
//!   oracles therefore check the simulator, the server in its own tests and histories recorded from
//!   Apache Kafka.

pub mod history;
pub mod oracles;
