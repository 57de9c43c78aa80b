//! From one broker to many, and back: a data directory into a bucket, and a bucket into a new directory.
//!
//! Neither way deletes or changes a record where it comes from, and either may be cut off and begun again.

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

/// How long the bucket may give no sign of life.
const PATIENCE: Duration = Duration::from_secs(60);
/// How often an operation is tried, and the first pause; it doubles.
const TRIES: u32 = 8;
const PAUSE: Duration = Duration::from_millis(100);

/// Why nothing has moved.
#[derive(Debug, thiserror::Error)]
pub enum MoveFailure {
    /// The bucket is not reached, or holds what it must not.
    #[error("{0}")]
    Bucket(String),
    /// The bucket could not be downloaded.
    #[error("nothing is taken out of the bucket: {0}")]
    Departure(#[from] DepartureError),
    /// The source directory could not be read.
    #[error(transparent)]
    Source(#[from] ExportFailure),
    /// A local file operation failed.
    #[error(transparent)]
    Files(#[from] ImportFailure),
}

/// A bucket that is waited for.
struct Patient {
    bucket: Bucket,
    runtime: Runtime,
}

#[expect(
    clippy::disallowed_methods,
    reason = "a move runs before any server does, and has its thread to itself"
)]
impl Patient {
    fn open(name: &str) -> Result<Self, MoveFailure> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| MoveFailure::Bucket(error.to_string()))?;
        Ok(Self { bucket: Bucket::open(name, PATIENCE).map_err(MoveFailure::Bucket)?, runtime })
    }

    fn refusal(&self, why: impl std::fmt::Display) -> MoveFailure {
        MoveFailure::Bucket(format!("the bucket {} {why}", self.bucket.name()))
    }

    fn perform(&self, op: &BucketOp) -> Result<BucketOutcome, MoveFailure> {
        let mut failures = 0;
        loop {
            match self.runtime.block_on(self.bucket.perform(op.clone())) {
                Ok(outcome) => return Ok(outcome),
                Err(trouble) if trouble.is_lasting(op.name()) || failures + 1 == TRIES => {
                    return Err(self.refusal(format_args!("cannot be used: {trouble}")));
                }
                Err(_) => std::thread::sleep(PAUSE * (1 << failures)),
            }
            failures += 1;
        }
    }

    fn read(&self, op: &BucketOp) -> Result<Option<Bytes>, MoveFailure> {
        self.perform(op).map(BucketOutcome::into_bytes)
    }

    /// Returns when there is an object of that name, whosever it is.
    fn create(&self, op: &BucketOp) -> Result<(), MoveFailure> {
        let look = BucketOp::look_for(op.key().to_owned());
        for _ in 0..TRIES {
            if self.perform(op)? == BucketOutcome::Done || self.read(&look)?.is_some() {
                return Ok(());
            }
            std::thread::sleep(PAUSE);
        }
        Err(self.refusal(format_args!("neither creates {} nor has it", op.key())))
    }
}
