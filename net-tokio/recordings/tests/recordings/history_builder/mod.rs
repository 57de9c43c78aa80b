//! Converts a recording to a history of transactional requests and responses.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::LazyLock;

use kacrab_protocol::generated::AddPartitionsToTxnRequestData;
use verdict_core::wire::{ProduceRequest, Request};
use verdict_judge::history::{ClientId, Event, History, TxnRequestKind};
use verdict_recordings::format::{ActionStep, RecordingLine, RequestStep};
use verdict_recordings::names::SymbolTable;
use verdict_recordings::{Recording, steps};

/// The duration of every step.
const STEP_US: u64 = 1_000;
/// The downtime of a broker restart.
const RESTART_US: u64 = 15_000_000;
/// An upper bound on the number of producers in a recording.
const PRODUCERS_MAX: i64 = 8_000;
/// The error code of CONCURRENT_TRANSACTIONS.
const CONCURRENT_TRANSACTIONS: i16 = 51;

/// Errors that are returned before the coordinator looks up the transactional id. They reveal
/// nothing about its state, so such requests are omitted from the history:
/// TOPIC_AUTHORIZATION_FAILED, INVALID_REQUEST and INVALID_TRANSACTION_TIMEOUT.
const PRECHECK_ERRORS: [i16; 3] = [29, 42, 50];
/// The fencing errors: INVALID_PRODUCER_EPOCH in older request versions, PRODUCER_FENCED in newer
/// ones.
const FENCED: [i16; 2] = [47, 90];

/// Predefined names for every producer and member that a recording can mention.
static NAMES: LazyLock<SymbolTable> = LazyLock::new(|| {
    let mut names = SymbolTable::default();
    (1..=PRODUCERS_MAX).for_each(|id| drop(names.producer(id)));
    (1..=20).for_each(|member| drop(names.member(&format!("member-{member}"))));
    names
});

/// The responses that the history is built from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ResponseSource {
    /// The responses recorded from Apache Kafka.
    Kafka,
    /// Verdict's responses, including its intentional deviations.
    Verdict,
}

/// A transactional request, as the model sees it.
#[derive(Clone)]
struct ModelRequest {
    id: u32,
    pid: i64,
    epoch: i16,
    ask: TxnRequestKind,
}

/// A step sent with `later`: its numbered requests, and whether the response contains a producer
/// id.
type InFlightStep = (Vec<(u64, ModelRequest)>, bool);

/// Builds a history from the lines of a recording.
#[derive(Clone)]
pub(crate) struct HistoryBuilder {
    source: ResponseSource,
    pub(crate) history: History,
    names: SymbolTable,
    at_us: u64,
    next: u64,
    numbers: BTreeMap<String, u32>,
    clients: BTreeMap<String, ClientId>,
    in_flight: BTreeMap<String, VecDeque<InFlightStep>>,
    /// Partitions that were written to outside the transaction protocol, so their producer state
    /// may differ from the coordinator's.
    bypassed: BTreeSet<String>,
}

/// Returns the first line at which Verdict intentionally differs from Kafka.
pub(crate) fn first_deviation_line(recording: &Recording) -> Option<usize> {
    let is_deviation =
        |line: &RecordingLine| matches!(line, RecordingLine::Ask(ask) if ask.ours.is_some());
    recording.lines.iter().position(is_deviation).map(|at| at + 1)
}

/// Returns the code of the named error, or `None` if there is no such error.
fn error_code(name: &str) -> Option<i16> {
    (-1..=200).find(|code| steps::code(*code) == name)
}

/// Returns the error codes in a response, in order.
fn codes(response: &str) -> Vec<i16> {
    let is_name = |word: &&str| word.chars().all(|c| c.is_ascii_uppercase() || "_0123".contains(c));
    response.split([' ', ',']).filter(is_name).filter_map(error_code).collect()
}

impl HistoryBuilder {
    pub(crate) fn new(source: ResponseSource) -> Self {
        let mut history = History::default();
        history.push(0, 0, Event::Level { level: 2 });
        let (at_us, next) = (0, 0);
        let (numbers, clients, open, bypassed) = Default::default();
        let names = NAMES.clone();
        Self { source, history, names, at_us, next, numbers, clients, in_flight: open, bypassed }
    }

    /// Returns the number of requests in the history.
    pub(crate) fn request_count(&self) -> usize {
        let modeled = |event: &Event| matches!(event, Event::TxnAsked { .. });
        self.history.entries.iter().filter(|entry| modeled(&entry.event)).count()
    }

    /// Adds a line to the history. With `busy_before`, the first attempt fails with
    /// CONCURRENT_TRANSACTIONS.
    pub(crate) fn line(&mut self, line: &RecordingLine, busy_before: bool) {
        self.at_us += STEP_US;
        match line {
            RecordingLine::Text(_) | RecordingLine::Set(..) => {}
            RecordingLine::Act(ActionStep::Classic) => self.names.classic = true,
            RecordingLine::Act(ActionStep::Topic(_)) => {}
            RecordingLine::Act(ActionStep::Wait(ms)) => self.at_us += ms * 1_000,
            RecordingLine::Act(ActionStep::Restart(_) | ActionStep::Crash(_)) => {
                self.history.push(self.at_us, 0, Event::Crashed);
                self.at_us += RESTART_US;
            }
            RecordingLine::Ask(ask) => self.add_request(ask, busy_before),
        }
    }

    fn add_request(&mut self, ask: &RequestStep, busy_before: bool) {
        let response = match self.source {
            ResponseSource::Kafka => ask.kafka.as_str(),
            ResponseSource::Verdict => ask.expected(),
        };
        if ask.verb == steps::ANSWER {
            let open = self.in_flight.get_mut(&ask.conn).and_then(VecDeque::pop_front);
            let (modeled, returns_producer) = open.expect("a request is in flight");
            return self.record_response(&ask.conn, &modeled, response, returns_producer);
        }
        let flag = |flag: &str| ask.words.iter().any(|word| word == flag);
        let is_step =
            |word: &&str| !["once", "later"].contains(word) && !word.starts_with("times=");
        let words: Vec<&str> = ask.words.iter().map(String::as_str).filter(is_step).collect();
        let call = steps::build(&ask.verb, words, &mut self.names).expect("the step is valid");
        if let Request::UpdateFeatures(update) = &call.request {
            for level in update.feature_updates.iter().map(|update| update.max_version_level) {
                self.history.push(self.at_us, 0, Event::Level { level });
            }
        }
        self.record_bypassed_partitions(&call.request);
        let codes = codes(response);
        if codes.iter().any(|code| PRECHECK_ERRORS.contains(code)) {
            return;
        }
        let rejected = codes.iter().any(|code| *code != 0);
        let (mut all, returns_producer) = self.model_requests(call.version, &call.request);
        if rejected {
            let bypassed: Vec<u16> =
                self.bypassed.clone().iter().map(|it| self.small_number(it)).collect();
            all.retain(|modeled| match modeled.ask {
                TxnRequestKind::Produce { part: Some(part), .. } => !bypassed.contains(&part),
                _ => true,
            });
        }
        if busy_before && !flag("once") && !flag("later") {
            let modeled = self.send(&ask.conn, &all);
            for (request, _) in modeled {
                let (code, pid, epoch, of_old) = (CONCURRENT_TRANSACTIONS, -1, -1, false);
                self.push(&ask.conn, Event::TxnAnswered { request, code, pid, epoch, of_old });
            }
        }
        let modeled = self.send(&ask.conn, &all);
        if flag("later") {
            self.in_flight
                .entry(ask.conn.clone())
                .or_default()
                .push_back((modeled, returns_producer));
            return;
        }
        match response.split_once(" … ") {
            Some((first, last)) => {
                self.record_response(&ask.conn, &modeled, first, returns_producer);
                self.record_repetitions(&modeled, last);
            }
            None => self.record_response(&ask.conn, &modeled, response, returns_producer),
        }
    }

    /// Records the result of a repeated request, where each repetition bumped the epoch by one.
    fn record_repetitions(&mut self, modeled: &[(u64, ModelRequest)], last: &str) {
        let writer = last.split_whitespace().find_map(|word| self.names.writer(word).ok());
        if let ([(_, modeled)], Some((pid, epoch))) = (modeled, writer) {
            self.history.push(self.at_us, 0, Event::EpochMoved { id: modeled.id, pid, epoch });
        }
    }

    fn number(&mut self, name: &str) -> u32 {
        let next = u32::try_from(self.numbers.len()).expect("the number of names fits in u32");
        *self.numbers.entry(name.to_owned()).or_insert(next)
    }

    /// Returns the numeric id of a partition or group.
    fn small_number(&mut self, name: &str) -> u16 {
        u16::try_from(self.number(name)).expect("the number of names fits in u16")
    }

    /// Returns the model requests for `request`, and whether its response contains a producer id.
    fn model_requests(&mut self, version: i16, request: &Request) -> (Vec<ModelRequest>, bool) {
        let (id, pid, epoch, all) = match request {
            Request::InitProducerId(data) => {
                let ask = TxnRequestKind::Init { timeout_ms: data.transaction_timeout_ms };
                let id = data.transactional_id.as_ref().map(ToString::to_string);
                (id, data.producer_id, data.producer_epoch, vec![ask])
            }
            Request::AddPartitionsToTxn(data) if version <= 3 => {
                let topics = data.v3_and_below_topics.iter();
                let partition_names = topics.flat_map(|topic| {
                    topic.partitions.iter().map(|index| format!("{}-{index}", topic.name))
                });
                let parts = partition_names.map(|name| self.small_number(&name)).collect();
                let ask = TxnRequestKind::AddPartitions { parts };
                let id = data.v3_and_below_transactional_id.to_string();
                let (pid, epoch) =
                    (data.v3_and_below_producer_id, data.v3_and_below_producer_epoch);
                (Some(id), pid, epoch, vec![ask])
            }
            Request::AddPartitionsToTxn(data) => return (self.verified(data), false),
            Request::AddOffsetsToTxn(data) => {
                let ask =
                    TxnRequestKind::AddOffsets { group: self.small_number(data.group_id.as_str()) };
                let id = data.transactional_id.to_string();
                (Some(id), data.producer_id, data.producer_epoch, vec![ask])
            }
            Request::EndTxn(data) => {
                let ask = TxnRequestKind::End { commit: data.committed, bumps: version >= 5 };
                let id = data.transactional_id.to_string();
                (Some(id), data.producer_id, data.producer_epoch, vec![ask])
            }
            Request::TxnOffsetCommit(data) => {
                let group = self.small_number(data.group_id.as_str());
                let ask = TxnRequestKind::CommitOffsets { group, adds: version >= 5 };
                let id = data.transactional_id.to_string();
                (Some(id), data.producer_id, data.producer_epoch, vec![ask])
            }
            Request::Produce(data) => return (self.produced(version, data), false),
            _ => (None, -1, -1, Vec::new()),
        };
        let Some(id) = id else { return (Vec::new(), false) };
        let id = self.number(&id);
        let returns_producer = matches!(
            all.first(),
            Some(TxnRequestKind::Init { .. } | TxnRequestKind::End { bumps: true, .. })
        );
        (
            all.into_iter().map(|ask| ModelRequest { id, pid, epoch, ask }).collect(),
            returns_producer,
        )
    }

    /// Models a leader's verification request as one Produce per partition.
    fn verified(&mut self, data: &AddPartitionsToTxnRequestData) -> Vec<ModelRequest> {
        let mut all = Vec::new();
        for transaction in &data.transactions {
            let id = self.number(transaction.transactional_id.as_str());
            let (pid, epoch) = (transaction.producer_id, transaction.producer_epoch);
            for topic in &transaction.topics {
                for index in &topic.partitions {
                    let part = Some(self.small_number(&format!("{}-{index}", topic.name)));
                    let ask = TxnRequestKind::Produce { part, adds: !transaction.verify_only };
                    all.push(ModelRequest { id, pid, epoch, ask });
                }
            }
        }
        all
    }

    /// Records the partitions that receive markers not sent by a coordinator, or non-transactional
    /// batches with a producer id.
    fn record_bypassed_partitions(&mut self, request: &Request) {
        match request {
            Request::WriteTxnMarkers(data) => {
                for topic in data.markers.iter().flat_map(|marker| &marker.topics) {
                    let partition_names = topic.partition_indexes.iter();
                    self.bypassed
                        .extend(partition_names.map(|index| format!("{}-{index}", topic.name)));
                }
            }
            Request::Produce(data) => {
                for topic in &data.topics {
                    let outside = topic.partitions.iter().filter(|(_, batch)| {
                        let header = batch.header();
                        header.is_some_and(|it| it.has_producer() && !it.is_transactional())
                    });
                    let partition_names =
                        outside.map(|(index, _)| format!("{}-{index}", topic.name));
                    self.bypassed.extend(partition_names);
                }
            }
            _ => {}
        }
    }

    /// Returns one model request per partition that receives a transactional batch.
    fn produced(&mut self, version: i16, data: &ProduceRequest) -> Vec<ModelRequest> {
        let Some(id) = data.transactional_id.as_ref().map(ToString::to_string) else {
            return Vec::new();
        };
        let id = self.number(&id);
        let mut all = Vec::new();
        for topic in &data.topics {
            for (index, batch) in &topic.partitions {
                let Some(header) = batch.header().filter(|header| header.is_transactional()) else {
                    continue;
                };
                let part = Some(self.small_number(&format!("{}-{index}", topic.name)));
                let ask = TxnRequestKind::Produce { part, adds: version >= 12 };
                let (pid, epoch) = (header.producer_id, header.producer_epoch);
                all.push(ModelRequest { id, pid, epoch, ask });
            }
        }
        all
    }

    fn push(&mut self, conn: &str, event: Event) {
        let next = ClientId::try_from(self.clients.len() + 1)
            .expect("the number of connections fits in a client id");
        let client = *self.clients.entry(conn.to_owned()).or_insert(next);
        self.at_us += STEP_US;
        self.history.push(self.at_us, client, event);
    }

    fn send(&mut self, conn: &str, all: &[ModelRequest]) -> Vec<(u64, ModelRequest)> {
        let mut sent = Vec::new();
        for modeled in all {
            self.next += 1;
            let (request, ModelRequest { id, pid, epoch, ask }) = (self.next, modeled.clone());
            self.push(conn, Event::TxnAsked { request, conn: 1, id, pid, epoch, ask });
            sent.push((request, modeled.clone()));
        }
        sent
    }

    /// Records the response to each model request. `returns_producer` is whether the response
    /// contains a producer id.
    fn record_response(
        &mut self,
        conn: &str,
        modeled: &[(u64, ModelRequest)],
        response: &str,
        returns_producer: bool,
    ) {
        let codes = codes(response);
        let producer = response.split_whitespace().find_map(|word| self.names.writer(word).ok());
        for (at, (request, modeled)) in modeled.iter().enumerate() {
            let each = matches!(modeled.ask, TxnRequestKind::Produce { .. });
            let is_data = each || matches!(modeled.ask, TxnRequestKind::CommitOffsets { .. });
            let code = match (each, is_data) {
                (true, _) => codes.get(at).copied(),
                // One accepted offset shows that the group is in the transaction.
                (_, true) => codes.iter().min_by_key(|code| **code != 0).copied(),
                _ => codes.iter().max_by_key(|code| (**code != 0, **code != 55)).copied(),
            };
            let (pid, epoch) = producer.filter(|_| returns_producer).unwrap_or((-1, -1));
            let (request, mut code) = (*request, code.unwrap_or(0));
            if code == FENCED[0] && !is_data {
                code = FENCED[1];
            }
            self.push(conn, Event::TxnAnswered { request, code, pid, epoch, of_old: false });
        }
    }
}
