//! Moves data between Apache Kafka and Verdict: [`import`] from a stopped broker's log directories,
//! [`mirror`] from a running cluster, [`export`] back to Kafka's layout, and [`bucket`] between a data
//! directory and an object store. [`backup`] takes and restores backups, and [`maintenance`] checks and
//! repairs stored data.
//!
//! This crate is internal to Verdict, and can change in any release.

pub mod backup;
pub mod bucket;
pub mod export;
pub mod import;
pub mod maintenance;
pub mod mirror;
