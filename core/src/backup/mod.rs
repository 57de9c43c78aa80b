//! Backup and restore of a data directory or of a cluster's bucket, which may be in use.
//!
//! A backup is a state that a crash could have left, so a broker recovers from a restored copy as
//! it does after a crash. Backups are stored in a bucket, which may be a directory:
//!
//! ```text
//! backups/NUMBER         the manifest of one backup, written last
//! pieces/NUMBER-DIGEST   chunks of files, concatenated; written by backup NUMBER
//! ```
//!
//! A manifest lists every file as a sequence of chunks, and the piece that holds each chunk. Later
//! backups refer to the chunks of earlier ones, but never to their manifests.
//!
//! All I/O goes through synchronous callbacks.

mod catalog;
mod cluster;
mod create;
mod directory;
mod error;
pub mod fuzz;
mod io;
mod manifest;
mod pieces;
mod reader;
mod restore;
mod restore_time;
mod source_id;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
mod writer;

pub use self::catalog::{BackupInfo, PruneReport, describe, list, prune};
pub use self::create::{BackupOptions, BackupReport, create};
pub use self::error::BackupError;
pub use self::io::{BucketIo, FileIo, Observer, Storage};
pub use self::manifest::StorageKind;
pub use self::restore::{restore, verify};
pub use self::restore_time::RestoreTime;
