//! All that a bucket holds, read as a member would that is to lead everything. Nothing is written.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use bytes::Bytes;

use crate::batch::StoredBatch;
use crate::cluster::chain::object;
use crate::cluster::logs::image::Image;
use crate::cluster::logs::takeover::Takeover;
use crate::cluster::metadata::state::{News, State};
use crate::cluster::metadata::{entry, volume};
use crate::cluster::{BucketOp, BucketOutcome, NodeId, keys};
use crate::meta::import::KafkaMetadata;
use crate::meta::records::MetaRecord;
use crate::time::Timestamp;
use crate::types::{Offset, PartitionId, TopicPartition};

/// Why a bucket's logs cannot be taken out.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DepartureError {
    /// Nobody has served it.
    #[error("it holds no cluster")]
    NoCluster,
    /// What they acknowledge from now on would be missing.
    #[error(
        "the members {0:?} have not left it: stop them with SIGTERM. One that was killed leaves when it \
         is started and stopped once more"
    )]
    Served(Vec<NodeId>),
    /// Something is damaged, missing, or of a later release.
    #[error("{key} cannot be used: {reason}")]
    Unreadable {
        /// The object.
        key: String,
        /// Why not.
        reason: String,
    },
}

fn unreadable<E: ToString>(key: &str) -> impl Fn(E) -> DepartureError {
    move |reason| DepartureError::Unreadable { key: key.into(), reason: reason.to_string() }
}

/// A log in a bucket.
#[derive(Clone, Debug)]
pub struct DepartingLog {
    /// Its identity.
    pub id: PartitionId,
    /// Its name.
    pub topic: TopicPartition,
    /// The offset of its first record.
    pub log_start: Offset,
    /// What reads each of its objects, and the offset behind that one's batches.
    pub pieces: Vec<(BucketOp, Offset)>,
    /// The batches that follow them.
    pub tail: Vec<StoredBatch>,
    /// Its producers at its end, as a snapshot; empty when there are none.
    pub producers: Bytes,
}

/// What a bucket holds.
#[derive(Clone, Debug)]
pub struct Departure {
    /// Topics, settings, rights.
    pub metadata: KafkaMetadata,
    /// Every partition.
    pub logs: Vec<DepartingLog>,
    /// The highest epoch that any was led at.
    pub leader_epoch: i32,
    /// As long as there is no object of this name nobody has joined since.
    pub next_key: String,
}

impl Departure {
    /// Reads a bucket by operations that are performed one after the other.
    ///
    /// # Errors
    /// Those of `perform`, and [`DepartureError`].
    pub fn read<E: From<DepartureError>>(
        perform: &mut impl FnMut(BucketOp) -> Result<BucketOutcome, E>,
    ) -> Result<Self, E> {
        let (state, metadata) = read_metadata(perform)?;
        if state.next() == 0 {
            return Err(DepartureError::NoCluster.into());
        }
        if !state.members().is_empty() {
            return Err(DepartureError::Served(state.members().keys().copied().collect()).into());
        }
        let all = state.partitions().iter();
        let mut takeover =
            Takeover::new(all.map(|(id, it)| ((*id, it.epoch), it.before.clone())).collect());
        // Time stands still, so nothing is tried again: no newer checkpoint is to come.
        let now = Timestamp::default();
        while let Some((part, op)) = takeover.op(now) {
            let key = String::from(op.key());
            takeover.answered(now, part, perform(op)?).map_err(unreadable(&key))?;
            if takeover.next_timeout() > Some(now) {
                return Err(unreadable(&key)("it is missing").into());
            }
        }
        let logs = takeover.take().into_iter().map(|((id, _), image)| {
            let name = state.topic(id.topic_id).expect("each partition is of a topic");
            let Image { log_start, front, tail, .. } = image;
            let pieces = front.pieces.iter().filter(|piece| piece.end > log_start);
            DepartingLog {
                id,
                topic: TopicPartition::new(name.clone(), id.partition),
                log_start,
                pieces: pieces.map(|piece| (piece.read(id), piece.end)).collect(),
                producers: front
                    .known
                    .after(id, (log_start, front.end), &tail, (0, i64::MAX))
                    .producers,
                tail,
            }
        });
        let leader_epoch = state.partitions().values().map(|it| it.epoch).max().unwrap_or(0);
        Ok(Self {
            metadata,
            logs: logs.collect(),
            leader_epoch,
            next_key: keys::metadata(state.next()),
        })
    }
}

fn read_metadata<E: From<DepartureError>>(
    perform: &mut impl FnMut(BucketOp) -> Result<BucketOutcome, E>,
) -> Result<(State, KafkaMetadata), E> {
    let (mut state, mut metadata) = (State::default(), KafkaMetadata::default());
    let mut get = |key| perform(BucketOp::Get { key }).map(BucketOutcome::into_bytes);
    loop {
        let (next, key) = (state.next(), keys::metadata(state.next()));
        let is_first = next.is_multiple_of(volume::OBJECTS);
        let found = if is_first { get(keys::volume(next / volume::OBJECTS))? } else { None };
        let mut objects = found.and_then(|bytes| volume::decode(&bytes).ok()).unwrap_or_default();
        if objects.is_empty() {
            let Some(bytes) = get(key.clone())? else { return Ok((state, metadata)) };
            let (stamp, content) = object::unpack(&bytes).map_err(unreadable(&key))?;
            objects.push((stamp.writer, content));
        }
        for (writer, content) in objects {
            let entries = entry::decode(&content).map_err(unreadable(&key))?;
            let news = state.apply(writer, entries).map_err(unreadable(&key))?;
            for record in news.into_iter().flat_map(records_of) {
                metadata.apply(&record).map_err(unreadable(&key))?;
            }
        }
    }
}

/// What a broker that is alone has to know of news.
fn records_of(news: News) -> Vec<Bytes> {
    match news {
        News::Records { records, .. } => records,
        News::ProducerIds { first, count } => {
            let next = first.saturating_add(count);
            alloc::vec![MetaRecord::ProducerIds { broker_id: 0, broker_epoch: 0, next }.encode()]
        }
        News::Led(..) | News::Assigned(..) => Vec::new(),
    }
}
