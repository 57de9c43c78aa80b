//! Migrates between a standalone broker and a cluster: uploads a data directory to a bucket, or
//! downloads a bucket into a new data directory.
//!
//! Neither direction deletes or changes records at the source, and both can be interrupted and
//! restarted.

mod download;
mod upload;

use std::time::Duration;

use bytes::Bytes;
use tokio::runtime::Runtime;
use verdict_core::cluster::moving::DepartureError;
use verdict_core::cluster::{BucketOp, BucketOutcome};
use verdict_server::cluster::Bucket;

pub use self::download::move_out;
pub use self::upload::move_in;
use crate::export::ExportFailure;
use crate::import::ImportFailure;

/// The timeout for a bucket request that makes no progress.
const PATIENCE: Duration = Duration::from_secs(60);
/// The maximum number of attempts per operation. The backoff starts at [`PAUSE`] and doubles after
/// each attempt.
const TRIES: u32 = 8;
const PAUSE: Duration = Duration::from_millis(100);

/// An error from uploading to or downloading from a bucket.
#[derive(Debug, thiserror::Error)]
pub enum MoveFailure {
    /// The bucket is unreachable, or its contents do not allow the migration.
    #[error("{0}")]
    Bucket(String),
    /// The bucket could not be downloaded.
    #[error("failed to import from the bucket: {0}")]
    Departure(#[from] DepartureError),
    /// The source directory could not be read.
    #[error(transparent)]
    Source(#[from] ExportFailure),
    /// A local file operation failed.
    #[error(transparent)]
    Files(#[from] ImportFailure),
}

/// A blocking bucket client that retries failed operations.
struct Patient {
    bucket: Bucket,
    runtime: Runtime,
}

#[expect(
    clippy::disallowed_methods,
    reason = "a migration runs before the server starts, so it may block its thread"
)]
impl Patient {
    fn open(name: &str) -> Result<Self, MoveFailure> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| MoveFailure::Bucket(error.to_string()))?;
        Ok(Self { bucket: Bucket::open(name, PATIENCE).map_err(MoveFailure::Bucket)?, runtime })
    }

    fn refusal(&self, why: impl std::fmt::Display) -> MoveFailure {
        MoveFailure::Bucket(format!("bucket {}: {why}", self.bucket.name()))
    }

    fn perform(&self, op: &BucketOp) -> Result<BucketOutcome, MoveFailure> {
        let mut failures = 0;
        loop {
            match self.runtime.block_on(self.bucket.perform(op.clone())) {
                Ok(outcome) => return Ok(outcome),
                Err(trouble) if trouble.is_lasting(op.name()) || failures + 1 == TRIES => {
                    return Err(self.refusal(format_args!("request failed: {trouble}")));
                }
                Err(_) => std::thread::sleep(PAUSE * (1 << failures)),
            }
            failures += 1;
        }
    }

    fn read(&self, op: &BucketOp) -> Result<Option<Bytes>, MoveFailure> {
        self.perform(op).map(BucketOutcome::into_bytes)
    }

    /// Sends a conditional PUT and returns once the key exists, regardless of which writer created
    /// it.
    fn create(&self, op: &BucketOp) -> Result<(), MoveFailure> {
        let look = BucketOp::look_for(op.key().to_owned());
        for _ in 0..TRIES {
            if self.perform(op)? == BucketOutcome::Done || self.read(&look)?.is_some() {
                return Ok(());
            }
            std::thread::sleep(PAUSE);
        }
        Err(self.refusal(format_args!(
            "failed to create {}: the conditional PUT was rejected, but the object does not exist",
            op.key()
        )))
    }
}
