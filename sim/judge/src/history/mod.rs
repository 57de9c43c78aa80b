//! The history: a list of the events that clients observed. It is the input of the oracles.
//!
//! Neither this module nor [`crate::oracles`] depends on the simulated world. Any test harness (the
//! simulator, the server on madsim, a torture run over sockets, also against Apache Kafka) can
//! write a history and have it checked. A history must follow these rules:
//!
//! * Every record carries a unique **application id** in the first eight bytes (big endian) of its
//!   value or, for a tombstone, of its first header. On a compacted topic the id also determines
//!   the key ([`key_of`]) and whether the record is a tombstone ([`is_tombstone`]). The ids that
//!   one client sends to one partition increase in send order.
//! * Every transaction has a unique number, regardless of its transactional id.
//! * An operation starts with an event such as [`Event::Sent`] and ends with an [`OpOutcome`]. `Ok`
//!   and `Failed` are definite. `Maybe` is the outcome after a lost response, and of an operation
//!   that never ended. `Failed` may be recorded only if the broker rejected the operation *and* no
//!   earlier attempt can have been applied.
//! * `at_us` is the observer's time. The whole history uses one clock, and events are ordered by
//!   it. A [`ObservedFetch`] also records when its request was sent.
//! * At the end, when no client is active and no transaction is open, a consumer reads every
//!   partition from start to end at both isolation levels. These fetches are marked as final.

mod batches;
mod deletions;
mod exemption;
mod json;
mod keys;
mod power_loss;
mod read_committed_filter;
mod share;
mod streams;

use serde::{Deserialize, Serialize};

pub use self::batches::{BatchKind, ObservedBatch, parse_batches};
pub use self::deletions::Deletions;
pub use self::exemption::Exemption;
pub use self::json::HistoryParseError;
pub use self::keys::{is_tombstone, key_of};
pub use self::read_committed_filter::DeliveredRecord;
pub use self::read_committed_filter::deliver;
pub use self::share::ShareEvent;
pub use self::streams::{RunningTask, StreamsHeartbeat};

/// The outcome of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum OpOutcome {
    /// The operation was applied and acknowledged.
    Ok,
    /// The operation was not applied and never will be.
    Failed,
    /// The operation may have been applied, or may still be applied later.
    Maybe,
}

/// The protocol that a group member uses with the coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum GroupProtocol {
    /// JoinGroup, SyncGroup, Heartbeat, LeaveGroup.
    Classic,
    /// ConsumerGroupHeartbeat (KIP-848).
    Consumer,
}

/// A partition, numbered by the writer of the history.
pub type PartitionNumber = u16;
/// The number of a transaction.
pub type TxnNumber = u32;
/// A client, numbered by the writer of the history.
pub type ClientId = u16;

/// An event with its time and client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct HistoryEntry {
    /// The time of the event, in microseconds.
    pub at_us: u64,
    /// The client that observed the event.
    pub client: ClientId,
    /// The event.
    #[serde(flatten)]
    pub event: Event,
}

/// The kind of a transactional request. It goes to the transaction coordinator, or to a partition
/// leader that contacts the coordinator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum TxnRequestKind {
    /// InitProducerId.
    Init {
        /// The transaction timeout, in milliseconds. -1 stands for two-phase commit with
        /// `keepPreparedTxn`, which has none.
        timeout_ms: i32,
    },
    /// AddPartitionsToTxn up to v3, for partitions of the workload topic.
    AddPartitions {
        /// The partitions.
        parts: Vec<PartitionNumber>,
    },
    /// AddOffsetsToTxn.
    AddOffsets {
        /// The group's number.
        group: u16,
    },
    /// EndTxn.
    End {
        /// True for a commit, false for an abort.
        commit: bool,
        /// Whether the request bumps the epoch (v5 and later).
        bumps: bool,
    },
    /// A transactional Produce.
    Produce {
        /// The partition, or `None` if it belongs to another topic.
        part: Option<PartitionNumber>,
        /// Whether the request implicitly adds its partition to the transaction (v12 and later).
        adds: bool,
    },
    /// TxnOffsetCommit.
    CommitOffsets {
        /// The group's number.
        group: u16,
        /// Whether the request implicitly adds the group's offsets partition to the transaction (v5
        /// and later).
        adds: bool,
    },
}

/// An event in a history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum Event {
    /// A record was sent for the first time.
    Sent {
        /// The record's application id.
        app: u64,
        /// Its partition.
        part: PartitionNumber,
        /// Its transaction, if any.
        txn: Option<TxnNumber>,
        /// The producer id, or -1.
        pid: i64,
        /// The producer epoch, or -1.
        epoch: i16,
        /// The record's sequence number, or -1.
        sequence: i32,
    },
    /// A send completed.
    SendEnded {
        /// The record's application id.
        app: u64,
        /// The outcome.
        outcome: OpOutcome,
        /// The record's offset, if the outcome is `Ok` and the response included it.
        offset: Option<i64>,
    },
    /// A request was rejected because of its producer id or sequence number.
    Refused {
        /// The error code: 45, 46 and 59 concern sequence numbers, 49 concerns the producer id.
        code: i16,
        /// The transactional id's number, if it has one.
        id: Option<u32>,
        /// The producer id.
        pid: i64,
        /// The producer epoch.
        epoch: i16,
        /// The first record and the partition of the rejected batch. Set only if no earlier batch
        /// of the same producer was still in flight.
        batch: Option<(u64, PartitionNumber)>,
    },
    /// A ListOffsets request for the latest offset completed.
    Listed {
        /// The partition.
        part: PartitionNumber,
        /// Whether the request used read_committed.
        committed: bool,
        /// The returned offset.
        offset: i64,
        /// When the request was sent.
        asked_us: u64,
    },
    /// An operator sent WriteTxnMarkers to end a producer's transaction in a partition. The request
    /// may take effect at any later time.
    MarkerAsked {
        /// The partition.
        part: PartitionNumber,
        /// The producer id.
        pid: i64,
    },
    /// An OffsetForLeaderEpoch request completed.
    LeaderEpochEnded {
        /// The partition.
        part: PartitionNumber,
        /// The requested epoch.
        asked: i32,
        /// The returned epoch: the latest one that is not greater than the requested one.
        epoch: i32,
        /// The returned end offset: the offset after that epoch's last record.
        end: i64,
        /// The log start offset, requested after this response.
        log_start: i64,
    },
    /// InitProducerId succeeded. Producers with an older epoch are fenced from now on.
    Initialized {
        /// The transactional id's number.
        id: u32,
        /// The producer id.
        pid: i64,
        /// The producer epoch.
        epoch: i16,
    },
    /// The client began a transaction.
    Begun {
        /// The transaction.
        txn: TxnNumber,
        /// The transactional id's number.
        id: u32,
    },
    /// The client requested the end of a transaction for the first time.
    EndAsked {
        /// The transaction.
        txn: TxnNumber,
        /// True for a commit, false for an abort.
        commit: bool,
    },
    /// The client received the EndTxn response or gave up on it.
    Ended {
        /// The transaction.
        txn: TxnNumber,
        /// True for a commit, false for an abort.
        commit: bool,
        /// The outcome.
        outcome: OpOutcome,
    },
    /// The external database durably decided a two-phase commit transaction (KIP-939).
    Decided {
        /// The transaction.
        txn: TxnNumber,
        /// True for a commit, false for an abort.
        commit: bool,
    },
    /// InitProducerId reported that it kept a transaction that another producer instance left open.
    Kept {
        /// The transactional id's number.
        id: u32,
        /// The producer id of the kept transaction.
        pid: i64,
        /// The producer epoch of the kept transaction.
        epoch: i16,
        /// The transaction that began with this producer id and epoch, or `None` if there is none.
        txn: Option<TxnNumber>,
        /// When the request was sent.
        asked_us: u64,
    },
    /// A client requested an offset commit, with or without a transaction. A client must end one
    /// commit before it commits the same offset again.
    OffsetAsked {
        /// The group's number.
        group: u16,
        /// The partition.
        part: PartitionNumber,
        /// The offset.
        offset: i64,
        /// Its transaction, if any.
        txn: Option<TxnNumber>,
        /// The committing member, if any, numbered as in [`Event::Held`].
        #[serde(default)]
        owner: Option<u32>,
    },
    /// An offset commit completed.
    OffsetEnded {
        /// The group's number.
        group: u16,
        /// The partition.
        part: PartitionNumber,
        /// The offset.
        offset: i64,
        /// The outcome. For a transactional commit, whether the broker accepted the pending offset.
        outcome: OpOutcome,
    },
    /// A group's committed offset was fetched.
    OffsetSeen {
        /// The group's number.
        group: u16,
        /// The partition.
        part: PartitionNumber,
        /// The offset, -1 for none.
        offset: i64,
        /// When the request was sent.
        asked_us: u64,
        /// Whether this is the final read.
        is_final: bool,
    },
    /// A group member received its assignment.
    Assigned {
        /// The group's number.
        group: u16,
        /// The generation.
        generation: i32,
        /// A number that identifies the member id, or the instance id of a static member.
        owner: u32,
        /// The partitions.
        parts: Vec<PartitionNumber>,
        /// When the assignment was requested.
        asked_us: u64,
    },
    /// A coordinator response confirmed that a member owns these partitions. The member owns them
    /// until it releases them or one of its timeouts expires.
    Held {
        /// The group's number.
        group: u16,
        /// A number that identifies the member id, or the instance id of a static member. Never 0.
        owner: u32,
        /// The member epoch, or the generation.
        epoch: i32,
        /// All partitions that the member owns, including those that it still has to revoke.
        parts: Vec<PartitionNumber>,
        /// When the request was sent.
        asked_us: u64,
        /// The earliest time at which the coordinator may remove the member if it receives no
        /// further request from it.
        until_us: u64,
    },
    /// A member is about to report to the coordinator that it owns only these partitions. The
    /// request (a heartbeat, join or leave) may or may not arrive.
    LetGo {
        /// The group's number.
        group: u16,
        /// The member's number, or 0 if it has none yet.
        owner: u32,
        /// The partitions that the member still owns.
        kept: Vec<PartitionNumber>,
        /// The member's group protocol.
        protocol: GroupProtocol,
    },
    /// A record that is about to be sent is derived from a record that the group consumed. The same
    /// transaction commits the group's offset past the consumed record.
    Derived {
        /// The output record.
        app: u64,
        /// The group's number.
        group: u16,
        /// The consumed record.
        from: u64,
    },
    /// A partition was read.
    Fetched(Box<ObservedFetch>),
    /// A shadow node was started next to the running node from only the data that was durable at
    /// that time. This is everything that it serves for one partition.
    Recovered {
        /// The partition.
        part: PartitionNumber,
        /// The log start offset.
        log_start: i64,
        /// Its batches.
        batches: Vec<ObservedBatch>,
    },
    /// A shadow node failed to start or did not serve a partition.
    Unrecovered {
        /// A description of the failure.
        reason: String,
    },
    /// A response referred to a file region that does not contain its batches.
    Misnamed {
        /// A description of the region.
        what: String,
    },
    /// A request to grant or revoke a permission of the restricted client was sent.
    RightAsked {
        /// True for the write permission, false for the read permission.
        write: bool,
        /// True to grant, false to revoke.
        granted: bool,
    },
    /// A request to grant or revoke a permission completed.
    RightEnded {
        /// True for the write permission, false for the read permission.
        write: bool,
        /// True to grant, false to revoke.
        granted: bool,
        /// The outcome.
        outcome: OpOutcome,
    },
    /// A request of the restricted client was served or denied.
    Tried {
        /// True for a write, false for a read.
        write: bool,
        /// Whether the request failed with an authorization error.
        refused: bool,
        /// When the request was sent.
        asked_us: u64,
    },
    /// A log rejected an internal record of its own broker as too large.
    Overlarge,
    /// A file or directory that does not belong to the broker changed in its data directory.
    Trespassed {
        /// A description of the change.
        what: String,
    },
    /// A transactional request was sent. Each attempt is a separate event.
    TxnAsked {
        /// The number of the attempt.
        request: u64,
        /// The connection, or 0 for one that the client does not track. A client uses one
        /// connection at a time, and abandons its earlier requests when it switches to another.
        conn: u64,
        /// The transactional id's number. The id must be unused before the history begins.
        id: u32,
        /// The producer id that was sent, or -1.
        pid: i64,
        /// The producer epoch that was sent, or -1.
        epoch: i16,
        /// The kind of request.
        ask: TxnRequestKind,
    },
    /// The response to a transactional request arrived.
    TxnAnswered {
        /// The number of the attempt.
        request: u64,
        /// The error code, 0 for none.
        code: i16,
        /// The producer id returned by InitProducerId or by EndTxn v5 and later, otherwise -1.
        pid: i64,
        /// The producer epoch returned by those requests, otherwise -1.
        epoch: i16,
        /// Whether the response came from, or depends on, a coordinator that had been replaced and
        /// did not know it yet. Such a coordinator responds from stale state or not at all.
        #[serde(default)]
        of_old: bool,
    },
    /// An attempt that got no response, or an error that leaves its outcome unknown, can no longer
    /// take effect. A harness that cannot know this never records the event.
    TxnSettled {
        /// The number of the attempt.
        request: u64,
        /// Whether the request reached the broker.
        arrived: bool,
    },
    /// The broker's wall clock jumped.
    ClockJumped,
    /// The harness changed the epoch of a transactional id that had no open transaction, while no
    /// coordinator was running for it.
    EpochMoved {
        /// The transactional id's number.
        id: u32,
        /// Its producer id.
        pid: i64,
        /// The new epoch.
        epoch: i16,
    },
    /// The finalized level of transaction.version may have this value from now on. In a history
    /// without this event it may have any value.
    Level {
        /// The level.
        level: i16,
    },
    /// The brokers form a cluster. A coordinator may have been replaced without knowing it, so it
    /// verifies that it is still the leader before it responds from memory.
    Members,
    /// The broker reads a partition's offsets one at a time and before the records, as Apache Kafka
    /// does. The records in a Fetch response may therefore extend past the offsets that it reports.
    BoundsFirst,
    /// A node crashed.
    Crashed,
    /// A broker without a durability guarantee (`durability=os`) and its clients lost power and
    /// have restarted. Their observations from `since_us` to `lost_us` are discarded: see
    /// [`History::without_losses`].
    PowerLost {
        /// The time of the first lost turn, or of the power loss if no turn was lost.
        since_us: u64,
        /// When power was lost.
        lost_us: u64,
        /// Whether all data that a checkpoint had made durable survived.
        keeps_durable: bool,
    },
    /// Records of unknown logs were destroyed, or both checkpoint files were. The broker may omit
    /// lost records but must never return wrong data in their place.
    Damaged {
        /// True if records were damaged, false if both checkpoint files were.
        records: bool,
    },
    /// The workload topic is compacted, at least for part of the run.
    Compacts {
        /// Whether tombstones may expire before the run ends.
        tombstones_expire: bool,
    },
    /// A node started serving requests.
    Served,
    /// Fault injection stopped. All open operations must now complete.
    Healed,
    /// An observation of a member of the share group.
    Share(ShareEvent),
    /// A successful heartbeat of a member of the streams group.
    Streams(StreamsHeartbeat),
    /// A conformance check, which has exclusive use of the resources that it tests, got an
    /// unexpected response.
    Misanswered {
        /// A description of the request, the actual response and the expected response.
        what: String,
    },
    /// An operation did not complete after fault injection stopped. The entry's client is the one
    /// that waited, or the harness.
    Stuck {
        /// A description of the operation.
        reason: String,
    },
    /// A client sent DeleteRecords. The request may take effect at any later time.
    DeletionRequested {
        /// The partition.
        part: PartitionNumber,
        /// The new log start offset, or -1 for the high watermark. It covers only records that have
        /// been sent so far, so a client records the request again when it ends.
        offset: i64,
    },
    /// Retention may delete the oldest records of a partition from now on. An event without either
    /// limit ends the earlier ones.
    Retention {
        /// The partition.
        part: PartitionNumber,
        /// The time after its send from which a record may be deleted: `retention.ms`, less the
        /// time by which the broker's clock is ahead of the record's timestamp.
        ms: Option<u64>,
        /// The number of offsets that remain: `retention.bytes` divided by the size of the largest
        /// batch with one record.
        min_offsets: Option<i64>,
    },
    /// The broker's settings for producers. Without this event nothing expires, and epochs start
    /// at 0.
    ProducerSettings {
        /// `producer.id.expiration.ms`.
        producer_expiration_ms: u64,
        /// `transactional.id.expiration.ms`.
        id_expiration_ms: u64,
        /// The first epoch of a new transactional id.
        first_epoch: i16,
    },
    /// The only copy of a batch became unreadable.
    Corrupted {
        /// Its partition, or `None` if it belongs to another topic.
        part: Option<PartitionNumber>,
    },
    /// The original contents of all corrupted files were put back.
    Restored,
    /// The preceding [`Event::OffsetSeen`] was requested with `require_stable`.
    StableRead,
    /// A request of a zombie was rejected.
    Fenced {
        /// True if the cause was its group membership, false if it was its producer epoch.
        member: bool,
    },
    /// A coordinator found a transaction in PrepareCommit when it loaded its log.
    CommitRecovered,
    /// The harness has evaluated an oracle that needs more than the history.
    Checked {
        /// The oracle's number.
        oracle: u8,
    },
    /// The harness has applied an exemption. This event is only counted, and excuses nothing.
    Exempted {
        /// The exemption.
        exemption: Exemption,
    },
}

/// A successful Fetch response for one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ObservedFetch {
    /// The partition.
    pub part: PartitionNumber,
    /// Whether the request used read_committed.
    pub committed: bool,
    /// The fetch offset.
    pub from: i64,
    /// When the request was sent.
    pub asked_us: u64,
    /// The high watermark in the response.
    pub high_watermark: i64,
    /// The last stable offset in the response.
    pub last_stable: i64,
    /// The log start offset in the response.
    pub log_start: i64,
    /// The aborted transactions: producer id and first offset.
    pub aborted: Vec<(i64, i64)>,
    /// The batches.
    pub batches: Vec<ObservedBatch>,
    /// Whether the fetch is part of the final read.
    pub is_final: bool,
    /// The broker that responded. A former leader may return stale offsets, but its offsets never
    /// decrease.
    pub broker: usize,
}

/// All events of a run, in order.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The entries.
    pub entries: Vec<HistoryEntry>,
}

impl HistoryEntry {
    /// Returns whether this entry requests the deletion of a record. No request covers a record
    /// that was sent later, because a broker rejects an offset above the high watermark.
    #[must_use]
    pub const fn deletes(&self, partition: PartitionNumber, at: i64, sent_us: u64) -> bool {
        let Event::DeletionRequested { part, offset } = self.event else { return false };
        part == partition && sent_us <= self.at_us && (offset == -1 || at < offset)
    }
}

impl History {
    /// Returns whether the history is that of a cluster.
    #[must_use]
    pub fn is_clustered(&self) -> bool {
        self.entries.iter().any(|entry| entry.event == Event::Members)
    }

    /// Adds an entry.
    pub fn push(&mut self, at_us: u64, client: ClientId, event: Event) {
        self.entries.push(HistoryEntry { at_us, client, event });
    }
}
