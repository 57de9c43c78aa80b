//! The ways in which an application can connect its consumer to its producer.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::history::PartitionNumber;

/// A topic of a scenario, which is a range of the partitions of the simulator's topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NamedTopic {
    pub(crate) name: String,
    pub(crate) parts: core::ops::Range<PartitionNumber>,
}

impl NamedTopic {
    pub(crate) fn partition(&self, index: usize) -> PartitionNumber {
        self.parts.start + (index % self.parts.len()) as PartitionNumber
    }
}

/// When and where a service commits its position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum OffsetPolicy {
    InTransaction,
    Before,
    After,
    /// Between two polls, as the Java consumer does with `enable.auto.commit`.
    Automatic,
    /// Also during a batch, with the position after its poll, as librdkafka does.
    Background,
    /// Like `Automatic`, but not before a rebalance.
    Periodic,
    /// Outside Kafka, atomically with the side effect.
    WithSideEffect,
    /// Nowhere that its consumer looks, as when it sends them to another cluster.
    Never,
}

impl OffsetPolicy {
    pub(crate) const fn has_interval(self) -> bool {
        matches!(self, Self::Automatic | Self::Background | Self::Periodic)
    }
}

/// The offset that a service commits for a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum CommittedOffset {
    #[default]
    Next,
    LastProcessed,
    /// The position of the consumer, which has passed any markers behind the batch.
    Position,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum ServiceProducer {
    V2,
    Classic,
    Idempotent,
    Plain,
}

/// How the instances of a service choose their transactional IDs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum IdScheme {
    #[default]
    PerInstance,
    PerPartition,
    Shared,
    NewAtEachStart,
}

/// When the consumer rejoins its group and gives up partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum RebalanceTime {
    #[default]
    InPoll,
    InBackground,
}

/// What a service does when it has given up on a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum AfterAbort {
    #[default]
    Rewind,
    Continue,
    Restart,
    /// Like `Restart`, but it closes the consumer first, which commits its position.
    Close,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum AfterUnknownCommit {
    #[default]
    RetryCommit,
    Restart,
    /// Processes the batch again with a new producer.
    Repeat,
    /// Goes on to the next batch with a new producer.
    Continue,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum SideEffectTime {
    BeforeWrite,
    #[default]
    BeforeCommit,
    AfterCommit,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Isolation {
    #[default]
    ReadCommitted,
    ReadUncommitted,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum OffsetReset {
    #[default]
    Earliest,
    Latest,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum AssignmentMode {
    #[default]
    Group,
    Manual,
    Share,
}

/// An effect outside Kafka that a service has for each record.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table such as { name = \"payment\" }")]
pub(crate) struct SideEffectConfig {
    pub(crate) name: String,
    #[serde(default)]
    pub(crate) when: SideEffectTime,
    /// Whether a second attempt for the same original record does nothing.
    #[serde(default)]
    pub(crate) idempotent: bool,
    /// Whether it also does nothing after that of a later record with the same key.
    #[serde(default)]
    pub(crate) versioned: bool,
}

/// How a service chooses the partition of an output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Partitioner {
    /// A record without a key follows its input partition.
    #[default]
    Key,
    InputPartition,
    RoundRobin,
}

/// When a service writes the records that it has failed to process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum FailureWrite {
    /// With the producer of its outputs. The others use a second one without transactions.
    #[default]
    WithOutputs,
    BeforeCommit,
    AfterCommit,
}

#[derive(Clone, Debug)]
pub(crate) struct FailureRoute {
    pub(crate) topic: NamedTopic,
    pub(crate) when: FailureWrite,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum StateStore {
    #[default]
    Memory,
    Disk,
}

/// What happens to the changes of a batch that was not committed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Uncommitted {
    #[default]
    Discard,
    Keep,
}

/// A count of the records of each key.
#[derive(Clone, Debug)]
pub(crate) struct StateConfig {
    pub(crate) store: StateStore,
    pub(crate) changelog: Option<NamedTopic>,
    pub(crate) after_abort: Uncommitted,
    pub(crate) after_crash: Uncommitted,
    /// Whether it skips a record whose original it has counted in the same partition.
    pub(crate) deduplicates: bool,
}

/// The offset that is committed when a worker has finished a record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum WorkerCommit {
    #[default]
    LowestUnfinished,
    Own,
}

/// The records that one worker processes in order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum WorkerOrder {
    #[default]
    Key,
    None,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table such as { count = 2 }")]
pub(crate) struct WorkersConfig {
    pub(crate) count: usize,
    #[serde(default)]
    pub(crate) commits: WorkerCommit,
    #[serde(default)]
    pub(crate) order: WorkerOrder,
}

/// A topic to which a service writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Destination {
    Output(usize),
    Changelog,
    Failures,
}

/// The configuration that all instances of a service share.
#[derive(Debug)]
pub(crate) struct ServiceConfig {
    pub(crate) name: String,
    /// The transactional ID with [`IdScheme::Shared`].
    pub(crate) shared_id: String,
    pub(crate) group: u16,
    pub(crate) inputs: Vec<PartitionNumber>,
    pub(crate) outputs: Vec<NamedTopic>,
    pub(crate) partitioner: Partitioner,
    pub(crate) on_failure: Option<FailureRoute>,
    pub(crate) state: Option<StateConfig>,
    pub(crate) workers: Option<WorkersConfig>,
    pub(crate) lock_ms: u64,
    pub(crate) instances: usize,
    pub(crate) assignment: AssignmentMode,
    pub(crate) isolation: Isolation,
    pub(crate) reset: OffsetReset,
    pub(crate) offsets: OffsetPolicy,
    /// Whether its transactions have offsets, possibly besides another policy.
    pub(crate) sends_offsets: bool,
    pub(crate) committed_offset: CommittedOffset,
    pub(crate) requires_stable: bool,
    /// Whether it waits for its writes before it commits offsets.
    pub(crate) flushes: bool,
    pub(crate) sends_group_metadata: bool,
    pub(crate) producer: Option<ServiceProducer>,
    pub(crate) ids: IdScheme,
    pub(crate) after_abort: AfterAbort,
    /// Applies to every fatal error of a producer. Without a restart, a new producer takes its place.
    pub(crate) after_fenced: AfterAbort,
    /// How often processing fails for the original records with these names.
    pub(crate) fails_on: BTreeMap<String, u32>,
    pub(crate) rebalances: RebalanceTime,
    pub(crate) restarts: u32,
    pub(crate) after_unknown_commit: AfterUnknownCommit,
    pub(crate) side_effect: Option<SideEffectConfig>,
    pub(crate) batch_records: usize,
    pub(crate) timeout_ms: i32,
    pub(crate) process_us: u64,
    pub(crate) commit_timeout_us: u64,
    pub(crate) auto_commit_us: u64,
    pub(crate) max_poll_us: u64,
    pub(crate) restart_ms: u64,
}

impl ServiceConfig {
    pub(crate) const fn is_transactional(&self) -> bool {
        matches!(self.producer, Some(ServiceProducer::V2 | ServiceProducer::Classic))
    }

    pub(super) fn changelog(&self) -> Option<&NamedTopic> {
        self.state.as_ref()?.changelog.as_ref()
    }

    pub(super) fn topic(&self, destination: Destination) -> &NamedTopic {
        match destination {
            Destination::Output(index) => &self.outputs[index],
            Destination::Changelog => self.changelog().expect("the service has a changelog"),
            Destination::Failures => {
                &self.on_failure.as_ref().expect("the service routes failures").topic
            }
        }
    }

    pub(super) fn input_index(&self, part: PartitionNumber) -> usize {
        self.inputs
            .iter()
            .position(|input| *input == part)
            .expect("the service reads the partition")
    }

    /// Returns the durations after which the service or its broker reacts differently, apart from the transaction timeout.
    pub(crate) fn timeouts_us(&self) -> impl Iterator<Item = u64> {
        let own = match self.assignment {
            AssignmentMode::Group => Some(self.max_poll_us),
            AssignmentMode::Share => Some(self.lock_ms * 1_000),
            AssignmentMode::Manual => None,
        };
        own.into_iter()
            .chain(self.is_transactional().then_some(self.commit_timeout_us))
            .chain(self.offsets.has_interval().then_some(self.auto_commit_us))
    }

    pub(super) fn written_topics(&self) -> impl Iterator<Item = &NamedTopic> {
        let failures = self.on_failure.iter().map(|route| &route.topic);
        self.outputs.iter().chain(self.changelog()).chain(failures)
    }

    pub(super) fn output_name(&self, part: PartitionNumber) -> &str {
        let topic = self.written_topics().find(|topic| topic.parts.contains(&part));
        &topic.expect("the service writes only to its outputs").name
    }
}
