//! Records client requests and responses as a history for the simulator's oracles.
//!
//! The oracles identify records by number, so the recorder numbers each record when it first
//! arrives, and recognizes a retried batch by its sequence. A client is assumed to know the outcome
//! of a request once the response is delivered; a dropped response leaves the outcome unknown.
//! Records without a producer id are omitted, because their retries cannot be recognized.

use std::collections::{BTreeMap, BTreeSet};

use kacrab_protocol::generated::produce_response::PartitionProduceResponse;
use verdict_core::batch::{BatchHeader, ValidatedRecords};
use verdict_core::wire::{Request, Response, code_of};
use verdict_judge::history::{ClientId, Event, History, OpOutcome, PartitionNumber, TxnNumber};

use super::events::RequestInfo;

/// Assigns consecutive numbers to names in order of first use, starting at 1.
#[derive(Clone, Debug)]
pub(super) struct NameInterner<T>(Vec<T>);

impl<T> Default for NameInterner<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T: PartialEq> NameInterner<T> {
    pub(super) fn intern(&mut self, name: T) -> u16 {
        let at = self.0.iter().position(|known| *known == name).unwrap_or_else(|| {
            self.0.push(name);
            self.0.len() - 1
        });
        // All names beyond the range of `u16` share the last number.
        u16::try_from(at + 1).unwrap_or(u16::MAX)
    }
}

/// The identity of a record: partition, producer id, producer epoch and sequence.
type RecordIdentity = (PartitionNumber, i64, i16, i32);

/// The open transaction of a producer id.
#[derive(Clone, Copy, Debug)]
struct OpenTransaction {
    txn: TxnNumber,
    epoch: i16,
    is_ending: bool,
}

/// Builds the history from intercepted requests and responses.
#[derive(Clone, Debug, Default)]
pub(super) struct TrafficRecorder {
    pub(super) history: History,
    clients: NameInterner<String>,
    ids: NameInterner<String>,
    /// Partitions, by topic and index.
    parts: NameInterner<(String, i32)>,
    /// Topic names by topic id, for request versions that carry only the id.
    topic_names: BTreeMap<u128, String>,
    open: BTreeMap<i64, OpenTransaction>,
    by_identity: BTreeMap<RecordIdentity, u64>,
    /// The records whose Produce response was dropped.
    in_doubt: BTreeSet<u64>,
    /// The records to which no broker has responded yet.
    unanswered: BTreeSet<u64>,
    /// Topics that were deleted.
    pub(super) deleted: BTreeSet<String>,
    last_app: u64,
    last_txn: TxnNumber,
}

/// The maximum length of a history. A history that reaches it is not checked, because a truncated
/// history would produce false violations.
const HISTORY_EVENTS_MAX: usize = 1_000_000;

impl TrafficRecorder {
    /// Returns whether the history has reached its maximum length.
    pub(super) fn is_full(&self) -> bool {
        self.history.entries.len() >= HISTORY_EVENTS_MAX
    }

    /// Returns the number of a partition, assigning one if necessary.
    pub(super) fn part(&mut self, topic: &str, partition: i32) -> PartitionNumber {
        self.parts.intern((topic.to_owned(), partition))
    }

    /// Returns all partitions that clients have written to.
    pub(super) fn parts(&self) -> Vec<(String, i32)> {
        self.parts.0.clone()
    }

    /// Returns the number of the `nth` record of a batch, if the recorder saw a client send it.
    pub(super) fn app(&self, part: PartitionNumber, header: &BatchHeader, nth: i32) -> Option<u64> {
        self.by_identity.get(&identity(part, header, nth)).copied()
    }

    /// Records a request that is about to be delivered to the broker.
    pub(super) fn on_request(&mut self, now_us: u64, info: &RequestInfo, request: &Request) {
        if self.is_full() {
            return;
        }
        let client = self.clients.intern(info.client.to_string());
        match request {
            Request::Produce(produce) => {
                let id = produce.transactional_id.as_ref().map(ToString::to_string);
                for topic in &produce.topics {
                    let Some(name) = self.topic_name(topic.name.as_str(), topic.topic_id.0) else {
                        continue;
                    };
                    for (partition, records) in &topic.partitions {
                        if let ValidatedRecords::Batch(batch) = records {
                            let part = self.part(&name, *partition);
                            self.sent(now_us, client, id.as_deref(), part, batch.header());
                        }
                    }
                }
            }
            Request::EndTxn(end) => {
                let open = self.open.get_mut(&end.producer_id);
                let open = open.filter(|open| open.epoch == end.producer_epoch && !open.is_ending);
                if let Some(open) = open {
                    open.is_ending = true;
                    let txn = open.txn;
                    let requested = Event::EndAsked { txn, commit: end.committed };
                    self.history.push(now_us, client, requested);
                }
            }
            _ => {}
        }
    }

    /// Records a response. The last argument is false if a fault keeps the response from reaching
    /// the client.
    pub(super) fn on_response(
        &mut self,
        now_us: u64,
        info: &RequestInfo,
        request: &Request,
        response: &Response,
        is_delivered: bool,
    ) {
        if self.is_full() {
            return;
        }
        let client = self.clients.intern(info.client.to_string());
        match (request, response) {
            (_, Response::Metadata(data)) => {
                for topic in &data.topics {
                    if let Some(name) = &topic.name {
                        let id = verdict_core::types::TopicId::from(topic.topic_id).0;
                        self.topic_names.insert(id, name.to_string());
                    }
                }
            }
            (_, Response::InitProducerId(data)) if data.error_code == 0 => {
                if let Some(id) = &info.id {
                    let (pid, epoch) = (data.producer_id, data.producer_epoch);
                    let id = self.ids.intern(id.clone()).into();
                    self.history.push(now_us, client, Event::Initialized { id, pid, epoch });
                }
            }
            (Request::DeleteTopics(delete), _) => {
                let named = delete.topics.iter().map(|topic| {
                    let id = verdict_core::types::TopicId::from(topic.topic_id).0;
                    self.topic_name(
                        &topic.name.as_ref().map(ToString::to_string).unwrap_or_default(),
                        id,
                    )
                });
                let older = delete.topic_names.iter().map(|name| Some(name.to_string()));
                let all: Vec<String> = named.chain(older).flatten().collect();
                self.deleted.extend(all);
            }
            (Request::EndTxn(end), _) => {
                let open = self.open.get(&end.producer_id).copied();
                let ended = open.filter(|open| open.epoch == end.producer_epoch && open.is_ending);
                if let Some(OpenTransaction { txn, .. }) =
                    ended.filter(|_| is_delivered && code_of(response) == 0)
                {
                    let (commit, outcome) = (end.committed, OpOutcome::Ok);
                    self.history.push(now_us, client, Event::Ended { txn, commit, outcome });
                    self.open.remove(&end.producer_id);
                }
            }
            (Request::Produce(produce), Response::Produce(data)) => {
                let requested = produce.topics.iter().flat_map(|topic| {
                    topic.partitions.iter().map(move |partition| (topic, partition))
                });
                let result = data.responses.iter().flat_map(|topic| &topic.partition_responses);
                for ((topic, (partition, records)), result) in requested.zip(result) {
                    let Some(name) = self.topic_name(topic.name.as_str(), topic.topic_id.0) else {
                        continue;
                    };
                    let part = self.part(&name, *partition);
                    if let ValidatedRecords::Batch(batch) = records {
                        self.send_ended(now_us, client, part, batch.header(), result, is_delivered);
                    }
                }
            }
            _ => {}
        }
    }

    pub(super) fn topic_name(&self, name: &str, id: u128) -> Option<String> {
        if name.is_empty() { self.topic_names.get(&id).cloned() } else { Some(name.to_owned()) }
    }

    fn sent(
        &mut self,
        now_us: u64,
        client: ClientId,
        id: Option<&str>,
        part: PartitionNumber,
        header: &BatchHeader,
    ) {
        let (pid, epoch) = (header.producer_id, header.producer_epoch);
        if pid < 0 {
            return;
        }
        if self.by_identity.contains_key(&identity(part, header, 0)) {
            // A crash can take the response to the earlier attempt with it.
            let records = (0..header.record_count).filter_map(|nth| self.app(part, header, nth));
            let unanswered: Vec<u64> =
                records.filter(|app| self.unanswered.contains(app)).collect();
            self.in_doubt.extend(unanswered);
            return;
        }
        let txn = match id.filter(|_| header.is_transactional()) {
            None => None,
            Some(id) => Some(match self.open.get(&pid) {
                Some(open) if open.epoch == epoch && !open.is_ending => open.txn,
                _ => {
                    self.last_txn += 1;
                    let txn = self.last_txn;
                    self.open.insert(pid, OpenTransaction { txn, epoch, is_ending: false });
                    let id = self.ids.intern(id.to_owned()).into();
                    self.history.push(now_us, client, Event::Begun { txn, id });
                    txn
                }
            }),
        };
        for nth in 0..header.record_count {
            self.last_app += 1;
            let app = self.last_app;
            let identity = identity(part, header, nth);
            self.by_identity.insert(identity, app);
            self.unanswered.insert(app);
            let (_, _, _, sequence) = identity;
            let sent = Event::Sent { app, part, txn, pid, epoch, sequence };
            self.history.push(now_us, client, sent);
        }
    }

    fn send_ended(
        &mut self,
        now_us: u64,
        client: ClientId,
        part: PartitionNumber,
        header: &BatchHeader,
        result: &PartitionProduceResponse,
        is_delivered: bool,
    ) {
        let (code, base_offset) = (result.error_code, result.base_offset);
        for nth in 0..header.record_count {
            let offset = (code == 0 && base_offset >= 0).then(|| base_offset + i64::from(nth));
            let app = self.by_identity.get(&identity(part, header, nth)).copied();
            let Some(app) = app else { continue };
            self.unanswered.remove(&app);
            if !is_delivered {
                self.in_doubt.insert(app);
                continue;
            }
            let outcome = match code {
                0 => OpOutcome::Ok,
                _ if self.in_doubt.contains(&app) => OpOutcome::Maybe,
                _ => OpOutcome::Failed,
            };
            self.history.push(now_us, client, Event::SendEnded { app, outcome, offset });
        }
    }
}

fn identity(part: PartitionNumber, header: &BatchHeader, nth: i32) -> RecordIdentity {
    // Sequences wrap around to 0 after `i32::MAX`.
    let sequence = i64::from(header.base_sequence) + i64::from(nth);
    let sequence = sequence % (i64::from(i32::MAX) + 1);
    let sequence = i32::try_from(sequence).unwrap_or(-1);
    (part, header.producer_id, header.producer_epoch, sequence)
}

#[cfg(test)]
mod tests {
    use verdict_core::batch::BatchBuilder;
    use verdict_core::error::ErrorCode;

    use super::*;

    #[test]
    fn rejected_retry_of_an_unanswered_batch_has_an_unknown_outcome() {
        for (attempts, expected) in [(1, OpOutcome::Failed), (2, OpOutcome::Maybe)] {
            let mut batch = BatchBuilder::new(0).producer(7, 0, 0);
            batch.push(None, Some(b"v"), &[]);
            let header = *batch.build().header();
            let mut recorder = TrafficRecorder::default();
            (0..attempts).for_each(|_| recorder.sent(0, 1, None, 1, &header));
            let code = ErrorCode::NotLeaderOrFollower.code();
            let rejected = PartitionProduceResponse::default().with_error_code(code);
            recorder.send_ended(0, 1, 1, &header, &rejected, true);
            let last = &recorder.history.entries.last().unwrap().event;
            assert!(matches!(last, Event::SendEnded { outcome, .. } if *outcome == expected));
        }
    }
}
