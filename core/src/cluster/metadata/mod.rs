//! The cluster metadata that all brokers agree on, and the chain of objects that stores it.

pub(super) mod balance;
pub(crate) mod brokers_and_leaders;
pub(crate) mod bundle;
pub(super) mod conflicts;
pub(crate) mod entry;
pub(crate) mod health_reports;
pub(crate) mod lookup;
pub(crate) mod scan;
pub(crate) mod snapshot;
#[cfg(test)]
mod tests;
pub(crate) mod writer;
