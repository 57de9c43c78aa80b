//! Migrates between a standalone broker and a cluster: uploads a data directory to a bucket, or
//! downloads a bucket into a new data directory.
//!
//! Neither direction deletes or changes records at the source, and both can be interrupted and
//! restarted.

mod download;

mod upload;

use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::runtime::Runtime;
use verdict_core::cluster::migration::BucketDownloadError;
use verdict_core::cluster::{BucketOp, BucketOutcome};
use verdict_server::cluster::BucketClient;

pub use self::download::download;
pub use self::upload::upload;
use crate::export::ExportFailure;
use crate::import::ImportFailure;

/// The timeout for a bucket request that makes no progress.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum number of attempts per operation. The backoff starts at [`INITIAL_BACKOFF`] and doubles after
/// each attempt.
const MAX_ATTEMPTS: u32 = 8;
const INITIAL_BACKOFF: Duration = Duration::from_millis(100);
/// The maximum number of concurrent requests.
const IN_FLIGHT_MAX: usize = 32;

/// An error from uploading to or downloading from a bucket.
#[derive(Debug, thiserror::Error)]
pub enum MigrationError {
    /// The bucket is unreachable, or its contents do not allow the migration.
    #[error("{0}")]
    Bucket(String),
    /// The bucket could not be downloaded.
    #[error("failed to import from the bucket: {0}")]
    Departure(#[from] BucketDownloadError),
    /// The source directory could not be read.
    #[error(transparent)]
    Source(#[from] ExportFailure),
    /// A local file operation failed.
    #[error(transparent)]
    Files(#[from] ImportFailure),
}

/// A blocking bucket client that retries failed operations.
pub(crate) struct RetryingBucket {
    bucket: BucketClient,
    runtime: Runtime,
}

#[expect(
    clippy::disallowed_methods,
    reason = "a migration runs before the server starts, so it may block its thread"
)]
impl RetryingBucket {
    pub(crate) fn open(name: &str) -> Result<Self, MigrationError> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| MigrationError::Bucket(error.to_string()))?;
        Ok(Self {
            bucket: BucketClient::open(name, REQUEST_TIMEOUT)
                .map_err(|error| MigrationError::Bucket(error.to_string()))?,
            runtime,
        })
    }

    fn error(&self, reason: impl std::fmt::Display) -> MigrationError {
        MigrationError::Bucket(format!("bucket {}: {reason}", self.bucket.name()))
    }

    pub(crate) fn perform(&self, op: &BucketOp) -> Result<BucketOutcome, MigrationError> {
        self.runtime.block_on(self.perform_with_retries(op.clone()))
    }

    /// Performs operations concurrently and returns their outcomes in order.
    pub(crate) fn perform_all(
        &self,
        ops: Vec<BucketOp>,
    ) -> Result<Vec<BucketOutcome>, MigrationError> {
        let requests = stream::iter(ops).map(|op| self.perform_with_retries(op));
        self.runtime.block_on(requests.buffered(IN_FLIGHT_MAX).try_collect())
    }

    async fn perform_with_retries(&self, op: BucketOp) -> Result<BucketOutcome, MigrationError> {
        let mut failures = 0;
        loop {
            match self.bucket.perform(op.clone()).await {
                Ok(outcome) => return Ok(outcome),
                Err(trouble) if trouble.is_permanent(op.name()) || failures + 1 == MAX_ATTEMPTS => {
                    return Err(self.error(format_args!("request failed: {trouble}")));
                }
                Err(_) => tokio::time::sleep(INITIAL_BACKOFF * (1 << failures)).await,
            }
            failures += 1;
        }
    }

    fn read(&self, op: &BucketOp) -> Result<Option<Bytes>, MigrationError> {
        self.perform(op).map(BucketOutcome::into_bytes)
    }

    /// Sends a conditional PUT and returns once the key exists, regardless of which writer created
    /// it.
    fn put_if_absent(&self, op: &BucketOp) -> Result<(), MigrationError> {
        let probe = BucketOp::look_for(op.key().to_owned());
        for _ in 0..MAX_ATTEMPTS {
            if self.perform(op)? == BucketOutcome::Done || self.read(&probe)?.is_some() {
                return Ok(());
            }
            std::thread::sleep(INITIAL_BACKOFF);
        }
        Err(self.error(format_args!(
            "failed to create {}: the conditional PUT was rejected, but the object does not exist",
            op.key()
        )))
    }
}
