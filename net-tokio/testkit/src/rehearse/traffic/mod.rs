//! Records what the program reads, writes and commits, and which of its processes does so.
//!
//! Each process that runs at the same time has its own listener, which identifies its connections.

mod observer;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use verdict_core::batch::{CheckedBatch, Record, records};
use verdict_core::types::{Offset, TopicPartition};

pub(super) use self::observer::{FiredFault, TrafficTap};
use super::process::ProcessNumber;
use crate::fault_injection::RequestInfo;

/// The default of `max.block.ms`, after which a call of the Java producer has failed.
const JAVA_CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Identifies a request by its client, API and number.
pub(super) type RequestKey = (Arc<str>, &'static str, u64);

pub(super) fn key_of(request: &RequestInfo) -> RequestKey {
    (Arc::clone(&request.client), request.api, request.nth)
}

/// A batch in a Produce request.
#[derive(Clone, Debug)]
pub(super) struct SentBatch {
    pub(super) partition: TopicPartition,
    pub(super) batch: CheckedBatch,
    /// The offset of the first record, if the broker reported success.
    pub(super) base_offset: Option<Offset>,
}

impl SentBatch {
    pub(super) fn records(&self) -> impl Iterator<Item = Record> + use<> {
        records(&self.batch).flatten()
    }

    /// Returns whether `other` is a retry of this batch.
    fn is_same(&self, other: &Self) -> bool {
        let identity =
            |it: &Self| (it.batch.header().base_timestamp, it.batch.header().record_count);
        self.partition == other.partition && identity(self) == identity(other)
    }
}

/// The contents of a request that changes records, offsets or transactions.
#[derive(Clone, Debug)]
pub(super) enum WriteContents {
    Produce(Vec<SentBatch>),
    /// OffsetCommit or TxnOffsetCommit. For ShareAcknowledge and ShareFetch, the offset after the
    /// last accepted or rejected record.
    Offsets(BTreeMap<TopicPartition, Offset>),
    EndTxn {
        is_commit: bool,
    },
    /// InitProducerId with a transactional id.
    Init {
        is_two_phase: bool,
    },
}

/// A request that changes records, offsets or transactions, and its outcome.
#[derive(Clone, Debug)]
pub(super) struct Write {
    pub(super) at_us: u64,
    pub(super) process: ProcessNumber,
    pub(super) request: RequestInfo,
    pub(super) contents: WriteContents,
    /// The time and the error code of the broker's response.
    pub(super) response: Option<(u64, i16)>,
    /// Whether a fault kept that response from the client.
    pub(super) is_response_lost: bool,
}

impl Write {
    /// Creates a successful request of process 1 with a transactional id.
    #[cfg(test)]
    pub(super) fn example(api: &'static str, contents: WriteContents) -> Self {
        let id = Some("t".to_owned());
        let request =
            RequestInfo { client: "a".into(), connection: 1, api, nth: 1, id, group: None };
        Self {
            at_us: 0,
            process: 1,
            request,
            contents,
            response: Some((0, 0)),
            is_response_lost: false,
        }
    }

    pub(super) fn has_succeeded(&self) -> bool {
        matches!(self.response, Some((_, 0)))
    }

    /// Returns whether this request has recorded progress outside a transaction.
    pub(super) fn is_plain_commit(&self) -> bool {
        self.offsets().is_some() && self.request.id.is_none() && self.has_succeeded()
    }

    pub(super) fn batches(&self) -> &[SentBatch] {
        match &self.contents {
            WriteContents::Produce(batches) => batches,
            _ => &[],
        }
    }

    pub(super) const fn offsets(&self) -> Option<&BTreeMap<TopicPartition, Offset>> {
        match &self.contents {
            WriteContents::Offsets(offsets) => Some(offsets),
            _ => None,
        }
    }
}

/// What one process has done besides its writes.
#[derive(Clone, Debug, Default)]
pub(super) struct ProcessTraffic {
    /// The time of its first request.
    pub(super) first_request_us: Option<u64>,
    /// The first and the last offset that it requested of each partition.
    pub(super) fetched: BTreeMap<TopicPartition, (Offset, Offset)>,
    /// The topics that it fetched with `read_uncommitted`.
    pub(super) uncommitted_reads: BTreeSet<String>,
    /// Its member ids by group.
    pub(super) members: BTreeMap<String, BTreeSet<String>>,
    /// Whether it has joined a group and has not received its assignment yet.
    pub(super) is_rebalancing: bool,
    /// The times at which it received an assignment.
    pub(super) assignments_us: Vec<u64>,
    /// The time of its last OffsetFetch, if that had to wait for the offsets of an open transaction.
    pub(super) blocked_us: Option<u64>,
    /// Whether it looked up a position with ListOffsets during such a wait.
    pub(super) has_reset_while_blocked: bool,
    /// The time at which one of its clients last bootstrapped.
    pub(super) bootstrap_us: Option<u64>,
    /// The start of the last discovery whose connection has closed.
    closed_discovery_us: Option<u64>,
}

/// The purpose for which a client has used a connection so far.
#[derive(Clone, Copy, Debug)]
enum ConnectionUsage {
    Handshake,
    /// It has only looked for brokers, since this time.
    Discovery {
        since_us: u64,
    },
    Work,
}

/// An open connection of a process.
#[derive(Clone, Copy, Debug)]
pub(super) struct ClientConnection {
    pub(super) process: ProcessNumber,
    pub(super) has_fetched: bool,
    /// The time since which a fault withholds a response.
    pub(super) silent_since_us: Option<u64>,
    usage: ConnectionUsage,
}

/// A period in which every Produce request is rejected.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outage {
    /// The index of the first rejected write.
    pub(super) first: usize,
    /// The time at which its first batch was last sent.
    pub(super) last_attempt_us: u64,
}

/// The traffic of the program in one run.
#[derive(Clone, Debug, Default)]
pub(super) struct Traffic {
    /// Whether the program has asked for the end offset of a partition.
    has_listed_end: bool,
    /// The topics for which each new consumer group gets a committed offset of 0.
    pub(super) preset_topics: Vec<String>,
    preset_groups: BTreeSet<String>,
    /// The exchanges with the service's dependencies. They are added at the end of the run.
    pub(super) exchanges: Vec<super::dependency::Exchange>,
    pub(super) writes: Vec<Write>,
    /// The index in `writes` of each request.
    by_request: BTreeMap<RequestKey, usize>,
    /// The process that sent each request.
    pub(super) senders: BTreeMap<RequestKey, ProcessNumber>,
    /// Whether there are several brokers, and (next field) the partitions that each request then lists.
    pub(super) is_cluster: bool,
    pub(super) partitions: BTreeMap<RequestKey, Vec<TopicPartition>>,
    /// The requests at which no fault can fire.
    pub(super) exempt: BTreeSet<RequestKey>,
    pub(super) processes: BTreeMap<ProcessNumber, ProcessTraffic>,
    pub(super) connections: BTreeMap<u64, ClientConnection>,
    /// The process that uses each listener.
    pub(super) listeners: BTreeMap<usize, ProcessNumber>,
    /// The groups whose offsets the program has fetched or committed.
    pub(super) groups: BTreeSet<String>,
    /// The share groups that it has joined.
    pub(super) share_groups: BTreeSet<String>,
    /// The topics whose committed offsets it has fetched, or that it has read in a share group.
    looked_up_topics: BTreeSet<String>,
    /// The name and version of each client library that reports them.
    pub(super) software: BTreeSet<(String, String)>,
    pub(super) outage: Option<Outage>,
    /// The index in `writes` of the last EndTxn whose response a fault has withheld.
    withheld_end: Option<usize>,
    /// The time for which the responses to its retries are withheld too. The broker cannot tell a
    /// library's retry from a new call of the program, so this must end.
    pub(super) withheld_retries_time: Duration,
    /// The number of responses to writes, which shows whether a snapshot is out of date.
    pub(super) write_responses: u64,
    /// The size of all batches in `writes`.
    pub(super) produced_bytes: usize,
    /// The offsets of the last successful OffsetCommit, by group and partition.
    committed: BTreeMap<(String, TopicPartition), Offset>,
    topic_names: BTreeMap<u128, String>,
}

impl Traffic {
    /// Returns whether the program has skipped the first records of one of these topics, as it does
    /// with `auto.offset.reset=latest`.
    pub(super) fn has_started_at_end(&self, topics: &[String]) -> bool {
        let mut lowest: BTreeMap<&TopicPartition, Offset> = BTreeMap::new();
        for (partition, &(first, _)) in self.processes.values().flat_map(|it| &it.fetched) {
            let known = lowest.entry(partition).or_insert(first);
            *known = first.min(*known);
        }
        lowest.retain(|it, _| topics.iter().any(|topic| topic == it.topic.as_str()));
        self.has_listed_end && lowest.values().any(|first| *first > 0)
    }

    pub(super) fn write_index(&self, request: &RequestInfo) -> Option<usize> {
        self.by_request.get(&key_of(request)).copied()
    }

    pub(super) fn partitions_of(&self, request: &RequestInfo) -> &[TopicPartition] {
        self.partitions.get(&key_of(request)).map_or(&[], Vec::as_slice)
    }

    pub(super) fn write_of(&self, request: &RequestInfo) -> Option<&Write> {
        self.write_index(request).map(|index| &self.writes[index])
    }

    /// Returns the topics that the program consumes as a group. A topic that it also writes counts
    /// only once it has committed an offset there, because it may be a changelog, which the
    /// program reads only after a restart.
    pub(super) fn consumed_topics(&self) -> BTreeSet<&str> {
        let mut topics: BTreeSet<&str> = self.looked_up_topics.iter().map(String::as_str).collect();
        for batch in self.writes.iter().flat_map(Write::batches) {
            topics.remove(batch.partition.topic.as_str());
        }
        let committed = self.writes.iter().filter_map(Write::offsets).flatten();
        topics.extend(committed.map(|(partition, _)| partition.topic.as_str()));
        topics
    }

    /// Returns the time since which a client has been waiting for a response that a fault withholds.
    pub(super) fn silent_since_us(&self) -> Option<u64> {
        self.connections.values().filter_map(|it| it.silent_since_us).min()
    }

    /// Returns whether a write repeats the EndTxn whose response is withheld. Any other write with that
    /// transactional id shows that the program's call has failed.
    fn repeats_withheld_end(&self, index: usize) -> bool {
        let Some(first) = self.withheld_end.filter(|first| *first < index) else { return false };
        let (withheld, retry) = (&self.writes[first], &self.writes[index]);
        let has_same_id = |write: &&Write| write.request.id == withheld.request.id;
        let is_repetition = |write: &Write| {
            write.process == withheld.process
                && matches!(write.contents, WriteContents::EndTxn { .. })
        };
        // Kafka Streams repeats a failed call with the same producer, and one failure is the fault.
        let is_java = self.software.iter().any(|(name, _)| name == "apache-kafka-java");
        let limit =
            self.withheld_retries_time.min(if is_java { JAVA_CALL_TIMEOUT } else { Duration::MAX });
        Duration::from_micros(retry.at_us.saturating_sub(withheld.at_us)) < limit
            && has_same_id(&retry)
            && self.writes[first..=index].iter().filter(has_same_id).all(is_repetition)
    }

    /// Returns whether any process has fetched records.
    pub(super) fn has_fetched(&self) -> bool {
        self.processes.values().any(|process| !process.fetched.is_empty())
    }

    /// Returns the highest offset that any process has requested of each partition.
    pub(super) fn fetch_positions(&self) -> BTreeMap<TopicPartition, Offset> {
        let mut positions = BTreeMap::<TopicPartition, Offset>::new();
        for (partition, (_, last)) in self.processes.values().flat_map(|process| &process.fetched) {
            let position = positions.entry(partition.clone()).or_default();
            *position = (*position).max(*last);
        }
        positions
    }

    /// Returns the transactional ids whose last producer is in this process and may have left a
    /// transaction open. A two-phase transaction is left out, because it never times out.
    pub(super) fn unfinished_transactions(&self, process: ProcessNumber) -> Vec<String> {
        let mut unfinished = BTreeSet::new();
        let mut owned = BTreeSet::new();
        for write in &self.writes {
            let Some(id) = &write.request.id else { continue };
            match write.contents {
                WriteContents::Init { is_two_phase: false } if write.process == process => {
                    owned.insert(id)
                }
                WriteContents::Init { .. } => owned.remove(id),
                WriteContents::EndTxn { .. } if write.has_succeeded() => unfinished.remove(id),
                _ => unfinished.insert(id),
            };
        }
        unfinished.intersection(&owned).map(|id| (*id).clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn commit() -> Write {
        Write::example("EndTxn", WriteContents::EndTxn { is_commit: true })
    }

    /// Returns whether the last of these writes repeats a withheld commit before them.
    fn is_withheld(later: &[Write]) -> bool {
        let traffic = Traffic {
            writes: [&[commit()][..], later].concat(),
            withheld_end: Some(0),
            withheld_retries_time: Duration::from_secs(1),
            ..Traffic::default()
        };
        traffic.repeats_withheld_end(later.len())
    }

    #[test]
    fn retries_of_a_withheld_commit_are_withheld_for_a_limited_time() {
        assert!(is_withheld(&[commit(), Write { at_us: 999_999, ..commit() }]));
        assert!(!is_withheld(&[commit(), Write { at_us: 1_000_000, ..commit() }]));
    }

    #[test]
    fn java_producer_gets_a_response_once_its_call_has_failed() {
        let retry = |seconds: u64| Write { at_us: seconds * 1_000_000, ..commit() };
        let traffic = Traffic {
            writes: vec![commit(), retry(30), retry(61)],
            withheld_end: Some(0),
            withheld_retries_time: Duration::from_secs(130),
            software: [("apache-kafka-java".to_owned(), "4.1.1".to_owned())].into(),
            ..Traffic::default()
        };
        assert_eq!([1, 2].map(|index| traffic.repeats_withheld_end(index)), [true, false]);
    }

    #[test]
    fn commits_of_other_transactions_are_answered() {
        let init = Write::example("InitProducerId", WriteContents::Init { is_two_phase: false });
        let mut other_id = commit();
        other_id.request.id = Some("other".to_owned());
        assert!(!is_withheld(&[init, commit()]));
        assert!(!is_withheld(&[other_id]));
        assert!(!is_withheld(&[Write { process: 2, ..commit() }]));
    }
}
