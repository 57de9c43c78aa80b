//! The cluster metadata that all brokers agree on, and the chain of objects that stores it.

pub(super) mod balance;
pub(super) mod brokers_and_leaders;
pub(super) mod bundle;
pub(super) mod conflicts;
pub(super) mod entry;
pub(crate) mod health_reports;
pub(super) mod lookup;
pub(super) mod scan;
pub(super) mod snapshot;
#[cfg(test)]
mod tests;
pub(super) mod writer;
