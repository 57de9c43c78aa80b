//! Keeps the [`Evidence`] of what a database has acknowledged outside of that database: in the data
//! directory, and in the main bucket if the database holds the journals.
//!
//! Only a member of the cluster adds evidence. A process that has not joined, or has been replaced, may be
//! using another copy of the database, and its requests there must not make the right one look incomplete.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};
use verdict_core::cluster::{BucketOp, BucketOutcome};
use verdict_core::io::{FileError, FileOp, FileOutcome, IoQueue};

use super::bucket_error::BucketError;
use super::postgres::{Evidence, PostgresBucket};
use super::store::Store;
use crate::storage::{EVIDENCE_FILES, FileSystem};

const FOLDER: &str = "acknowledged";
/// Evidence fits into one sector, so the file is overwritten in place.
const FILE_BYTES_MAX: u32 = 512;
const FILE_INTERVAL: Duration = Duration::from_millis(50);
const BUSY_BUCKET_INTERVAL: Duration = Duration::from_secs(2);
const IDLE_BUCKET_INTERVAL: Duration = Duration::from_secs(30);
/// The number of requests from which the shorter interval applies.
const BUSY_REQUESTS: i64 = 64;
const BUCKET_TIMEOUT: Duration = Duration::from_secs(10);

fn inherit(database: &PostgresBucket, place: &str, bytes: &[u8]) {
    match Evidence::decode(bytes) {
        Some(evidence) => database.inherit(evidence),
        None => tracing::error!(
            place,
            "cannot verify that the database has the earlier writes, because their record is unreadable"
        ),
    }
}

async fn list(main: &Store, folder: String, time: Duration) -> Result<Vec<String>, BucketError> {
    let BucketOutcome::Keys(keys) = main.perform(BucketOp::List { folder }, time).await? else {
        unreachable!("a LIST returns keys")
    };
    Ok(keys)
}

/// Reads what all brokers have stored in the main bucket.
pub(super) async fn load_from_bucket(
    main: &Store,
    journal: &Store,
    time: Duration,
) -> Result<(), BucketError> {
    let Some(database) = journal.database() else { return Ok(()) };
    for key in list(main, FOLDER.to_owned(), time).await? {
        // A broker that has just replaced its object is running, and checks the database itself.
        if let Some(bytes) =
            main.perform(BucketOp::Get { key: key.clone() }, time).await?.into_bytes()
        {
            inherit(database, &key, &bytes);
        }
    }
    Ok(())
}

/// Stores the evidence of one broker.
pub(super) struct EvidenceWriter<'a> {
    pub(super) main: &'a Store,
    pub(super) journal: Option<&'a Store>,
    pub(super) files: &'a Arc<dyn FileSystem>,
    pub(super) node_id: i32,
    /// Notified when another process wants to join, and will read the main bucket.
    pub(super) wanted: &'a Notify,
}

impl EvidenceWriter<'_> {
    /// Loads the files, and keeps the evidence up to date until `work` has ended.
    pub(super) async fn during(&self, work: impl Future<Output = ()>) {
        let stores = EVIDENCE_FILES.into_iter().zip([Some(self.main), self.journal]);
        let databases: Vec<_> =
            stores.filter_map(|(file, store)| Some((file, store?.database()?))).collect();
        for &(file, database) in &databases {
            database.report_losses();
            match self.files.perform(FileOp::Read {
                path: file.into(),
                position: 0,
                length: FILE_BYTES_MAX,
            }) {
                Ok(FileOutcome::Bytes(bytes)) => inherit(database, file, &bytes),
                Err(FileError::NotFound) => {}
                _ => inherit(database, file, &[]),
            }
        }
        let (running, end) = watch::channel(());
        let files =
            databases.iter().map(|&(file, database)| self.update_file(file, database, end.clone()));
        let mut updates = std::pin::pin!(async {
            tokio::join!(futures_util::future::join_all(files), self.update_bucket(end.clone()))
        });
        if databases.is_empty() {
            return work.await;
        }
        tokio::select! {
            biased;
            () = work => drop(running),
            _ = &mut updates => unreachable!("the updates end after the work"),
        }
        // An unavailable bucket must not delay the exit for long.
        let _ = timeout(BUSY_BUCKET_INTERVAL, updates).await;
    }

    async fn update_file(
        &self,
        file: &'static str,
        database: &PostgresBucket,
        mut end: watch::Receiver<()>,
    ) {
        let mut stored = None;
        let mut is_failing = false;
        let mut has_ended = false;
        while !has_ended {
            has_ended = timeout(FILE_INTERVAL, end.changed()).await.is_ok();
            let Some(evidence) = database.kept_evidence().filter(|it| Some(it) != stored.as_ref())
            else {
                continue;
            };
            let data = vec![Bytes::from(evidence.encode())];
            let op = FileOp::Write {
                path: file.into(),
                position: 0,
                data,
                sync: false,
                lane: IoQueue::Data,
            };
            let files = Arc::clone(self.files);
            let result = tokio::task::spawn_blocking(move || files.perform(op)).await;
            if let Ok(Err(error)) = result
                && !is_failing
            {
                tracing::warn!(file, %error, "cannot record what the database has acknowledged");
            }
            is_failing = !matches!(result, Ok(Ok(_)));
            stored = (!is_failing).then_some(evidence);
        }
    }

    async fn update_bucket(&self, mut end: watch::Receiver<()>) {
        let Some(database) = self.journal.and_then(Store::database) else { return };
        let mut keys = None;
        let mut stored_requests = 0;
        let mut due = Instant::now();
        let mut has_ended = false;
        while !has_ended {
            tokio::select! {
                biased;
                ended = timeout(BUSY_BUCKET_INTERVAL, end.changed()) => has_ended = ended.is_ok(),
                () = self.wanted.notified() => due = Instant::now(),
            }
            let Some(evidence) = database.kept_evidence() else { continue };
            let requests = evidence.latest().number - stored_requests;
            if requests == 0 || (requests < BUSY_REQUESTS && Instant::now() < due && !has_ended) {
                continue;
            }
            due = Instant::now() + IDLE_BUCKET_INTERVAL;
            match self.replace_objects(keys.take(), &evidence).await {
                Ok(key) => {
                    keys = Some(vec![key]);
                    stored_requests += requests;
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot record what the database has acknowledged");
                }
            }
        }
    }

    /// Returns the key of the new object. The old keys are listed unless they are known.
    async fn replace_objects(
        &self,
        old: Option<Vec<String>>,
        evidence: &Evidence,
    ) -> Result<String, BucketError> {
        let folder = format!("{FOLDER}/{}", self.node_id);
        let latest = evidence.latest();
        let key = format!("{folder}/{:x}-{}", latest.counter, latest.number);
        let mut old = match old {
            Some(keys) => keys,
            None => list(self.main, folder, BUCKET_TIMEOUT).await?,
        };
        old.retain(|other| *other != key);
        // Without the permission to delete, the objects would otherwise pile up.
        for key in old.split_off(old.len().min(1)) {
            self.main.perform(BucketOp::Delete { key }, BUCKET_TIMEOUT).await?;
        }
        let data = vec![Bytes::from(evidence.encode())];
        self.main.perform(BucketOp::Create { key: key.clone(), data }, BUCKET_TIMEOUT).await?;
        if let Some(key) = old.pop() {
            self.main.perform(BucketOp::Delete { key }, BUCKET_TIMEOUT).await?;
        }
        Ok(key)
    }
}
