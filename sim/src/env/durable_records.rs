//! Follows the transactions by their durable records: the coordinator's states and the markers.
//!
//! The state of a node would miss a decision that shares its write with the completion, and every repeated
//! marker. A world decodes the records only for a trace, a timeline or a fault that names one.

use std::sync::Arc;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};
use verdict_core::batch::{self, parse_marker};
use verdict_core::cluster::{LogChange, MetadataObserver, SharedChange};
use verdict_core::txn::{RecordedTxn, TxnState, decode_key};
use verdict_core::types::{
    CONSUMER_OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC, TopicPartition, TxnDecision, partition_for,
};

use super::Env;
use super::event_queue::ScheduledEvent;
use crate::faults::scripted::{FiredFault, TxnPoint};
use crate::requests::TOPIC;
use crate::trace::timeline::transactions::{Transition, WrittenMarker};
use verdict_core::io::ConnId;
use verdict_core::wire::Request;

/// Longer than a broker holds a request, or a client waits before a retry.
const PROMPT_US: u64 = 600_000;

const SHARED_MARKERS: &str =
    "two markers are written together, because one broker has both partitions or groups";

/// A record that concerns a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TxnRecord {
    partition: TopicPartition,
    producer_id: i64,
    content: Content,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Content {
    State { id: Arc<str>, txn: RecordedTxn },
    Marker { offset: i64, decision: TxnDecision },
    Batch,
}

impl TxnRecord {
    /// Returns the records of a stored batch that concern a transaction.
    pub(crate) fn decode(partition: &TopicPartition, bytes: Bytes) -> Vec<Self> {
        let Some(Ok(batch)) = batch::batches(bytes).next() else { return Vec::new() };
        let header = batch.header();
        let record =
            |producer_id, content| Self { partition: partition.clone(), producer_id, content };
        if partition.topic.as_str() == TRANSACTION_STATE_TOPIC {
            let states = batch::records(&batch).filter_map(|stored| {
                let stored = stored.ok()?;
                let id = decode_key(&stored.key?).ok()?;
                let txn = RecordedTxn::decode(&stored.value?).ok()?;
                Some(record(txn.producer_id, Content::State { id, txn }))
            });
            return states.collect();
        }
        let content = match parse_marker(&batch) {
            Some((decision, _)) => Content::Marker { offset: header.base_offset, decision },
            None if header.is_transactional() => Content::Batch,
            None => return Vec::new(),
        };
        vec![record(header.producer_id, content)]
    }

    fn point(&self) -> Option<TxnPoint> {
        match &self.content {
            Content::State { txn, .. } => Some(TxnPoint::State(txn.state)),
            Content::Marker { .. } => Some(TxnPoint::Marker(self.partition.clone())),
            Content::Batch => None,
        }
    }

    /// Returns why no fault can fall between this record and the others, which become durable with it.
    pub(crate) fn check_separate(&self, others: &[Self]) -> Result<(), &'static str> {
        let own = others.iter().filter(|other| other.producer_id == self.producer_id);
        let points = [self.point(), own.filter_map(Self::point).next()];
        let has = |is_wanted: fn(&TxnPoint) -> bool| points.iter().flatten().any(is_wanted);
        let has_decision = has(|point| matches!(point, TxnPoint::State(it) if it.is_prepared()));
        match &points {
            [_, None] => Ok(()),
            [Some(TxnPoint::Marker(_)), Some(TxnPoint::Marker(_))] => Err(SHARED_MARKERS),
            _ if !has(|point| matches!(point, TxnPoint::Marker(_))) => {
                Err("two states of the transaction share one write")
            }
            _ if has_decision => Err("the decision and a marker share one write"),
            _ => Err("a marker and a state of the transaction share one write"),
        }
    }
}

/// The last durable state of a transactional ID.
#[derive(Clone, Debug)]
struct DurableTxn {
    /// The partition of `__transaction_state`.
    home: i32,
    recorded: RecordedTxn,
    recorded_us: u64,
    /// The partitions of a decided transaction that have no marker yet.
    unmarked: Vec<TopicPartition>,
}

/// The objects of one journal in the bucket. An object is committed once all before it exist.
#[derive(Clone, Debug, Default)]
struct BucketJournal {
    next: u64,
    /// The objects from `next` on. A seal, which ends the journal, has no changes.
    stored: ChunkMap<u64, Option<Vec<SharedChange>>>,
}

/// What the durable records say.
#[derive(Clone, Debug, Default)]
pub(crate) struct DurableRecords {
    transactions: ChunkMap<Arc<str>, DurableTxn>,
    /// The partitions in which each producer has records and no marker.
    open: ChunkSet<(i64, TopicPartition)>,
    journals: ChunkMap<String, BucketJournal>,
    /// The partition of `__consumer_offsets` of each group.
    group_partitions: Vec<i32>,
    /// The transactional IDs for which a broker has received InitProducerId or an abort since their last state.
    asked_to_abort: ChunkSet<String>,
    /// The markers that have arrived in a request and are not written yet.
    arrived: ChunkMap<(i64, TopicPartition), ConnId>,
    /// The producers whose state was Ongoing when a trigger last saw it, before a write or after one.
    seen_ongoing: ChunkSet<(i64, bool)>,
}

impl DurableRecords {
    pub(crate) fn new(groups: u16, offsets_partitions: i32) -> Self {
        let of_group = |group| partition_for(&format!("g{group}"), offsets_partitions);
        Self { group_partitions: (0..groups).map(of_group).collect(), ..Self::default() }
    }

    fn of_producer(&self, producer_id: i64) -> Option<(&Arc<str>, &DurableTxn)> {
        self.transactions.iter().find(|(_, txn)| txn.recorded.producer_id == producer_id)
    }

    /// Returns the transactional ID of a producer whose decided transaction has no marker in a partition yet.
    pub(crate) fn id_awaiting_marker(
        &self,
        producer_id: i64,
        partition: &TopicPartition,
    ) -> Option<&str> {
        let (id, txn) = self.of_producer(producer_id)?;
        txn.unmarked.contains(partition).then_some(id)
    }

    /// Notes a request that a broker is about to handle. An abort without such a request is for a timeout.
    pub(crate) fn on_request(&mut self, request: &Request) {
        let id = match request {
            Request::InitProducerId(init) => init.transactional_id.as_ref(),
            Request::EndTxn(end) if !end.committed => Some(&end.transactional_id),
            _ => None,
        };
        self.asked_to_abort.extend(id.map(|id| id.as_str().to_owned()));
    }

    pub(crate) fn has_group(&self, partition: &TopicPartition) -> bool {
        partition.topic.as_str() == CONSUMER_OFFSETS_TOPIC
            && self.group_partitions.contains(&partition.partition)
    }

    pub(crate) fn has_unfinished(&self) -> bool {
        self.transactions.values().any(|txn| is_unfinished(txn.recorded.state))
    }

    /// Returns the name of a partition in a scenario. One of `__consumer_offsets` has that of its groups.
    pub(crate) fn label(&self, partition: &TopicPartition) -> String {
        let groups =
            (0..).zip(&self.group_partitions).filter(|(_, at)| **at == partition.partition);
        let groups = Vec::from_iter(groups.map(|(group, _): (u16, _)| format!("g{group}")));
        match partition.topic.as_str() {
            TOPIC => format!("p{}", partition.partition),
            CONSUMER_OFFSETS_TOPIC if !groups.is_empty() => {
                format!("offsets({})", groups.join(", "))
            }
            _ => partition.to_string(),
        }
    }
}

const fn is_unfinished(state: TxnState) -> bool {
    matches!(state, TxnState::Ongoing) || state.is_prepared()
}

impl Env {
    /// Returns the faults that fire just before a record is durable, or just after. `earlier` are the records
    /// before it in the same write.
    pub(crate) fn faults_at_record(
        &mut self,
        broker: usize,
        record: &TxnRecord,
        earlier: &[TxnRecord],
        is_before: bool,
    ) -> Vec<FiredFault> {
        let (Some(point), Some(durable)) = (record.point(), &mut self.durable) else {
            return Vec::new();
        };
        let is_counted =
            durable.arrived.contains_key(&(record.producer_id, record.partition.clone()));
        if is_before && is_counted {
            return Vec::new();
        }
        // A partition that joins a transaction repeats its state.
        let seen = (record.producer_id, is_before);
        match point {
            TxnPoint::State(TxnState::Ongoing) if !durable.seen_ongoing.insert(seen) => {
                return Vec::new();
            }
            TxnPoint::State(TxnState::Ongoing) | TxnPoint::Marker(_) => {}
            TxnPoint::State(_) => _ = durable.seen_ongoing.remove(&seen),
        }
        let own = earlier.iter().chain([record]).filter(|it| it.producer_id == record.producer_id);
        let mut ids = own.filter_map(|it| match &it.content {
            Content::State { id, .. } => Some(id),
            _ => None,
        });
        let id = ids.next().or_else(|| Some(durable.of_producer(record.producer_id)?.0));
        self.scripted_faults.record(&point, id.map(|id| &**id), is_before, broker)
    }

    /// Fires the faults that precede a marker when its request reaches the leader. At its write, the crash of the
    /// coordinator could no longer keep it from the partition.
    pub(crate) fn fire_before_marker(
        &mut self,
        conn: ConnId,
        producer_id: i64,
        partition: TopicPartition,
    ) {
        let broker = self.broker_of(conn);
        let durable = self.durable.as_mut().expect("the caller follows records");
        durable.arrived.insert((producer_id, partition.clone()), conn);
        let id = durable.of_producer(producer_id).map(|(id, _)| &**id);
        for fired in self.scripted_faults.record(&TxnPoint::Marker(partition), id, true, broker) {
            self.scripted_faults.defer(fired);
        }
    }

    /// Fires the faults before the state to which a request or a response leads, unless they can still prevent its write.
    pub(crate) fn fire_before_state(&mut self, event: &ScheduledEvent) {
        use TxnState::{CompleteAbort, CompleteCommit, Ongoing, PrepareAbort, PrepareCommit};
        let Some(durable) = &self.durable else { return };
        let has_bucket = self.has_bucket();
        let broker = match *event {
            ScheduledEvent::RequestArrives { conn, .. } => self.broker_of(conn),
            ScheduledEvent::ClusterInput { broker, .. } => broker,
            _ => return,
        };
        for (id, txn) in &durable.transactions {
            let next = match (event.as_request(), txn.recorded.state) {
                (Some(Request::EndTxn(end)), Ongoing) if end.transactional_id.as_str() == &**id => {
                    if end.committed {
                        PrepareCommit
                    } else {
                        PrepareAbort
                    }
                }
                (Some(Request::InitProducerId(init)), Ongoing)
                    if init.transactional_id.as_ref().is_some_and(|it| it.as_str() == &**id)
                        && !init.keep_prepared_txn =>
                {
                    PrepareAbort
                }
                (_, PrepareCommit) if event.is_marker_response() && txn.unmarked.is_empty() => {
                    CompleteCommit
                }
                (_, PrepareAbort) if event.is_marker_response() && txn.unmarked.is_empty() => {
                    CompleteAbort
                }
                _ => continue,
            };
            self.scripted_faults
                .before_state(next, id, broker, |action| action.lets_writes_complete(has_bucket));
        }
    }

    /// Notes the records that a write has made durable.
    pub(crate) fn note_durable(&mut self, broker: usize, records: &[TxnRecord]) {
        for TxnRecord { partition, producer_id, content } in records {
            let durable =
                self.durable.as_mut().expect("only a world that follows records decodes them");
            match content {
                Content::Batch => _ = durable.open.insert((*producer_id, partition.clone())),
                Content::State { id, txn } => self.note_state(broker, partition.partition, id, txn),
                &Content::Marker { offset, decision } => {
                    let ends_records = durable.open.remove(&(*producer_id, partition.clone()));
                    durable.arrived.remove(&(*producer_id, partition.clone()));
                    let label = durable.label(partition);
                    let owner = durable.transactions.iter_mut();
                    let mut owner =
                        owner.filter(|(_, txn)| txn.recorded.producer_id == *producer_id);
                    let (id, is_awaited) = owner.next().map_or((None, false), |(id, txn)| {
                        let found = txn.unmarked.extract_if(.., |it| it == partition).count();
                        (Some(id.clone()), found > 0)
                    });
                    let id = id.as_deref();
                    let marker = WrittenMarker {
                        partition,
                        label: &label,
                        id,
                        offset,
                        decision,
                        is_awaited,
                        ends_records,
                    };
                    self.trace_as(&label, || marker.text());
                    self.trace.update_timeline(|timeline| timeline.marker(self.now_us, &marker));
                }
            }
        }
    }

    fn note_state(&mut self, broker: usize, home: i32, id: &Arc<str>, txn: &RecordedTxn) {
        let durable = self.durable.as_mut().expect("the caller follows records");
        let unmarked = if txn.state.is_prepared() { txn.partitions.clone() } else { Vec::new() };
        let labels = unmarked.iter().map(|partition| durable.label(partition)).collect();
        let state = DurableTxn { home, recorded: txn.clone(), recorded_us: self.now_us, unmarked };
        let before = durable.transactions.insert(id.clone(), state);
        // A request that has arrived during the previous write can cause the next one.
        let is_prompt = before.as_ref().is_some_and(|it| self.now_us < it.recorded_us + PROMPT_US);
        let before = before.map(|it| (it.recorded.state, it.recorded.producer_epoch));
        let after = (txn.state, txn.producer_epoch);
        if before != Some(after) {
            let is_asked = durable.asked_to_abort.contains(&**id);
            // A request that waits for the previous transaction to complete must not count for the next.
            if before.is_some_and(|(state, _)| state != txn.state) && !txn.state.is_prepared() {
                durable.asked_to_abort.remove(&**id);
            }
            let is_timeout = txn.state == TxnState::PrepareAbort && !is_asked && !is_prompt;
            let transition = Transition { broker, id, before, after, unmarked: labels, is_timeout };
            self.trace_as(&format!("b{broker}"), || {
                format!("coordinator of {id}: {}", transition.text())
            });
            self.trace.update_timeline(|timeline| timeline.transition(self.now_us, transition));
        }
    }

    /// Reports the unfinished transactions that a broker has taken over. Without `home`, it has all of them.
    pub(crate) fn note_coordinator_start(&mut self, broker: usize, home: Option<i32>, verb: &str) {
        let all = self.durable.iter().flat_map(|durable| &durable.transactions);
        let own = all.filter(|(_, txn)| home.is_none_or(|home| home == txn.home));
        for (id, state) in Vec::from_iter(own.map(|(id, txn)| (id.clone(), txn.recorded.state))) {
            let is_winding_down = self.trace.timeline().is_some_and(|it| it.story.is_winding_down);
            if (home.is_some() && !is_winding_down) || is_unfinished(state) {
                let text = format!("{verb} b{broker}, finds {}", state.name());
                self.trace_as(&format!("b{broker}"), || format!("coordinator of {id}: {text}"));
                self.trace.update_timeline(|timeline| {
                    timeline.coordinator(self.now_us, broker, &id, &text);
                });
            }
        }
    }

    /// Returns the records among the changes of a clustered broker.
    pub(crate) fn records_of_changes(&self, changes: &[SharedChange]) -> Vec<TxnRecord> {
        let cluster = self.cluster.as_ref().expect("only a clustered broker has such changes");
        let records = changes.iter().flat_map(|change| match &change.what {
            LogChange::Append(batch) => {
                TxnRecord::decode(&cluster.name_of(change.partition), batch.to_bytes())
            }
            LogChange::LogStart(_) => Vec::new(),
        });
        records.collect()
    }

    /// Notes the changes that a cluster has committed together, and fires the faults that follow them.
    pub(crate) fn note_committed(&mut self, broker: usize, changes: &[SharedChange]) {
        let records = self.records_of_changes(changes);
        let durable =
            self.durable.as_ref().expect("only a world that follows records decodes them");
        let shares_request = Vec::from_iter(records.iter().map(|record| {
            let conn = durable.arrived.get(&(record.producer_id, record.partition.clone()));
            let own = durable
                .arrived
                .iter()
                .filter(|((producer_id, _), _)| *producer_id == record.producer_id);
            own.filter(|(_, other)| Some(*other) == conn).count() > 1
        }));
        self.note_durable(broker, &records);
        for (at, record) in records.iter().enumerate() {
            let is_alone = if shares_request[at] { Err(SHARED_MARKERS) } else { Ok(()) };
            for fired in self.faults_at_record(broker, record, &records[..at], false) {
                match record.check_separate(&records[at + 1..]).and(is_alone) {
                    Err(reason) if fired.action.needs_exact_state() => {
                        self.scripted_faults.set_effect(fired, Err(reason));
                    }
                    _ => self.scripted_faults.defer(fired),
                }
            }
        }
    }

    /// Notes a new object in the bucket.
    pub(crate) fn note_stored_object(&mut self, broker: usize, key: &str, data: &[Bytes]) {
        let (Some(durable), Some((prefix, number))) = (&mut self.durable, journal_position(key))
        else {
            return;
        };
        let journal = durable.journals.entry(prefix.to_owned()).or_default();
        if number >= journal.next {
            let changes = MetadataObserver::journal_changes(&batch::join(data), number);
            journal.stored.entry(number).or_insert(changes);
        }
        let mut committed = Vec::new();
        while let Some(Some(changes)) = journal.stored.get_mut(&journal.next) {
            committed.push(core::mem::take(changes));
            journal.stored.remove(&journal.next);
            journal.next += 1;
        }
        committed.iter().for_each(|changes| self.note_committed(broker, changes));
    }
}

/// Returns the journal and the number of a journal object.
pub(crate) fn journal_position(key: &str) -> Option<(&str, u64)> {
    let (prefix, number) = key.rsplit_once("/journal/")?;
    Some((prefix, number.parse().ok()?))
}
