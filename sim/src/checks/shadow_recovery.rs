//! Shadow recovery: checks what a node would serve if it recovered from the data that is durable
//! now.
//!
//! At a random moment the disk is copied, a power loss is applied to the copy, and a second node
//! starts from it while the real node keeps running. The records that it serves go into the
//! history, and O12 compares them with earlier responses to clients: only data that no client has
//! seen or had acknowledged may differ. In a cluster the second node starts with an empty disk and
//! becomes the leader of all partitions of the clients' topic, using the data committed so far.

use verdict_core::cluster::{ClusterInput, ClusterOutput, PeerError};
use verdict_core::config::{BrokerConfig, Durability};
use verdict_core::in_memory::NodeHost;
use verdict_core::io::{ConnId, FileOp, FileResult, Input, IoQueue, Output, RequestId, Ticket};
use verdict_core::node::Node;
use verdict_core::time::{Now, Timestamp};
use verdict_core::wire::{Request, Response};

use super::shadow_retries::{self, RetryDeadlines, ServedBatches};
use crate::env::Env;
use crate::env::cluster::bucket::SimBucket;
use crate::env::cluster::bucket_invariants;
use crate::env::disk::SimDisk;
use crate::env::settings::only_corrupt_partition;
use crate::faults::FaultProfile;
use crate::faults::choices::ChoiceSource;
use crate::history::{BatchKind, Event, Exemption, ObservedBatch, ObservedFetch, PartitionNumber};
use crate::oracles::HarnessCheck;
use crate::requests::{TOPIC, list_offsets, listed_offset};
use crate::workloads::client::error_codes::{
    NONE, OFFSET_OUT_OF_RANGE, UNKNOWN_TOPIC_OR_PARTITION,
};
use crate::workloads::{code_of, fetch, read_fetch};
use crate::world::broker::Broker;
use crate::world::file_regions;

/// An upper bound on the steps of any recovery.
const MAX_STEPS: u32 = 50_000;
/// The maximum number of fetch attempts at one offset of a partition, which may not be served yet.
const MAX_ATTEMPTS: u32 = 200;
const MAX_BYTES: i32 = 1 << 20;

struct ShadowNode {
    node: Node,
    disk: SimDisk,
    choices: ChoiceSource,
    profile: FaultProfile,
    now_us: u64,
    wall_ms: i64,
    /// The file operations in flight, with their completion times.
    in_flight: Vec<(u64, IoQueue)>,
    ready: bool,
    fatal_error: Option<String>,
    response: Option<Response>,
    requests_sent: u64,
    /// Whether the node is clustered, with leaders assigned by the world.
    is_clustered: bool,
    /// The bucket with the logs of a clustered node.
    bucket: SimBucket,
}

/// Returns what a node serves from each partition after recovering from a power loss on this disk.
/// With `durability=os`, which guarantees less, it recovers from a process crash instead.
pub(crate) fn recover(
    config: &BrokerConfig,
    disk: &SimDisk,
    wall_ms: i64,
    parts: PartitionNumber,
    retries: &RetryDeadlines,
) -> Vec<Event> {
    let mut shadow = ShadowNode::new(Node::new(without_retention(config)), disk.clone(), wall_ms);
    match config.verdict_durability {
        Durability::Fsync => shadow.disk.crash(&mut shadow.choices),
        Durability::Os => shadow.disk.kill(&mut shadow.choices),
    }
    // The shadow checks what is durable, not whether there is space. Its clock also starts at 0,
    // which would make a disk that was full at any earlier time full again.
    shadow.disk.fill_until(0);
    if disk.is_corrupt() {
        shadow.start_despite_errors();
    } else {
        shadow.start();
    }
    shadow.read_all(parts, retries)
}

/// A shadow's clock runs ahead of the history, so it must not expire records. The cleaner enforces
/// the retention of compacted logs.
fn without_retention(config: &BrokerConfig) -> BrokerConfig {
    BrokerConfig {
        log_cleaner_enable: false,
        log_initial_task_delay_ms: 3_600_000,
        ..config.clone()
    }
}

/// Starts a node on the disk and stops it. Returns the disk, and whether the node became ready.
pub(super) fn start_and_stop(
    config: &BrokerConfig,
    disk: SimDisk,
    wall_ms: i64,
) -> (SimDisk, bool) {
    let mut shadow = ShadowNode::new(Node::new(config.clone()), disk, wall_ms);
    shadow.start_despite_errors();
    shadow.handle(Input::Stop);
    shadow.run_until(|shadow| shadow.in_flight.is_empty());
    shadow.disk.kill(&mut shadow.choices);
    (shadow.disk, shadow.ready)
}

/// Returns what a clustered broker with an empty disk serves after receiving these inputs.
pub(crate) fn lead(
    config: &BrokerConfig,
    inputs: Vec<ClusterInput>,
    wall_ms: i64,
    parts: PartitionNumber,
    retries: &RetryDeadlines,
) -> Vec<Event> {
    let config = BrokerConfig { node_id: 1, ..config.clone() };
    let mut shadow = ShadowNode::new(Node::member(config), SimDisk::default(), wall_ms);
    shadow.is_clustered = true;
    shadow.handle(Input::Start);
    for input in inputs {
        shadow.handle(Input::Cluster(Box::new(input)));
    }
    shadow.run_until(|shadow| shadow.ready);
    shadow.read_all(parts, retries)
}

/// Returns what a new broker would serve from this bucket alone if all other brokers crashed now.
pub(crate) fn take_over(
    config: &BrokerConfig,
    bucket: SimBucket,
    wall_ms: i64,
    parts: PartitionNumber,
    retries: &RetryDeadlines,
) -> Vec<Event> {
    let config =
        BrokerConfig { node_id: 99, entropy: !config.entropy, ..without_retention(config) };
    let mut shadow = ShadowNode::in_bucket(config, wall_ms);
    shadow.bucket = bucket;
    shadow.start();
    shadow.read_all(parts, retries)
}

/// Runs a single new broker on the bucket, as if all others had crashed, until it has collected the
/// garbage. Then asserts that none is left, and returns the bucket.
pub(crate) fn check_garbage_collection(
    env: &mut Env,
    config: &BrokerConfig,
    bucket: SimBucket,
    wall_ms: i64,
) -> SimBucket {
    let mut bucket = collect_garbage(config, bucket, wall_ms);
    // The shutdown itself can leave a shared object behind, which the next broker must delete.
    let has_leftover = bucket_invariants::has_unreferenced_shared_object(&bucket.memory);
    if env.exempts(Exemption::CrashLeftovers, has_leftover) {
        let config = BrokerConfig { entropy: config.entropy.rotate_left(32), ..config.clone() };
        bucket = collect_garbage(&config, bucket, wall_ms);
    }
    bucket_invariants::assert_no_garbage(&bucket.memory);
    bucket
}

fn collect_garbage(config: &BrokerConfig, bucket: SimBucket, wall_ms: i64) -> SimBucket {
    // Other brokers may have a longer lease, which delays the takeover and the cleanup.
    let lease_ms = config.verdict_lease_ms.max(bucket.longest_lease_ms());
    let mut config = BrokerConfig {
        node_id: 99,
        entropy: !config.entropy,
        verdict_bucket_poll_ms: 60_000,
        log_cleaner_backoff_ms: lease_ms.cast_signed(),
        // Disable compaction and retention, which would produce more garbage.
        log_cleaner_enable: false,
        log_initial_task_delay_ms: 3_600_000,
        ..config.clone()
    };
    // The check of a journal bucket would wait for the long poll interval.
    config.given_others.remove("verdict.bucket.journal");
    let mut shadow = ShadowNode::in_bucket(config, wall_ms);
    shadow.bucket = bucket;
    shadow.start();
    shadow.sleep(8_000 * lease_ms);
    // A transaction that times out can still cause a new remote segment, and then a merge.
    for _ in 0..MAX_ATTEMPTS {
        let remote_segments =
            |shadow: &ShadowNode| shadow.bucket.memory.with_prefix("segments").count();
        let before = remote_segments(&shadow);
        shadow.sleep(3_000 * lease_ms);
        if remote_segments(&shadow) == before {
            break;
        }
    }
    shadow.handle(Input::Stop);
    // A turn may still be waiting for its PUT.
    shadow.sleep(1_000 * lease_ms);

    shadow.bucket
}

impl ShadowNode {
    fn in_bucket(config: BrokerConfig, wall_ms: i64) -> Self {
        let node = Node::in_bucket(config, vec!["the shadow host".to_owned()]);
        Self::new(node, SimDisk::default(), wall_ms)
    }

    fn new(node: Node, disk: SimDisk, wall_ms: i64) -> Self {
        Self {
            node,
            disk,
            choices: ChoiceSource::all_default(),
            profile: FaultProfile::no_faults(),
            now_us: 0,
            wall_ms,
            in_flight: Vec::new(),
            ready: false,
            fatal_error: None,
            response: None,
            requests_sent: 0,
            is_clustered: false,
            bucket: SimBucket::default(),
        }
    }

    fn handle(&mut self, input: Input) {
        self.run_until_idle([input]);
    }

    fn start(&mut self) {
        self.handle(Input::Start);
        self.run_until(|shadow| shadow.ready);
    }

    /// A node reports an offline log as a fatal error, and still serves the others.
    fn start_despite_errors(&mut self) {
        self.handle(Input::Start);
        while !self.ready && !self.in_flight.is_empty() {
            self.fatal_error = None;
            self.run_until(|shadow| shadow.ready || shadow.in_flight.is_empty());
        }
        self.fatal_error = None;
    }

    /// Reads every partition to its end.
    fn read_all(mut self, parts: PartitionNumber, retries: &RetryDeadlines) -> Vec<Event> {
        if !self.ready {
            let reason =
                self.fatal_error.unwrap_or_else(|| "the node did not become ready".to_owned());
            return vec![Event::Unrecovered { reason }];
        }
        (0..parts).map(|part| self.read(part, retries)).collect()
    }

    /// Reads a partition to its end, and retries its last batches.
    fn read(&mut self, part: PartitionNumber, retries: &RetryDeadlines) -> Event {
        let mut served = ServedBatches::default();
        let mut from: i64 = 0;
        let mut batches = Vec::new();
        let mut attempts = 0;
        while attempts < MAX_ATTEMPTS {
            attempts += 1;
            let request = fetch(part, from, false, 0, MAX_BYTES);
            let Some(response) = self.request(12, request) else { break };
            match code_of(&response) {
                NONE => {}
                // The earlier records were deleted.
                OFFSET_OUT_OF_RANGE => {
                    let Some(found) = self.request(7, list_offsets(TOPIC, part, -2)) else { break };
                    from = from.max(listed_offset(&found).unwrap_or(from));
                    continue;
                }
                // A clustered broker creates the topic asynchronously, so it is retried.
                UNKNOWN_TOPIC_OR_PARTITION if !self.is_clustered => {
                    return Event::Recovered { part, log_start: 0, batches };
                }
                _ => {
                    self.sleep(50_000);
                    continue;
                }
            }
            let Ok(Some(ObservedFetch { high_watermark, log_start, batches: more, .. })) =
                read_fetch(&response, from, false, 0)
            else {
                break;
            };
            let next = more.last().map_or(from, |batch| batch.last + 1);
            // A Fetch may end with its segment, and a log can have any number of segments.
            if next > from {
                attempts = 0;
            }
            from = next;
            batches.extend(more);
            served.add(&response);
            if from < high_watermark {
                continue;
            }
            if let Some(reason) = self.find_unlisted_abort(part, log_start, &batches) {
                return Event::Unrecovered { reason };
            }
            for batch in shadow_retries::retriable(&batches, high_watermark) {
                if retries.allows(batch, self.now_us)
                    && let Some(response) =
                        self.request(shadow_retries::PRODUCE_VERSION, served.retry(part, batch))
                    && let Some(error) = shadow_retries::find_error(batch, &response)
                {
                    return Event::Unrecovered { reason: format!("in partition {part}, {error}") };
                }
            }
            return Event::Recovered { part, log_start, batches };
        }
        let cause = self.fatal_error.as_ref().map_or(String::new(), |error| format!(": {error}"));
        Event::Unrecovered {
            reason: format!("partition {part} is not served from offset {from}{cause}"),
        }
    }

    /// Describes an aborted batch of a log that a `read_committed` Fetch does not list as aborted.
    fn find_unlisted_abort(
        &mut self,
        part: PartitionNumber,
        log_start: i64,
        log: &[ObservedBatch],
    ) -> Option<String> {
        let is_marker = |batch: &&ObservedBatch| {
            matches!(batch.kind, BatchKind::AbortMarker | BatchKind::CommitMarker)
        };
        let is_aborted = |batch: &&ObservedBatch| {
            let marker = log
                .iter()
                .filter(is_marker)
                .find(|marker| marker.pid == batch.pid && marker.base > batch.base);
            batch.kind == BatchKind::Transactional
                && !batch.apps.is_empty()
                && marker.is_some_and(|marker| marker.kind == BatchKind::AbortMarker)
        };
        log.iter().find(|batch| batch.kind == BatchKind::AbortMarker)?;
        let response = self.request(12, fetch(part, log_start, true, 0, MAX_BYTES))?;
        let fetched = read_fetch(&response, log_start, true, 0).ok().flatten()?;
        let is_listed = |batch: &ObservedBatch| {
            fetched.aborted.iter().any(|&(pid, first)| pid == batch.pid && first <= batch.base)
        };
        let batch = fetched.batches.iter().filter(|batch| !is_listed(batch)).find(is_aborted)?;
        Some(format!(
            "partition {part} starts at offset {log_start}, and its batch at offset {} of producer {} is \
             aborted, but a read_committed Fetch lists only the aborted transactions {:?}",
            batch.base, batch.pid, fetched.aborted
        ))
    }

    fn request(&mut self, version: i16, request: Request) -> Option<Response> {
        self.requests_sent += 1;
        let id = RequestId(self.requests_sent);
        let client_id = "shadow".into();
        self.handle(Input::Request { id, conn: ConnId(1), version, client_id, request });
        self.run_until(|shadow| shadow.response.is_some());
        self.response.take()
    }

    /// Advances the time by `us` microseconds.
    fn sleep(&mut self, us: u64) {
        let until_us = self.now_us + us;
        self.run_until(|shadow| shadow.now_us >= until_us);
        self.now_us = self.now_us.max(until_us);
    }

    /// Runs the node until the condition holds or no event is left.
    fn run_until(&mut self, condition: impl Fn(&Self) -> bool) {
        for _ in 0..MAX_STEPS {
            if condition(self) || self.fatal_error.is_some() {
                return;
            }
            let ends = self.in_flight.iter().enumerate().min_by_key(|&(at, &(end, _))| (end, at));
            let file = ends.map(|(at, &(end_us, _))| (end_us, at));
            let timer = self.node.next_timeout().map(|due| due.0);
            match (file, timer) {
                (Some((end_us, at)), timer) if timer.is_none_or(|due| end_us <= due) => {
                    let (_, lane) = self.in_flight.remove(at);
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

    fn file_done(&mut self, lane: IoQueue) {
        let done = self.disk.complete(self.now_us, lane, &self.profile, &mut self.choices);
        if let Some((ticket, _, result)) = done {
            self.handle(Input::FileDone { ticket, result });
        }
    }
}

impl Broker {
    /// Records what a second node would serve if this one lost power now. In a cluster, records
    /// what a new leader would serve.
    pub(crate) fn run_shadow_recovery(&self, env: &mut Env) {
        let wall_ms = self.now(env).wall_ms;
        let retries = &RetryDeadlines::new(env, &self.config);
        let events = match (env.bucket(), &env.cluster) {
            (Some(bucket), _) => {
                take_over(&self.config, bucket.clone(), wall_ms, env.settings.parts, retries)
            }
            (_, Some(cluster)) => {
                lead(&self.config, cluster.committed(), wall_ms, env.settings.parts, retries)
            }
            _ => recover(&self.config, &self.disk, wall_ms, env.settings.parts, retries),
        };
        let has_failed = events.iter().any(|event| matches!(event, Event::Unrecovered { .. }));
        let is_expected = has_failed && !self.is_clustered() && self.may_fail_to_recover(env);
        if env.exempts(Exemption::DataDestroyed, is_expected) {
            return;
        }
        if has_failed {
            check_intact_partitions(env, &events);
        }
        for event in events {
            env.history.push(env.now_us, 0, event);
        }
    }

    /// Checks that garbage collection removes all unreferenced objects from the bucket, if there is
    /// one. If records were deleted, also checks that the next leader can serve the rest.
    pub(crate) fn check_bucket_garbage(&self, env: &mut Env) {
        let Some(bucket) = env.bucket() else { return };
        let wall_ms = self.wall_ms(env);
        let bucket = bucket.clone();
        let bucket = check_garbage_collection(env, &self.config, bucket, wall_ms);
        if env.records_deleted {
            // The new broker needs other ids than the one that has just left.
            let config = BrokerConfig {
                entropy: self.config.entropy.rotate_left(64),
                ..self.config.clone()
            };
            let retries = &RetryDeadlines::default();
            let events =
                take_over(&config, bucket, wall_ms, env.settings.parts, retries).into_iter();
            for event in events.filter(|event| matches!(event, Event::Unrecovered { .. })) {
                env.history.push(env.now_us, 0, event);
            }
        }
    }
}

/// Checks that a corrupt partition has not kept a shadow node from serving the others. `events` has
/// the result for each partition, which O12 cannot tell apart.
fn check_intact_partitions(env: &mut Env, events: &[Event]) {
    let Some(corrupt) = only_corrupt_partition(&env.history) else { return };
    for (part, event) in (0..).zip(events) {
        if let Event::Unrecovered { reason } = event
            && part != corrupt
        {
            env.judge(
                0,
                HarnessCheck::DAMAGE,
                Err(format!("only partition {corrupt} is corrupt, but {reason}")),
            );
        }
    }
}

impl NodeHost for ShadowNode {
    fn node(&mut self) -> &mut Node {
        &mut self.node
    }

    fn now(&self) -> Now {
        let past_ms = i64::try_from(self.now_us / 1_000).unwrap_or(i64::MAX);
        Now { at: Timestamp(self.now_us), wall_ms: self.wall_ms.saturating_add(past_ms) }
    }

    fn file(&mut self, ticket: Ticket, op: FileOp) -> Option<FileResult> {
        let (lane, end_us) =
            self.disk.submit(self.now_us, ticket, op, &self.profile, &mut self.choices);
        self.in_flight.push((end_us, lane));
        None
    }

    fn job(&mut self, _: impl FnOnce() -> Input) -> Option<Input> {
        None
    }

    fn cluster(&mut self, output: ClusterOutput) -> Option<ClusterInput> {
        match output {
            ClusterOutput::Bucket { ticket, op } => {
                Some(ClusterInput::Bucket { ticket, result: Ok(self.bucket.perform(op)) })
            }
            // All other brokers are down.
            ClusterOutput::Request { id, .. } => {
                Some(ClusterInput::Answer { id, result: Err(PeerError::Disconnected) })
            }
            _ => None,
        }
    }

    fn observe(&mut self, output: Output) {
        match output {
            Output::Respond { mut response, .. } => {
                match file_regions::read_regions(&mut response, &self.disk) {
                    Ok(()) => self.response = Some(response),
                    Err(what) => self.fatal_error = Some(what),
                }
            }
            Output::Ready => self.ready = true,
            Output::Fault { reason } => self.fatal_error = Some(reason),
            _ => {}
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
        let events = recover(&config, &disk, 0, 1, &RetryDeadlines::default());
        assert!(matches!(events[..], [Event::Recovered { .. }]), "{events:?}");
    }
}
