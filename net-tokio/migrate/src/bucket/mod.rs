//! Migrates between a standalone broker and a cluster: uploads a data directory to a bucket, or
//! downloads a bucket into a new data directory.
//!
//! Neither direction deletes or changes records at the source, and both can be interrupted and
//! restarted.

mod download;
mod retire;
mod upload;

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::runtime::Runtime;
use verdict_core::cluster::migration::BucketDownloadError;
use verdict_core::cluster::{BucketOp, BucketOutcome};
use verdict_server::cluster::{BucketClient, BucketError, OpenBucketError};

pub use self::download::download;
#[doc(hidden)]
pub use self::retire::set_retired;
pub use self::upload::upload;
use crate::export::ExportFailure;
use crate::import::ImportFailure;

/// The timeout for a bucket request that makes no progress.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// The attempts per operation until the bucket has responded once, so that a wrong URL fails soon.
const FIRST_ATTEMPTS_MAX: u32 = 8;
/// The attempts from then on. They outlast an outage of ten minutes.
const ATTEMPTS_MAX: u32 = 100;
const BACKOFF_DOUBLINGS_MAX: u32 = 6;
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

/// The purpose for which a bucket is opened.
#[derive(Clone, Copy)]
pub(crate) enum BucketRole<'a> {
    /// The bucket holds backups.
    Backups,
    /// The bucket holds a cluster.
    Cluster,
    /// A cluster is created in the bucket, with this value of `verdict.bucket.journal`.
    NewCluster(Option<&'a str>),
}

/// A blocking bucket client that retries failed operations.
pub(crate) struct RetryingBucket {
    bucket: BucketClient,
    runtime: Runtime,
    attempts_max: Cell<u32>,
}

impl RetryingBucket {
    pub(crate) fn open(name: &str, role: BucketRole<'_>) -> Result<Self, MigrationError> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| MigrationError::Bucket(error.to_string()))?;
        let invalid = |error: OpenBucketError| MigrationError::Bucket(error.to_string());
        let attempts_max = Cell::new(FIRST_ATTEMPTS_MAX);
        let (journal, is_writer) = match role {
            BucketRole::Backups => {
                return Ok(Self {
                    bucket: BucketClient::open(name).map_err(invalid)?,
                    runtime,
                    attempts_max,
                });
            }
            BucketRole::Cluster => (None, false),
            BucketRole::NewCluster(journal) => (journal, true),
        };
        let bucket = BucketClient::open_cluster(name, journal).map_err(invalid)?;
        runtime.block_on(with_retries(FIRST_ATTEMPTS_MAX, || {
            bucket.verify_layout(is_writer, REQUEST_TIMEOUT)
        }))?;
        Ok(Self { bucket, runtime, attempts_max })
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
        let attempt = || self.bucket.perform(op.clone(), REQUEST_TIMEOUT);
        let outcome = with_retries(self.attempts_max.get(), attempt).await?;
        // A directory has no outages, and a full disk should be reported soon.
        if local_path(self.bucket.name()).is_none() {
            self.attempts_max.set(ATTEMPTS_MAX);
        }
        Ok(outcome)
    }

    fn read(&self, op: &BucketOp) -> Result<Option<Bytes>, MigrationError> {
        self.perform(op).map(BucketOutcome::into_bytes)
    }

    /// Sends a conditional PUT. Returns whether the key then has these contents.
    fn put_if_absent(&self, op: &BucketOp) -> Result<bool, MigrationError> {
        let perform = &mut |op| self.perform(&op).map_err(|error| error.to_string());
        verdict_core::cluster::create_object(perform, op).map_err(MigrationError::Bucket)
    }

    /// Sends a conditional PUT, and fails if the key has other contents.
    fn create(&self, op: &BucketOp) -> Result<(), MigrationError> {
        if self.put_if_absent(op)? {
            return Ok(());
        }
        Err(self.error(format_args!(
            "already has a different {}; upload to an unused bucket",
            op.key()
        )))
    }
}

async fn with_retries<T, F: Future<Output = Result<T, BucketError>>>(
    attempts_max: u32,
    attempt: impl Fn() -> F,
) -> Result<T, MigrationError> {
    let mut failures = 0;
    loop {
        match attempt().await {
            Ok(value) => return Ok(value),
            Err(error) if error.is_permanent() || failures + 1 == attempts_max => {
                return Err(MigrationError::Bucket(format!("bucket {}: {error}", error.bucket())));
            }
            Err(error) => {
                if failures == FIRST_ATTEMPTS_MAX {
                    tracing::warn!(bucket = error.bucket(), %error, "the bucket is unavailable; retrying");
                }
                tokio::time::sleep(INITIAL_BACKOFF * (1 << failures.min(BACKOFF_DOUBLINGS_MAX)))
                    .await;
            }
        }
        failures += 1;
    }
}

/// Returns the directory that a bucket's address names, if it is local.
pub(crate) fn local_path(address: &str) -> Option<std::path::PathBuf> {
    verdict_server::cluster::BucketAddress::parse(address).ok()?.directory().map(Into::into)
}
