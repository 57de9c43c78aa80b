//! The client library that the workloads share.

pub(crate) mod connections;
pub(crate) mod error_codes;
pub(crate) mod fetching;
pub(crate) mod leader_epochs;
pub(crate) mod records;
pub(crate) mod transaction;
