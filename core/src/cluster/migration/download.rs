//! Reads the whole content of a bucket, as a broker would that takes over every partition. Nothing
//! is written.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use bytes::Bytes;

use crate::batch::{BatchHeader, StoredBatch, batches};
use crate::cluster::confirmed_read::perform_confirmed;
use crate::cluster::logs::assembly::AssembledLog;
use crate::cluster::logs::image::BucketLogImage;
use crate::cluster::logs::log_state::ProducerExpiry;
use crate::cluster::logs::takeover::Takeover;
use crate::cluster::metadata::brokers_and_leaders::ClusterMetadata;
use crate::cluster::metadata::scan::MetadataScan;
use crate::cluster::{BucketOp, BucketOutcome, Leadership, NodeId, keys};
use crate::damage::Damage;
use crate::metadata::import::KafkaMetadata;
use crate::metadata::records::MetadataRecord;
use crate::store::repeated_read::{UNSTABLE, are_headers_proven, read_until_confirmed};
use crate::types::{Offset, PartitionId, TopicPartition};

/// The reason why the logs of a bucket cannot be downloaded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BucketDownloadError {
    /// No cluster has been created in the bucket.
    #[error("no cluster metadata found")]
    NoCluster,
    /// Brokers are still in the cluster. Writes that they acknowledge later would be missing from
    /// the download.
    #[error(
        "brokers {0:?} have not left the cluster: stop them with SIGTERM; if a broker was killed, \
         start it and stop it again"
    )]
    Served(Vec<NodeId>),
    /// An object is corrupt, missing, or from a later release.
    #[error("failed to read {key}: {reason}")]
    Unreadable {
        /// The object key.
        key: String,
        /// The cause.
        reason: String,
    },
}

fn unreadable<E: ToString>(key: &str) -> impl Fn(E) -> BucketDownloadError {
    move |reason| BucketDownloadError::Unreadable { key: key.into(), reason: reason.to_string() }
}

fn confirmed<E: From<BucketDownloadError>>(
    perform: &mut impl FnMut(BucketOp) -> Result<BucketOutcome, E>,
    op: BucketOp,
) -> Result<BucketOutcome, E> {
    perform_confirmed(perform, op, |key| {
        unreadable(key)(alloc::format!("the object {UNSTABLE}")).into()
    })
}

fn damaged(damage: &Damage) -> BucketDownloadError {
    unreadable(&damage.file)(alloc::format!("the object {}", damage.problem))
}

/// A log in a bucket.
#[derive(Clone, Debug)]
pub struct DownloadableLog {
    /// The partition id.
    pub id: PartitionId,
    /// The topic name and partition index.
    pub topic: TopicPartition,
    /// The log start offset.
    pub log_start: Offset,
    /// The operation that reads each remote segment, with the segment's end offset.
    pub pieces: Vec<(BucketOp, Offset)>,
    /// The batches after the segments.
    pub tail: Vec<StoredBatch>,
    /// The producer snapshot at the end of the log; empty if there are no producers.
    pub producers: Bytes,
}

impl DownloadableLog {
    /// Reads the segment that ends at offset `end`, again if the bytes may be those of a bad download.
    ///
    /// # Errors
    /// Returns the errors of `read`, or that of `unstable` if no two downloads agree.
    #[doc(hidden)]
    pub fn read_segment<E>(
        end: Offset,
        read: impl FnMut() -> Result<Bytes, E>,
        unstable: impl FnOnce() -> E,
    ) -> Result<Bytes, E> {
        let is_proven = |bytes: &Bytes| {
            let headers = batches(bytes.clone()).map(|batch| Some(*batch.ok()?.header()));
            let headers: Vec<BatchHeader> = headers.collect::<Option<_>>().unwrap_or_default();
            let first = headers.first().map_or(0, |header| header.base_offset);
            headers.last().is_some_and(|last| last.last_offset() == end - 1)
                && are_headers_proven(&headers, first, &[])
        };
        read_until_confirmed(read, is_proven, unstable)
    }
}

/// The metadata and logs of a bucket.
#[derive(Clone, Debug)]
pub struct BucketDownload {
    /// The topics, configs and ACLs.
    pub metadata: KafkaMetadata,
    /// Every partition.
    pub logs: Vec<DownloadableLog>,
    /// The highest leader epoch of any partition.
    pub leader_epoch: i32,
    /// The key of the next metadata object. As long as it does not exist, no broker has joined
    /// since the read.
    pub next_key: String,
}

impl BucketDownload {
    /// Reads a bucket, calling `perform` for one operation at a time.
    ///
    /// # Errors
    /// Returns the errors of `perform`, and [`BucketDownloadError`].
    pub fn read<E: From<BucketDownloadError>>(
        perform: &mut impl FnMut(BucketOp) -> Result<BucketOutcome, E>,
    ) -> Result<Self, E> {
        let (state, mut metadata) = read_stopped(perform)?;
        metadata.inherit_retention();
        let all = state.partitions().iter();
        let takeover = Takeover::new(
            all.map(|(id, it)| (Leadership::new(*id, it.epoch), it.previous_spans.clone()))
                .collect(),
        );
        let logs = takeover.run(|op| confirmed(perform, op))?.logs;
        if let Some(damage) = logs.values().find_map(|log| log.damage.first()) {
            return Err(damaged(damage).into());
        }
        let logs = logs.into_iter().map(
            |(Leadership { partition: id, .. }, AssembledLog { image, .. })| {
                let name = state.topic(id.topic_id).expect("every partition belongs to a topic");
                let BucketLogImage { log_start, prefix, tail, .. } = image;
                let pieces = prefix.segments.iter().filter(|segment| segment.end > log_start);
                DownloadableLog {
                    id,
                    topic: TopicPartition::new(name.clone(), id.partition),
                    log_start,
                    pieces: pieces.map(|segment| (segment.read(id), segment.end)).collect(),
                    producers: prefix
                        .log_state
                        .after(id, log_start, prefix.end, &tail, ProducerExpiry::NEVER)
                        .producers,
                    tail,
                }
            },
        );
        let leader_epoch = state.partitions().values().map(|it| it.epoch).max().unwrap_or(0);
        Ok(Self {
            metadata,
            logs: logs.collect(),
            leader_epoch,
            next_key: keys::metadata(state.next()),
        })
    }
}

/// Reads the metadata of a cluster that all brokers have left.
pub(super) fn read_stopped<E: From<BucketDownloadError>>(
    perform: &mut impl FnMut(BucketOp) -> Result<BucketOutcome, E>,
) -> Result<(ClusterMetadata, KafkaMetadata), E> {
    let scan = MetadataScan::read(&mut |op| confirmed(perform, op))?;
    if let Some(damage) = scan.lost() {
        return Err(damaged(damage).into());
    }
    let mut state = scan.base;
    let mut metadata = KafkaMetadata::default();
    for object in scan.objects {
        let key = keys::metadata(state.next());
        object.apply_to(&mut state).map_err(unreadable(&key))?;
    }
    if state.next() == 0 {
        return Err(BucketDownloadError::NoCluster.into());
    }
    if !state.members().is_empty() {
        return Err(BucketDownloadError::Served(state.members().keys().copied().collect()).into());
    }
    let next = state.next_producer_id();
    let producer_ids = MetadataRecord::ProducerIds { broker_id: 0, broker_epoch: 0, next };
    let records = state.records().into_iter().map(|(_, record)| record);
    for record in records.chain((next > 0).then(|| producer_ids.encode())) {
        metadata.apply(&record).map_err(unreadable(keys::METADATA))?;
    }
    Ok((state, metadata))
}
