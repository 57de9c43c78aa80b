//! One bucket, whichever kind of store holds it.

use std::time::Duration;

use tokio::sync::mpsc;
use verdict_core::batch::join;
use verdict_core::cluster::{BucketOp, BucketOutcome, BucketQueue};

use super::address::BucketAddress;
use super::backends::OpenFailure;
use super::bucket_error::BucketError;
use super::listing::Backend;
use super::object_bucket::ObjectBucket;
#[cfg(not(madsim))]
use super::postgres::PostgresBucket;
use super::request::{Progress, ProgressFn, method};
use crate::config::MemoryBucket;

/// One bucket of an object store, a directory or a database.
pub(super) struct Store {
    /// The URL without a password, or the path.
    pub(super) name: String,
    kind: StoreKind,
}

enum StoreKind {
    Objects(ObjectBucket),
    #[cfg(not(madsim))]
    Postgres(PostgresBucket),
}

impl Store {
    pub(super) fn open(
        address: &BucketAddress,
        variable_prefix: Option<&str>,
    ) -> Result<Self, OpenFailure> {
        let name = address.to_string();
        #[cfg(not(madsim))]
        if let super::address::Location::Database(url) = &address.location {
            let kind = StoreKind::Postgres(PostgresBucket::open(url, &name, variable_prefix)?);
            return Ok(Self { name, kind });
        }
        let kind = StoreKind::Objects(ObjectBucket::open(address, variable_prefix)?);
        Ok(Self { name, kind })
    }

    pub(super) fn in_memory(bucket: &MemoryBucket) -> Self {
        let name = MemoryBucket::NAME.to_owned();
        let backend = Backend { store: bucket.objects(), pages: None };
        Self { kind: StoreKind::Objects(ObjectBucket::new(name.clone(), backend)), name }
    }

    #[cfg(not(madsim))]
    pub(super) const fn database(&self) -> Option<&PostgresBucket> {
        match &self.kind {
            StoreKind::Postgres(bucket) => Some(bucket),
            StoreKind::Objects(_) => None,
        }
    }

    /// Performs an operation, which may go without progress for `timeout`.
    pub(super) async fn perform(
        &self,
        op: BucketOp,
        timeout: Duration,
    ) -> Result<BucketOutcome, BucketError> {
        self.perform_below("", op, timeout).await
    }

    /// Like [`Self::perform`], for a key below `prefix`.
    pub(super) async fn perform_below(
        &self,
        prefix: &str,
        op: BucketOp,
        timeout: Duration,
    ) -> Result<BucketOutcome, BucketError> {
        let (sender, parts) = mpsc::unbounded_channel();
        let progress = move |part| drop(sender.send(part));
        self.collect(&op, timeout, self.request(prefix, &op, &progress), parts).await
    }

    /// Awaits a request and joins the parts of its response.
    pub(super) async fn collect(
        &self,
        op: &BucketOp,
        mut timeout: Duration,
        request: impl Future<Output = Result<BucketOutcome, BucketError>>,
        mut parts: mpsc::UnboundedReceiver<Progress>,
    ) -> Result<BucketOutcome, BucketError> {
        if matches!(op, BucketOp::Create { .. }) {
            timeout += Duration::from_millis(BucketQueue::transfer_timeout_ms(op.known_size()));
        }
        let mut request = std::pin::pin!(request);
        let mut received = Vec::new();
        let outcome = loop {
            tokio::select! {
                biased;
                Some(part) = parts.recv() => received.push(part),
                result = &mut request => break result?,
                () = tokio::time::sleep(timeout) => {
                    return Err(BucketError::timed_out(&self.name, method(op)));
                }
            }
        };
        let received = received.into_iter().chain(std::iter::from_fn(|| parts.try_recv().ok()));
        let data = received.filter_map(|part| match part {
            Progress::Data(_, bytes) => Some(bytes),
            Progress::Listed => None,
        });
        Ok(match outcome {
            BucketOutcome::Bytes(_) => BucketOutcome::Bytes(join(&data.collect::<Vec<_>>())),
            outcome => outcome,
        })
    }

    /// Sends a request for a key below `prefix`, without a timeout. A read passes all its data to
    /// `progress`, and returns empty bytes.
    pub(super) async fn request(
        &self,
        prefix: &str,
        op: &BucketOp,
        progress: ProgressFn<'_>,
    ) -> Result<BucketOutcome, BucketError> {
        match &self.kind {
            StoreKind::Objects(bucket) => bucket.request(prefix, op, progress).await,
            #[cfg(not(madsim))]
            StoreKind::Postgres(bucket) => bucket.request(prefix, op, progress).await,
        }
    }

    /// Returns the keys in a directory below `prefix` that follow `start`, sorted and without the prefix.
    pub(super) async fn list(
        &self,
        prefix: &str,
        folder: &str,
        start: Option<&str>,
        progress: ProgressFn<'_>,
    ) -> Result<Vec<String>, BucketError> {
        match &self.kind {
            StoreKind::Objects(bucket) => bucket.list(prefix, folder, start, progress).await,
            #[cfg(not(madsim))]
            StoreKind::Postgres(bucket) => bucket.list(prefix, folder, start, progress).await,
        }
    }
}
