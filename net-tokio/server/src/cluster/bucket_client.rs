//! The client for the bucket that all brokers of a cluster share, and for its journal bucket if it
//! has one. A bucket is a local directory, a PostgreSQL database, or an object store for which
//! `object_store` supports conditional PUTs.

use crate::cluster::bucket_error::FailureKind;
use std::time::Duration;

use tokio::sync::{Mutex, Notify, mpsc};
use verdict_core::cluster::migration::founding_key;
use verdict_core::cluster::{BucketOp, BucketOutcome, PROBES, RETIRED_KEY};

use super::address::{BucketAddress, InvalidAddress};
use super::backends::OpenFailure;
use super::bucket_error::BucketError;
use super::journal_bucket::{self, DATA_PREFIX};
use super::request::{Progress, ProgressFn};
use super::store::Store;
use crate::config::MemoryBucket;

/// The environment variable that names the journal bucket. The same name followed by `_` is the
/// prefix of the variables that apply only to that bucket.
const JOURNAL_VARIABLE: &str = "VERDICT_BUCKET_JOURNAL";
/// The node's own timeout usually ends the request earlier.
const EVIDENCE_TIMEOUT: Duration = Duration::from_secs(60);

/// A client for one bucket, or for the two buckets of a cluster.
pub struct BucketClient {
    pub(super) main: Store,
    pub(super) journal: Option<Store>,
    pub(super) evidence_wanted: Notify,
    /// Loading evidence fails the requests in flight, so two comparisons could fail each other forever.
    comparison: Mutex<()>,
}

/// The failure to create a [`BucketClient`].
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct OpenBucketError(Box<OpenCause>);

#[derive(Debug, thiserror::Error)]
enum OpenCause {
    #[error("the address of the {0} is invalid: {1}")]
    Address(&'static str, InvalidAddress),
    #[error("cannot use bucket {0}: {1}")]
    Store(BucketAddress, OpenFailure),
}

/// Opens the main bucket, or the journal bucket with the prefix of its variables.
fn open(text: &str, variable_prefix: Option<&str>) -> Result<Store, OpenBucketError> {
    let role = if variable_prefix.is_some() { "journal bucket" } else { "bucket" };
    let failed = |cause| OpenBucketError(Box::new(cause));
    let address =
        BucketAddress::parse(text).map_err(|cause| failed(OpenCause::Address(role, cause)))?;
    Store::open(&address, variable_prefix).map_err(|cause| failed(OpenCause::Store(address, cause)))
}

impl BucketClient {
    fn new(main: Store, journal: Option<Store>) -> Self {
        Self { main, journal, evidence_wanted: Notify::new(), comparison: Mutex::new(()) }
    }

    /// Creates a client for a bucket URL or a directory path. Credentials and other options come
    /// from the provider's standard environment variables. Sends no request.
    ///
    /// # Errors
    /// Fails if the URL or the environment is invalid, or the directory cannot be created.
    pub fn open(name: &str) -> Result<Self, OpenBucketError> {
        Ok(Self::new(open(name, None)?, None))
    }

    /// Creates a client for the bucket of a cluster. If `journal` is `None`, the environment may
    /// name a journal bucket. [`Self::verify_layout`] must succeed before any other request.
    ///
    /// # Errors
    /// Fails as [`Self::open`] does.
    pub fn open_cluster(name: &str, journal: Option<&str>) -> Result<Self, OpenBucketError> {
        let variable = std::env::var_os(JOURNAL_VARIABLE).map(|it| it.display().to_string());
        let journal = journal.or(variable.as_deref()).filter(|name| !name.is_empty());
        let journal = journal.map(|name| open(name, Some(&format!("{JOURNAL_VARIABLE}_"))));
        Ok(Self::new(open(name, None)?, journal.transpose()?))
    }

    pub(super) fn in_memory(bucket: &MemoryBucket) -> Self {
        Self::new(Store::in_memory(bucket), None)
    }

    /// Returns the bucket's name for use in messages.
    pub fn name(&self) -> &str {
        &self.main.name
    }

    /// Verifies that this client has the journal bucket that the cluster was created with, or
    /// none if the cluster has none. If `is_writer` is set, two unused buckets are paired.
    ///
    /// # Errors
    /// Fails if the buckets do not belong together or a request fails. The call can be repeated.
    pub async fn verify_layout(
        &self,
        is_writer: bool,
        timeout: Duration,
    ) -> Result<(), BucketError> {
        self.load_evidence(timeout).await?;
        self.verify_contents(is_writer, timeout).await
    }

    /// Verifies the layout and the permissions of a broker that is starting.
    pub(super) async fn verify_for_broker(
        &self,
        node_id: i32,
        timeout: Duration,
    ) -> Result<(), BucketError> {
        self.load_evidence(timeout).await?;
        let (permissions, layout) = tokio::join!(
            self.check_permissions(node_id, timeout),
            self.verify_contents(true, timeout)
        );
        permissions.and(layout)
    }

    async fn verify_contents(&self, is_writer: bool, timeout: Duration) -> Result<(), BucketError> {
        journal_bucket::verify(&self.main, self.journal.as_ref(), is_writer, timeout).await?;
        if is_writer
            && self
                .perform(BucketOp::look_for(RETIRED_KEY.to_owned()), timeout)
                .await?
                .into_bytes()
                .is_some()
        {
            let remedy = FailureKind::Permanent(
                "configure the new location, or run `verdict retire --undo`",
            );
            return Err(BucketError::unusable(
                &self.main.name,
                "it was retired, because its data has moved".to_owned(),
                remedy,
            ));
        }
        Ok(())
    }

    async fn load_evidence(&self, timeout: Duration) -> Result<(), BucketError> {
        #[cfg(not(madsim))]
        if let Some(journal) = &self.journal {
            super::stored_evidence::load_from_bucket(&self.main, journal, timeout).await?;
        }
        Ok(())
    }

    /// Makes the requests so far part of the stored evidence. Call this only while the node is a member.
    pub(super) fn keep_evidence(&self) {
        #[cfg(not(madsim))]
        for database in [&self.main].into_iter().chain(&self.journal).filter_map(Store::database) {
            database.keep_evidence();
        }
    }

    /// Sends the kinds of request that a broker may otherwise first need after it has started. A
    /// broker can serve without the permission to delete, so that failure is only logged.
    async fn check_permissions(&self, node_id: i32, timeout: Duration) -> Result<(), BucketError> {
        let prefix = format!("{}{PROBES}", self.main_prefix());
        for store in [&self.main].into_iter().chain(&self.journal) {
            let list = BucketOp::List { folder: prefix.clone() };
            let delete = BucketOp::Delete { key: format!("{prefix}/permissions-{node_id}") };
            let (listed, deleted) =
                tokio::join!(store.perform(list, timeout), store.perform(delete, timeout));
            listed?;
            if let Some(error) = deleted.err().filter(BucketError::is_permanent) {
                let bucket = error.bucket();
                tracing::error!(bucket, %error, "cannot delete objects; the bucket will keep growing");
            }
        }
        Ok(())
    }

    const fn main_prefix(&self) -> &'static str {
        if self.journal.is_some() { DATA_PREFIX } else { "" }
    }

    /// Returns the store that a request for a single object goes to.
    pub(super) fn store_of(&self, op: &BucketOp) -> &Store {
        self.journal.as_ref().filter(|_| op.is_for_journal_bucket()).unwrap_or(&self.main)
    }

    /// Performs an operation, which may go without progress for `timeout`. If the future is
    /// dropped, the outcome is unknown.
    pub async fn perform(
        &self,
        op: BucketOp,
        timeout: Duration,
    ) -> Result<BucketOutcome, BucketError> {
        let (sender, parts) = mpsc::unbounded_channel();
        let progress = move |part| drop(sender.send(part));
        self.store_of(&op).collect(&op, timeout, self.request(&op, &progress), parts).await
    }

    /// Like [`Self::request`], for an operation of a node. Its LIST of a journal skips the objects
    /// that were deleted after a checkpoint, which are millions a day.
    pub(super) async fn request_for_node(
        &self,
        op: &BucketOp,
        progress: ProgressFn<'_>,
    ) -> Result<BucketOutcome, BucketError> {
        // The node is about to join after a wait, during which other brokers may have used another database.
        if let Some(journal) = self.journal.as_ref().filter(|_| op.key() == RETIRED_KEY) {
            let _guard = self.comparison.lock().await;
            self.load_evidence(EVIDENCE_TIMEOUT).await?;
            journal.perform(BucketOp::look_for(founding_key()), EVIDENCE_TIMEOUT).await?;
        }
        let Some([checkpoints, journal]) = op.journal_list_prefixes() else {
            return self.request(op, progress).await;
        };
        let prefix = self.main_prefix();
        let mut keys = self.main.list(prefix, &checkpoints, None, progress).await?;
        progress(Progress::Listed);
        let start = BucketOp::journal_list_start(&keys);
        let store = self.journal.as_ref().unwrap_or(&self.main);
        keys.extend(store.list(prefix, &journal, start.as_deref(), progress).await?);
        Ok(BucketOutcome::Keys(keys))
    }

    /// Sends a request without a timeout. A read passes its data to `progress`.
    async fn request(
        &self,
        op: &BucketOp,
        progress: ProgressFn<'_>,
    ) -> Result<BucketOutcome, BucketError> {
        // Both buckets have probe objects, which the node lists and deletes.
        let is_probe = op.key().starts_with(PROBES);
        if let (BucketOp::Delete { .. }, Some(journal), true) = (op, &self.journal, is_probe) {
            journal.request(DATA_PREFIX, op, progress).await?;
        }
        let (BucketOp::List { folder }, Some(journal)) = (op, &self.journal) else {
            return self.store_of(op).request(self.main_prefix(), op, progress).await;
        };
        let mut keys = Vec::new();
        // The journal comes first. A journal object is deleted only after a checkpoint covers it,
        // so the second LIST usually shows that checkpoint, and the node need not list again.
        if folder.is_empty() || folder.starts_with("lives") || is_probe {
            keys = journal.list(DATA_PREFIX, folder, None, progress).await?;
            keys.retain(|key| is_probe || BucketOp::is_journal_key(key));
            progress(Progress::Listed);
        }
        keys.extend(self.main.list(DATA_PREFIX, folder, None, progress).await?);
        keys.sort_unstable();
        Ok(BucketOutcome::Keys(keys))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(10);

    fn create(key: &str, data: &'static [u8]) -> BucketOp {
        BucketOp::Create { key: key.to_owned(), data: vec![Bytes::from_static(data)] }
    }

    #[tokio::test]
    async fn directory_bucket_supports_conditional_put_get_list_and_delete() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let name = dir.path().join("new/bucket").display().to_string();
        let bucket = BucketClient::open(&name).expect("open the directory as a bucket");
        let get = |key: &str| BucketOp::Get { key: key.to_owned() };
        let list = |dir: &str| BucketOp::List { folder: dir.to_owned() };
        let keys =
            |all: &[&str]| BucketOutcome::Keys(all.iter().map(|key| (*key).to_owned()).collect());
        for (op, outcome) in [
            (list("lives/a"), keys(&[])),
            (get("lives/a/2"), BucketOutcome::Absent),
            (create("lives/a/2", b"two"), BucketOutcome::Done),
            (create("lives/a/2", b"other"), BucketOutcome::Exists),
            (create("lives/a/1", b""), BucketOutcome::Done),
            (create("lives/ab/1", b"x"), BucketOutcome::Done),
            (get("lives/a/2"), BucketOutcome::Bytes(Bytes::from_static(b"two"))),
            (get("lives/a/1"), BucketOutcome::Bytes(Bytes::new())),
            (list("lives/a"), keys(&["lives/a/1", "lives/a/2"])),
            (BucketOp::Delete { key: "lives/a/1".to_owned() }, BucketOutcome::Done),
            (BucketOp::Delete { key: "lives/a/1".to_owned() }, BucketOutcome::Done),
            (list("lives/a"), keys(&["lives/a/2"])),
        ] {
            let done = bucket.perform(op.clone(), TIMEOUT).await;
            assert_eq!(done.ok().as_ref(), Some(&outcome), "{op:?}");
        }
    }

    #[tokio::test]
    async fn read_past_the_end_of_an_object_is_short() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let name = dir.path().display().to_string();
        let bucket = BucketClient::open(&name).expect("open the bucket");
        for (key, data) in [("empty", &b""[..]), ("short", b"abc")] {
            bucket.perform(create(key, data), TIMEOUT).await.expect("create the object");
        }
        for (key, position, rest) in
            [("empty", 0, ""), ("short", 1, "bc"), ("short", 3, ""), ("short", 9, "")]
        {
            let read = BucketOp::Read { key: key.to_owned(), position, length: 8 };
            assert_eq!(
                bucket.perform(read, TIMEOUT).await.ok(),
                Some(BucketOutcome::Bytes(rest.into()))
            );
        }
    }

    #[tokio::test]
    async fn probe_object_in_the_journal_bucket_is_listed_until_it_is_deleted() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let [main, journal] =
            ["main", "journal"].map(|it| dir.path().join(it).display().to_string());
        let bucket = BucketClient::open_cluster(&main, Some(&journal)).expect("open the buckets");
        let journal = BucketClient::open(&journal).expect("open the journal bucket");
        journal.perform(create("data/probes/1", b""), TIMEOUT).await.expect("create the object");
        let key = "probes/1".to_owned();
        for expected in [vec![key.clone()], Vec::new()] {
            let listed = bucket.perform(BucketOp::List { folder: PROBES.into() }, TIMEOUT).await;
            assert_eq!(listed.ok(), Some(BucketOutcome::Keys(expected)));
            bucket
                .perform(BucketOp::Delete { key: key.clone() }, TIMEOUT)
                .await
                .expect("delete it");
        }
    }

    #[test]
    fn invalid_bucket_url_is_rejected() {
        for name in ["http://x/y", "s3://", "ftp://x"] {
            let open_error = BucketClient::open(name).err().expect("rejected").to_string();
            assert!(open_error.starts_with("the address of the bucket is invalid"), "{open_error}");
        }
    }
}
