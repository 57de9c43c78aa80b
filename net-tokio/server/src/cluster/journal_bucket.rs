//! Pairs a cluster's main bucket with its journal bucket.
//!
//! A process that used the main bucket alone would find all journals empty and discard acknowledged
//! records. Both buckets therefore keep the cluster's objects below [`DATA_PREFIX`], and have a
//! *marker* at the key of the first metadata object. The markers share a random id. No release
//! accepts a marker as metadata, and the conditional PUT of that key also decides the race against
//! a broker that creates a cluster without a journal bucket.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use verdict_core::cluster::migration::founding_key;
use verdict_core::cluster::{
    BucketOp, BucketOutcome, ConditionalPutProbe, ProbeResult, UnknownOutcome,
};
use verdict_transport::clock::Clock;
use verdict_transport::entropy::entropy;

use super::bucket_error::{BucketError, FailureKind};
use super::store::Store;

/// The prefix of all keys of a cluster that has a journal bucket.
pub(super) const DATA_PREFIX: &str = "data/";
const MAIN_HEADER: &str = "This is the main bucket of a Verdict cluster.\n";
const JOURNAL_HEADER: &str = "This is the journal bucket of a Verdict cluster.\n";
const MARKER_BYTES_MAX: u32 = 8_192;
/// The time for which a probe retries failed requests before it reports one.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

const USE_OWN_JOURNAL: &str = "set verdict.bucket.journal, or VERDICT_BUCKET_JOURNAL for a tool, to the \
     journal bucket of this cluster; if that bucket is lost, restore the cluster from a backup";
const USE_EMPTY_JOURNAL: &str = "give each cluster an empty journal bucket or prefix of its own";

/// The object at the key of the first metadata object.
#[derive(Debug, PartialEq, Eq)]
enum FirstObject {
    Absent,
    /// A marker, with the text that both markers of a pair share.
    MainMarker(String),
    JournalMarker(String),
    Other,
}

/// One of the two buckets.
#[derive(Clone, Copy)]
struct Bucket<'a> {
    store: &'a Store,
    timeout: Duration,
}

impl Bucket<'_> {
    async fn first_object(self) -> Result<FirstObject, BucketError> {
        let read = BucketOp::Read { key: founding_key(), position: 0, length: MARKER_BYTES_MAX };
        let Some(bytes) = self.store.perform(read, self.timeout).await?.into_bytes() else {
            return Ok(FirstObject::Absent);
        };
        let text = String::from_utf8_lossy(&bytes);
        Ok(match (text.strip_prefix(MAIN_HEADER), text.strip_prefix(JOURNAL_HEADER)) {
            (Some(pair), _) => FirstObject::MainMarker(pair.to_owned()),
            (_, Some(pair)) => FirstObject::JournalMarker(pair.to_owned()),
            _ => FirstObject::Other,
        })
    }

    async fn put(self, key: String, text: &str) -> Result<BucketOutcome, BucketError> {
        let data = vec![Bytes::copy_from_slice(text.as_bytes())];
        self.store.perform(BucketOp::Create { key, data }, self.timeout).await
    }

    /// Returns whether the bucket has objects of a cluster, with or without a journal bucket.
    async fn is_used(self) -> Result<bool, BucketError> {
        let mut keys = Vec::new();
        for folder in ["metadata", "lives", "data/metadata", "data/lives"] {
            let list = BucketOp::List { folder: folder.to_owned() };
            if let BucketOutcome::Keys(found) = self.store.perform(list, self.timeout).await? {
                keys.extend(found);
            }
        }
        Ok(keys.iter().any(|key| *key != founding_key()))
    }

    fn reject(self, message: impl Into<String>, remedy: &'static str) -> BucketError {
        BucketError::unusable(&self.store.name, message.into(), FailureKind::Permanent(remedy))
    }

    fn retry(self, message: impl Into<String>) -> BucketError {
        BucketError::unusable(&self.store.name, message.into(), FailureKind::Transient)
    }
}

/// Returns a field of a marker.
fn field<'t>(pair: &'t str, name: &str) -> &'t str {
    pair.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('=')).unwrap_or_default()
}

/// See [`BucketClient::verify_layout`](super::BucketClient::verify_layout).
pub(super) async fn verify(
    main: &Store,
    journal: Option<&Store>,
    is_writer: bool,
    timeout: Duration,
) -> Result<(), BucketError> {
    let main = Bucket { store: main, timeout };
    let journal = journal.map(|store| Bucket { store, timeout });
    let mut first = main.first_object().await?;
    if let (FirstObject::Absent, Some(journal), true) = (&first, journal, is_writer) {
        let paired = create_markers(main, journal).await;
        // Another broker may have paired the buckets in the meantime.
        first = main.first_object().await?;
        if first == FirstObject::Absent {
            paired?;
            return Err(main.retry("the PUT of the marker conflicted with another one"));
        }
    }
    match (first, journal) {
        (FirstObject::JournalMarker(pair), _) => Err(main.reject(
            format!("it is the journal bucket of the cluster in {}", field(&pair, "main")),
            "specify the main bucket",
        )),
        (FirstObject::MainMarker(pair), None) => Err(main.reject(
            format!("the cluster keeps its journals in {}", field(&pair, "journal")),
            USE_OWN_JOURNAL,
        )),
        (FirstObject::MainMarker(pair), Some(journal)) => {
            if journal.first_object().await? != FirstObject::JournalMarker(pair.clone()) {
                let message = format!(
                    "it does not contain the journals of the cluster in {}, which was created with \
                     the journal bucket {}",
                    main.store.name,
                    field(&pair, "journal")
                );
                return Err(journal.reject(message, USE_OWN_JOURNAL));
            }
            if is_writer { probe(journal).await } else { Ok(()) }
        }
        (FirstObject::Absent | FirstObject::Other, None) => Ok(()),
        (FirstObject::Absent | FirstObject::Other, Some(_)) => Err(main.reject(
            "it contains no cluster that was created with a journal bucket",
            "unset verdict.bucket.journal and VERDICT_BUCKET_JOURNAL; to add a journal bucket to a \
             cluster, restore a backup into two empty buckets",
        )),
    }
}

/// Writes the journal bucket's marker and then the main bucket's, which completes the pair.
async fn create_markers(main: Bucket<'_>, journal: Bucket<'_>) -> Result<(), BucketError> {
    let [main_name, journal_name] = [main, journal].map(|it| it.store.name.trim_end_matches('/'));
    if main_name == journal_name {
        return Err(journal.reject("it is also the main bucket", USE_EMPTY_JOURNAL));
    }
    if main.is_used().await? {
        let message = format!("it contains objects of a cluster, but not {}", founding_key());
        return Err(main.reject(message, "restore that object, or use an empty bucket"));
    }
    if journal.is_used().await? {
        return Err(journal.reject("it contains objects of another cluster", USE_EMPTY_JOURNAL));
    }
    if journal.first_object().await? == FirstObject::Absent {
        // The marker must not reach a bucket that would overwrite another broker's.
        probe(journal).await?;
        let id = entropy().map_err(|error| journal.retry(error.to_string()))?;
        let pair = format!("id={id:032x}\nmain={main_name}\njournal={journal_name}\n");
        journal.put(founding_key(), &format!("{JOURNAL_HEADER}{pair}")).await?;
    }
    match journal.first_object().await? {
        FirstObject::JournalMarker(pair) if field(&pair, "main") == main_name => {
            main.put(founding_key(), &format!("{MAIN_HEADER}{pair}")).await.map(drop)
        }
        FirstObject::Absent => {
            Err(journal.retry("the PUT of the marker conflicted with another one"))
        }
        _ => Err(journal.reject("it belongs to another cluster", USE_EMPTY_JOURNAL)),
    }
}

/// Tests that the journal bucket enforces conditional PUTs. Seals depend on this, and the node's own
/// probe reaches only the main bucket. The node deletes the objects that remain after a failure.
async fn probe(journal: Bucket<'_>) -> Result<(), BucketError> {
    let nonce = entropy().map_err(|error| journal.retry(error.to_string()))?;
    let mut probe = ConditionalPutProbe::new(nonce);
    let clock = Clock::start();
    let perform = |op| journal.store.perform_below(DATA_PREFIX, op, journal.timeout);
    let mut result = None;
    while result.is_none() {
        let due = probe.next_timeout().expect("all operations of the last step have completed");
        tokio::time::sleep_until(clock.instant(due)).await;
        let mut outcomes = join_all(probe.poll_ops(clock.now()).into_iter().map(perform)).await;
        let is_overdue = u128::from(clock.monotonic().as_ms()) > PROBE_TIMEOUT.as_millis();
        let gives_up = |error: &BucketError| is_overdue || error.is_permanent();
        if let Some(at) = outcomes.iter().position(|it| it.as_ref().is_err_and(gives_up)) {
            outcomes.swap_remove(at)?;
        }
        for outcome in outcomes {
            result = probe.on_result(clock.now(), &outcome.map_err(|_| UnknownOutcome));
        }
    }
    join_all(probe.keys().map(|key| perform(BucketOp::Delete { key }))).await;
    match result {
        Some(ProbeResult::Passed) => Ok(()),
        Some(ProbeResult::Failed) => Err(journal.reject(
            "a conditional PUT overwrote an existing object, so two brokers could both lead a \
             partition",
            "use a store with atomic conditional PUTs",
        )),
        _ => Err(journal.retry("the test of conditional PUTs took too long to be conclusive")),
    }
}
