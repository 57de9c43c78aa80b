//! Shadow recovery: checks what a node would serve if it recovered from the data that is durable
//! now.
//!
//! At a random moment the disk is copied, a power loss is applied to the copy, and a second node
//! starts from it while the real node keeps running. The records that it serves go into the
//! history, and O12 compares them with earlier responses to clients: only data that no client has
//! seen or had acknowledged may differ. In a cluster the second node starts with an empty disk and
//! becomes the leader of all partitions of the clients' topic, using the data committed so far.

use std::collections::VecDeque;

use verdict_core::cluster::{ClusterInput, ClusterOutput, PeerError};
use verdict_core::config::{BrokerConfig, Durability};
use verdict_core::io::{ConnId, Input, Lane, Output, RequestId};
use verdict_core::node::Node;
use verdict_core::time::{Now, Timestamp};
use verdict_core::wire::{Request, Response};

use super::cluster::bucket::Bucket;
use super::cluster::ledger;
use super::named_files;
use crate::choices::{Profile, Source};
use crate::clients::{TOPIC, code_of, fetch, list_offsets, listed_offset, read_fetch};
use crate::disk::SimDisk;
use crate::history::{Event, Fetch, Part};

/// An upper bound on the steps of any recovery.
const MOST_STEPS: u32 = 50_000;
/// The maximum number of fetch attempts for a partition, which may not be served yet.
const MOST_ASKED: u32 = 200;
const MAX_BYTES: i32 = 1 << 20;

struct Shadow {
    node: Node,
    disk: SimDisk,
    choices: Source,
    profile: Profile,
    now_us: u64,
    wall_ms: i64,
    /// The file operations in flight, with their completion times.
    under_way: Vec<(u64, Lane)>,
    ready: bool,
    fault: Option<String>,
    answer: Option<Response>,
    asked: u64,
    /// Whether the node is clustered, with leaders assigned by the world.
    is_member: bool,
    /// The bucket with the logs of a clustered node, and the node's pending cluster inputs.
    bucket: Bucket,
    news: VecDeque<ClusterInput>,
}

/// Returns what a node serves from each partition after recovering from a power loss on this disk.
/// With `durability=os`, which guarantees less, it recovers from a process crash instead.
pub(super) fn recover(
    config: &BrokerConfig,
    disk: &SimDisk,
    wall_ms: i64,
    parts: Part,
) -> Vec<Event> {
    let mut shadow = Shadow::new(Node::new(config.clone()), disk.clone(), wall_ms);
    match config.verdict_durability {
        Durability::Fsync => shadow.disk.crash(&mut shadow.choices),
        Durability::Os => shadow.disk.kill(&mut shadow.choices),
    }
    // The shadow checks what is durable, not whether there is space. Its clock also starts at 0,
    // which would make a disk that was full at any earlier time full again.
    shadow.disk.fill_until(0);
    shadow.start();
    shadow.all(parts)
}

/// Returns what a clustered broker with an empty disk serves after receiving these inputs.
pub(super) fn lead(
    config: &BrokerConfig,
    told: Vec<ClusterInput>,
    wall_ms: i64,
    parts: Part,
) -> Vec<Event> {
    let config = BrokerConfig { node_id: 1, ..config.clone() };
    let mut shadow = Shadow::new(Node::member(config), SimDisk::default(), wall_ms);
    shadow.is_member = true;
    shadow.handle(Input::Start);
    for input in told {
        shadow.handle(Input::Cluster(Box::new(input)));
    }
    shadow.settle(|shadow| shadow.ready);
    shadow.all(parts)
}

/// Returns what a new broker would serve from this bucket alone if all other brokers crashed now.
pub(super) fn take_over(
    config: &BrokerConfig,
    bucket: Bucket,
    wall_ms: i64,
    parts: Part,
) -> Vec<Event> {
    let config = BrokerConfig { node_id: 99, entropy: !config.entropy, ..config.clone() };
    let mut shadow = Shadow::new(Node::in_bucket(config), SimDisk::default(), wall_ms);
    shadow.bucket = bucket;
    shadow.start();
    shadow.all(parts)
}

/// Runs a single new broker on the bucket, as if all others had crashed, until it has collected the
/// garbage. Then asserts that none is left.
pub(super) fn tidy_up(config: &BrokerConfig, bucket: Bucket, wall_ms: i64) {
    let lease_ms = config.verdict_lease_ms;
    let config = BrokerConfig {
        node_id: 99,
        entropy: !config.entropy,
        verdict_bucket_poll_ms: 60_000,
        log_cleaner_backoff_ms: lease_ms.cast_signed(),
        // Disable compaction and retention, which would produce more garbage.
        log_cleaner_enable: false,
        log_initial_task_delay_ms: 3_600_000,
        ..config.clone()
    };
    let mut shadow = Shadow::new(Node::in_bucket(config), SimDisk::default(), wall_ms);
    shadow.bucket = bucket;
    shadow.start();
    shadow.rest(8_000 * lease_ms);
    // A transaction that times out can still cause a new remote segment, and then a merge.
    for _ in 0..MOST_ASKED {
        let pieces = |shadow: &Shadow| shadow.bucket.memory.in_folder("segments").count();
        let before = pieces(&shadow);
        shadow.rest(3_000 * lease_ms);
        if pieces(&shadow) == before {
            break;
        }
    }
    shadow.handle(Input::Stop);
    // A turn may still be waiting for its PUT.
    shadow.rest(1_000 * lease_ms);
    ledger::is_tidy(&shadow.bucket.memory);
}

impl Shadow {
    fn new(node: Node, disk: SimDisk, wall_ms: i64) -> Self {
        Self {
            node,
            disk,
            choices: Source::dull(),
            profile: Profile::dull(),
            now_us: 0,
            wall_ms,
            under_way: Vec::new(),
            ready: false,
            fault: None,
            answer: None,
            asked: 0,
            is_member: false,
            bucket: Bucket::default(),
            news: VecDeque::new(),
        }
    }

    fn start(&mut self) {
        self.handle(Input::Start);
        self.settle(|shadow| shadow.ready);
    }

    /// Reads every partition to its end.
    fn all(mut self, parts: Part) -> Vec<Event> {
        if !self.ready {
            let reason = self.fault.unwrap_or_else(|| "the node did not become ready".to_owned());
            return vec![Event::Unrecovered { reason }];
        }
        (0..parts).map(|part| self.read(part)).collect()
    }

    /// Reads a partition to its end.
    fn read(&mut self, part: Part) -> Event {
        let (mut from, mut batches) = (0, Vec::new());
        for _ in 0..MOST_ASKED {
            let request = fetch(part, from, false, 0, MAX_BYTES);
            let Some(response) = self.ask(12, request) else { break };
            match code_of(&response) {
                0 => {}
                // OFFSET_OUT_OF_RANGE: the earlier records were deleted.
                1 => {
                    let Some(found) = self.ask(7, list_offsets(TOPIC, part, -2)) else { break };
                    from = listed_offset(&found).unwrap_or(from);
                    continue;
                }
                // UNKNOWN_TOPIC_OR_PARTITION. A clustered broker creates the topic asynchronously,
                // so it is retried.
                3 if !self.is_member => {
                    return Event::Recovered { part, log_start: 0, batches };
                }
                _ => {
                    self.rest(50_000);
                    continue;
                }
            }
            let key = (part, from, false);
            let Ok(Some(Fetch { high_watermark, log_start, batches: more, .. })) =
                read_fetch(&response, key, 0)
            else {
                break;
            };
            from = more.last().map_or(from, |batch| batch.last + 1);
            batches.extend(more);
            if from >= high_watermark {
                return Event::Recovered { part, log_start, batches };
            }
        }
        Event::Unrecovered { reason: format!("partition {part} is not served from offset {from}") }
    }

    fn ask(&mut self, version: i16, request: Request) -> Option<Response> {
        self.asked += 1;
        let (id, client_id) = (RequestId(self.asked), "shadow".into());
        self.handle(Input::Request { id, conn: ConnId(1), version, client_id, request });
        self.settle(|shadow| shadow.answer.is_some());
        self.answer.take()
    }

    /// Advances the time by `us` microseconds.
    fn rest(&mut self, us: u64) {
        let until_us = self.now_us + us;
        self.settle(|shadow| shadow.now_us >= until_us);
        self.now_us = self.now_us.max(until_us);
    }

    fn now(&self) -> Now {
        let past_ms = i64::try_from(self.now_us / 1_000).unwrap_or(i64::MAX);
        Now { at: Timestamp(self.now_us), wall_ms: self.wall_ms.saturating_add(past_ms) }
    }

    /// Runs the node until the condition holds or no event is left.
    fn settle(&mut self, is_so: impl Fn(&Self) -> bool) {
        for _ in 0..MOST_STEPS {
            if is_so(self) || self.fault.is_some() {
                return;
            }
            let ends = self.under_way.iter().enumerate().min_by_key(|&(at, &(end, _))| (end, at));
            let file = ends.map(|(at, &(end_us, _))| (end_us, at));
            let timer = self.node.next_timeout().map(|due| due.0);
            match (file, timer) {
                (Some((end_us, at)), timer) if timer.is_none_or(|due| end_us <= due) => {
                    let (_, lane) = self.under_way.remove(at);
                    self.now_us = self.now_us.max(end_us);
                    self.file_done(lane);
                }
                (_, Some(due_us)) => {
                    self.now_us = self.now_us.max(due_us);
                    self.handle(Input::Tick);
                }
                (_, None) => return,
            }
        }
    }

    fn file_done(&mut self, lane: Lane) {
        let done = self.disk.complete(self.now_us, lane, &self.profile, &mut self.choices);
        if let Some((ticket, _, result)) = done {
            self.handle(Input::FileDone { ticket, result });
        }
    }

    fn handle(&mut self, input: Input) {
        self.take(input);
        while let Some(news) = self.news.pop_front() {
            self.take(Input::Cluster(Box::new(news)));
        }
    }

    fn take(&mut self, input: Input) {
        let now = self.now();
        self.node.handle(now, input);
        while let Some(output) = self.node.poll_output(now) {
            match output {
                Output::File { ticket, op } => {
                    let (lane, end_us) =
                        self.disk.submit(self.now_us, ticket, op, &self.profile, &mut self.choices);
                    self.under_way.push((end_us, lane));
                }
                Output::Respond { mut response, .. } => {
                    match named_files::fill(&mut response, &self.disk) {
                        Ok(()) => self.answer = Some(response),
                        Err(what) => self.fault = Some(what),
                    }
                }
                Output::Ready => self.ready = true,
                Output::Fault { reason } => self.fault = Some(reason),
                Output::Cluster(ClusterOutput::Bucket { ticket, op }) => {
                    let result = Ok(self.bucket.perform(op));
                    self.news.push_back(ClusterInput::Bucket { ticket, result });
                }
                // All other brokers are down.
                Output::Cluster(ClusterOutput::Request { id, .. }) => {
                    let result = Err(PeerError::Disconnected);
                    self.news.push_back(ClusterInput::Answer { id, result });
                }
                // Compaction jobs that the shadow node starts are never run.
                Output::Job { .. }
                | Output::Cluster(_)
                | Output::Silent { .. }
                | Output::Disconnect { .. }
                | Output::Stopped => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shadow_recovers_from_a_disk_that_was_full_earlier() {
        let mut disk = SimDisk::default();
        disk.fill_until(1_000_000);
        let config = BrokerConfig { verdict_journal_bytes: 1 << 16, ..BrokerConfig::default() };
        let events = recover(&config, &disk, 0, 1);
        assert!(matches!(events[..], [Event::Recovered { .. }]), "{events:?}");
    }
}
