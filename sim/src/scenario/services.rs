//! The `[[service]]` tables, which describe applications that read from topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Deserialize;
use toml::Spanned;

use super::clients::check_name;
use super::cluster::ClusterSettings;
use super::format::{ScenarioFile, Text};
use super::source::{ParseError, ParseResult, number};
use super::topics::{Topology, check_own_name};
use crate::history::{ClientId, GroupProtocol};
use crate::workloads::member::default_request_ms;
use crate::workloads::service::{
    AfterAbort, AfterUnknownCommit, AssignmentMode, CommittedOffset, FailureRoute, FailureWrite,
    IdScheme, Isolation, OffsetPolicy, OffsetReset, Partitioner, RebalanceTime, ServiceConfig,
    ServiceProducer, SideEffectConfig, StateConfig, StateStore, Uncommitted, WorkersConfig,
};
use crate::workloads::{Member, MemberPlan, MemberTimeouts, ProducerKind};

const SERVICES_MAX: usize = 10;
const INSTANCES_MAX: usize = 10;
const DURATION_MS_MAX: u64 = 60_000;
/// The default of `transaction.max.timeout.ms`.
const TIMEOUT_MS_MAX: i32 = 900_000;

/// A `[[service]]` table.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ServiceEntry {
    pub(super) name: Text,
    pub(super) reads: Vec<Text>,
    #[serde(default)]
    pub(super) writes: Vec<Text>,
    side_effect: Option<Spanned<SideEffectConfig>>,
    partition_by: Option<Spanned<Partitioner>>,
    on_failure: Option<Spanned<FailureEntry>>,
    state: Option<Spanned<StateEntry>>,
    workers: Option<Spanned<WorkersConfig>>,
    lock_ms: Option<Spanned<u64>>,
    instances: Option<Spanned<usize>>,
    start_ms: Option<Spanned<Vec<u64>>>,
    pub(super) group: Option<Text>,
    #[serde(default)]
    assignment: AssignmentMode,
    protocol: Option<Spanned<GroupProtocol>>,
    static_members: Option<Spanned<bool>>,
    #[serde(default)]
    isolation: Isolation,
    #[serde(default)]
    auto_offset_reset: OffsetReset,
    offsets: Option<Spanned<OffsetPolicy>>,
    committed_offset: Option<Spanned<CommittedOffset>>,
    send_offsets: Option<Spanned<bool>>,
    require_stable: Option<bool>,
    flush: Option<Spanned<bool>>,
    group_metadata: Option<Spanned<bool>>,
    producer: Option<Spanned<ServiceProducer>>,
    transactional_id: Option<Spanned<IdScheme>>,
    pub(super) id: Option<Text>,
    after_abort: Option<Spanned<AfterAbort>>,
    after_unknown_commit: Option<Spanned<AfterUnknownCommit>>,
    batch: Option<Spanned<usize>>,
    process_ms: Option<Spanned<u64>>,
    commit_timeout_ms: Option<Spanned<u64>>,
    auto_commit_ms: Option<Spanned<u64>>,
    max_poll_ms: Option<Spanned<u64>>,
    restart_ms: Option<Spanned<u64>>,
    restarts: Option<Spanned<u32>>,
    after_fenced: Option<Spanned<AfterAbort>>,
    rebalances: Option<Spanned<RebalanceTime>>,
    pub(super) transaction_timeout_ms: Option<Spanned<i32>>,
    #[serde(default)]
    pub(super) fails_on: BTreeMap<Text, u32>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table such as { topic = \"dead-letters\" }")]
struct FailureEntry {
    topic: Text,
    #[serde(default)]
    when: FailureWrite,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table such as { changelog = \"counts\" }")]
struct StateEntry {
    #[serde(default)]
    store: StateStore,
    changelog: Option<Text>,
    #[serde(default)]
    after_abort: Uncommitted,
    after_crash: Option<Spanned<Uncommitted>>,
    #[serde(default)]
    deduplicate: bool,
}

/// An instance, and the name by which a file refers to it.
pub(super) struct NamedInstance<'a> {
    pub(super) name: String,
    pub(super) service: &'a Text,
    pub(super) member: Member,
    /// The transactional IDs that it can have at its first start.
    pub(super) ids: Vec<String>,
}

fn value<T: Copy>(key: Option<&Spanned<T>>) -> Option<T> {
    key.map(|value| *value.get_ref())
}

/// Rejects a key that the service would ignore.
fn require<T>(key: Option<&Spanned<T>>, applies: bool, needs: &str) -> ParseResult<()> {
    let unused = key.filter(|_| !applies);
    unused.map_or(Ok(()), |key| Err(ParseError::at(key, format!("this needs {needs}"))))
}

/// Builds the instances of all services, and numbers them from `first`.
pub(super) fn instances<'a>(
    file: &'a ScenarioFile,
    topology: &Topology,
    cluster: ClusterSettings,
    first: ClientId,
) -> ParseResult<Vec<NamedInstance<'a>>> {
    let mut all = Vec::new();
    for (at, entry) in file.services.iter().enumerate() {
        check_neighbours(file, at, cluster)?;
        let config = Arc::new(entry.config(topology, cluster)?);
        entry.check_keys(&config)?;
        entry.check_processing(&config)?;
        for index in 0..config.instances {
            let client = first + all.len() as ClientId;
            let plan = entry.member_plan(&config, cluster, client);
            let start_ms = entry.start_ms.as_ref().map_or(0, |starts| starts.get_ref()[index]);
            let member = Member::of_service(client, plan, config.clone(), index, start_ms * 1_000);
            let suffix =
                if config.instances > 1 { format!("-{}", index + 1) } else { String::new() };
            all.push(NamedInstance {
                name: format!("{}{suffix}", config.name),
                service: &entry.name,
                member,
                ids: transactional_ids(&config, index, topology),
            });
        }
    }
    Ok(all)
}

fn transactional_ids(config: &ServiceConfig, index: usize, topology: &Topology) -> Vec<String> {
    let name = &config.name;
    match config.ids {
        _ if !config.is_transactional() => Vec::new(),
        IdScheme::Shared => vec![config.shared_id.clone()],
        IdScheme::PerInstance => vec![format!("{name}-{}", index + 1)],
        IdScheme::NewAtEachStart => vec![format!("{name}-start-{}", index + 1)],
        IdScheme::PerPartition => config
            .inputs
            .iter()
            .map(|part| format!("{name}-{}", topology.names.partition(*part)))
            .collect(),
    }
}

/// Returns the topics and side effects that the records of a topic lead to.
pub(super) fn downstream<'a>(services: &'a [ServiceEntry], topic: &'a str) -> Vec<&'a str> {
    let mut found: Vec<&str> = Vec::new();
    let mut unvisited = vec![topic];
    while let Some(topic) = unvisited.pop() {
        for service in services
            .iter()
            .filter(|service| service.reads.iter().any(|read| read.get_ref() == topic))
        {
            let effect = service.effect_name();
            for name in service.written_topics().map(|name| name.get_ref().as_str()).chain(effect) {
                if !found.contains(&name) {
                    found.push(name);
                    unvisited.push(name);
                }
            }
        }
    }
    found
}

/// Rejects a service that does not fit the rest of its file.
fn check_neighbours(file: &ScenarioFile, at: usize, cluster: ClusterSettings) -> ParseResult<()> {
    let entry = &file.services[at];
    check_own_name(&entry.name)?;
    let group =
        |service: &ServiceEntry| service.group.as_ref().unwrap_or(&service.name).get_ref().clone();
    let earlier = &file.services[..at];
    let is_mixed = |other: &ServiceEntry| {
        group(other) == group(entry)
            && (other.reads != entry.reads || other.assignment != entry.assignment)
    };
    let has_cycle = |topic: &Text| {
        downstream(&file.services, topic.get_ref()).contains(&topic.get_ref().as_str())
    };
    let rules = [
        (at >= SERVICES_MAX, "the limit is 10 services"),
        (earlier.iter().any(|other| other.name == entry.name), "another service has the same name"),
        (
            earlier.iter().any(is_mixed),
            "the services of one group need the same `reads` and `assignment`",
        ),
        (entry.reads.is_empty(), "the service reads no topic"),
        (entry.reads.iter().any(has_cycle), "the service would read its own output for ever"),
        (
            cluster.is_clustered() && !cluster.has_bucket,
            "a service needs a single broker or a bucket",
        ),
        (cluster.has_members, "a file with services cannot have a client with kind = \"member\""),
        (!file.cluster.features.is_empty(), "a file with services cannot have cluster.features"),
        (file.cluster.late_groups, "a file with services cannot have cluster.late_groups"),
    ];
    let broken = rules.into_iter().find(|(is_broken, _)| *is_broken);
    broken.map_or(Ok(()), |(_, message)| Err(ParseError::at(&entry.name, message)))
}

impl ServiceEntry {
    pub(super) fn written_topics(&self) -> impl Iterator<Item = &Text> {
        let changelog = self.state.as_ref().and_then(|it| it.get_ref().changelog.as_ref());
        self.writes
            .iter()
            .chain(changelog)
            .chain(self.on_failure.as_ref().map(|it| &it.get_ref().topic))
    }

    pub(super) const fn has_state(&self) -> bool {
        self.state.is_some()
    }

    fn inputs(&self, topology: &Topology) -> ParseResult<Vec<crate::history::PartitionNumber>> {
        let mut inputs = std::collections::BTreeSet::new();
        for name in &self.reads {
            inputs.extend(topology.topic(name)?.parts.clone());
        }
        Ok(inputs.into_iter().collect())
    }

    fn outputs(&self, topology: &Topology) -> ParseResult<Vec<crate::workloads::NamedTopic>> {
        self.writes.iter().map(|name| topology.topic(name).cloned()).collect()
    }

    fn failure_route(&self, topology: &Topology) -> ParseResult<Option<FailureRoute>> {
        let Some(entry) = self.on_failure.as_ref().map(Spanned::get_ref) else { return Ok(None) };
        Ok(Some(FailureRoute { topic: topology.topic(&entry.topic)?.clone(), when: entry.when }))
    }

    fn state_config(&self, topology: &Topology, inputs: usize) -> ParseResult<Option<StateConfig>> {
        let Some(entry) = self.state.as_ref().map(Spanned::get_ref) else { return Ok(None) };
        require(entry.after_crash.as_ref(), entry.store == StateStore::Disk, "store = \"disk\"")?;
        let changelog =
            entry.changelog.as_ref().map(|name| topology.topic(name).cloned()).transpose()?;
        require(
            entry.changelog.as_ref(),
            changelog.as_ref().is_none_or(|it| it.parts.len() == inputs),
            "one partition for each that the service reads",
        )?;
        Ok(Some(StateConfig {
            store: entry.store,
            deduplicates: entry.deduplicate,
            changelog,
            after_abort: entry.after_abort,
            after_crash: value(entry.after_crash.as_ref()).unwrap_or_default(),
        }))
    }

    /// Rejects the combinations of state, workers, failures and share groups that have no model.
    fn check_processing(&self, config: &ServiceConfig) -> ParseResult<()> {
        const ONE_OWNER: &str =
            "a consumer that owns its partitions, which one in a share group does not";
        let is_shared = config.assignment == AssignmentMode::Share;
        require(self.partition_by.as_ref(), config.producer.is_some(), "a topic in `writes`")?;
        require(self.on_failure.as_ref(), !self.fails_on.is_empty(), "a record in `fails_on`")?;
        require(self.lock_ms.as_ref(), is_shared, "assignment = \"share\"")?;
        require(self.state.as_ref(), !is_shared, ONE_OWNER)?;
        require(self.workers.as_ref(), !is_shared, ONE_OWNER)?;
        require(self.committed_offset.as_ref(), !is_shared, ONE_OWNER)?;
        require(
            self.transactional_id.as_ref(),
            !is_shared || config.ids != IdScheme::PerPartition,
            ONE_OWNER,
        )?;
        require(
            self.offsets.as_ref(),
            !is_shared || matches!(config.offsets, OffsetPolicy::After | OffsetPolicy::Before),
            "\"after\" or \"before\", because an acknowledgement is a request of its own",
        )?;
        let commits_itself =
            matches!(config.offsets, OffsetPolicy::Automatic | OffsetPolicy::Background);
        require(
            self.after_abort.as_ref(),
            commits_itself || config.after_abort != AfterAbort::Close,
            "automatic commits, without which it is the same as \"restart\"",
        )?;
        require(
            self.after_fenced.as_ref(),
            config.after_fenced != AfterAbort::Close,
            "\"restart\", \"rewind\" or \"continue\"",
        )?;
        require(
            self.send_offsets.as_ref(),
            commits_itself && config.is_transactional(),
            "a transactional producer, and offsets = \"automatic\" or \"background\"",
        )?;
        require(
            self.workers.as_ref(),
            config.workers.is_none_or(|it| (2..=config.batch_records.min(100)).contains(&it.count)),
            "a count from 2 to 100, and no smaller `batch`",
        )?;
        require(
            self.workers.as_ref(),
            config.offsets != OffsetPolicy::Background,
            "another value of `offsets`; \"before\" commits records that no worker has finished, and \"periodic\" does not",
        )
    }

    pub(super) fn effect_name(&self) -> Option<&str> {
        self.side_effect.as_ref().map(|effect| effect.get_ref().name.as_str())
    }

    fn config(&self, topology: &Topology, cluster: ClusterSettings) -> ParseResult<ServiceConfig> {
        let us = |key: &Option<Spanned<u64>>, default, least| {
            number(key.as_ref(), default, least..=DURATION_MS_MAX).map(|ms| ms * 1_000)
        };
        let inputs = self.inputs(topology)?;
        let offsets = value(self.offsets.as_ref());
        let needs_producer =
            self.written_topics().next().is_some() || offsets == Some(OffsetPolicy::InTransaction);
        require(
            self.producer.as_ref(),
            needs_producer,
            "a topic in `writes`; without one, the service has no producer",
        )?;
        let producer = value(self.producer.as_ref()).unwrap_or(ServiceProducer::V2);
        let is_transactional =
            needs_producer && matches!(producer, ServiceProducer::V2 | ServiceProducer::Classic);
        let offsets =
            offsets.unwrap_or(if is_transactional && self.assignment != AssignmentMode::Share {
                OffsetPolicy::InTransaction
            } else {
                OffsetPolicy::After
            });
        let group = self.group.as_ref().unwrap_or(&self.name).get_ref();
        Ok(ServiceConfig {
            name: self.name.get_ref().clone(),
            group: topology.group(group).expect("the group of each service has a number"),
            partitioner: value(self.partition_by.as_ref()).unwrap_or_default(),
            on_failure: self.failure_route(topology)?,
            state: self.state_config(topology, inputs.len())?,
            workers: value(self.workers.as_ref()),
            lock_ms: us(&self.lock_ms, 2_000, 1_000)? / 1_000,
            inputs,
            outputs: self.outputs(topology)?,
            instances: number(self.instances.as_ref(), 1, 1..=INSTANCES_MAX)?,
            assignment: self.assignment,
            isolation: self.isolation,
            reset: self.auto_offset_reset,
            offsets,
            sends_offsets: offsets == OffsetPolicy::InTransaction || self.sends_offsets_too(),
            committed_offset: value(self.committed_offset.as_ref()).unwrap_or_default(),
            flushes: value(self.flush.as_ref()).unwrap_or(true),
            requires_stable: self.require_stable.unwrap_or(true),
            sends_group_metadata: value(self.group_metadata.as_ref()).unwrap_or(true),
            producer: needs_producer.then_some(producer),
            ids: value(self.transactional_id.as_ref())
                .or(self.id.as_ref().map(|_| IdScheme::Shared))
                .unwrap_or_default(),
            shared_id: self.id.as_ref().unwrap_or(&self.name).get_ref().clone(),
            after_abort: value(self.after_abort.as_ref()).unwrap_or_default(),
            after_fenced: value(self.after_fenced.as_ref()).unwrap_or(AfterAbort::Restart),
            fails_on: self.failure_counts(),
            rebalances: value(self.rebalances.as_ref()).unwrap_or_default(),
            restarts: number(self.restarts.as_ref(), 8, 0..=100)?,
            after_unknown_commit: value(self.after_unknown_commit.as_ref()).unwrap_or_default(),
            side_effect: self.checked_side_effect(topology)?,
            batch_records: number(
                self.batch.as_ref(),
                value(self.workers.as_ref()).map_or(1, |it| it.count),
                1..=1_000,
            )?,
            timeout_ms: number(
                self.transaction_timeout_ms.as_ref(),
                cluster.timeout_ms,
                1..=TIMEOUT_MS_MAX,
            )?,
            process_us: us(&self.process_ms, 0, 0)?,
            commit_timeout_us: us(&self.commit_timeout_ms, 1_000, 1)?,
            auto_commit_us: us(&self.auto_commit_ms, 500, 1)?,
            max_poll_us: us(&self.max_poll_ms, 5_000, 100)?,
            restart_ms: us(&self.restart_ms, 100, 1)? / 1_000,
        })
    }

    fn sends_offsets_too(&self) -> bool {
        value(self.send_offsets.as_ref()) == Some(true)
    }

    fn failure_counts(&self) -> BTreeMap<String, u32> {
        self.fails_on.iter().map(|(name, times)| (name.get_ref().clone(), *times)).collect()
    }

    fn checked_side_effect(&self, topology: &Topology) -> ParseResult<Option<SideEffectConfig>> {
        let Some(effect) = &self.side_effect else { return Ok(None) };
        let name = &effect.get_ref().name;
        check_name(name).map_err(|message| ParseError::at(effect, message))?;
        if topology.topics.iter().any(|topic| topic.name == *name) {
            return Err(ParseError::at(effect, "a topic has the same name"));
        }
        Ok(Some(effect.get_ref().clone()))
    }

    fn check_keys(&self, config: &ServiceConfig) -> ParseResult<()> {
        const TRANSACTIONS: &str = "a v2 or classic producer";
        const GROUP: &str = "assignment = \"group\"";
        let is_transactional = config.is_transactional();
        let is_member = config.assignment == AssignmentMode::Group;
        let has_txn_offsets = config.offsets == OffsetPolicy::InTransaction;
        let is_automatic = config.offsets.has_interval();
        let is_stored = config.offsets == OffsetPolicy::WithSideEffect;
        require(self.offsets.as_ref(), is_transactional || !has_txn_offsets, TRANSACTIONS)?;
        require(
            self.offsets.as_ref(),
            config.side_effect.is_some() || !is_stored,
            "a side_effect",
        )?;
        require(self.transactional_id.as_ref(), is_transactional, TRANSACTIONS)?;
        require(self.id.as_ref(), is_transactional, TRANSACTIONS)?;
        require(
            self.id.as_ref(),
            config.ids == IdScheme::Shared,
            "transactional_id = \"shared\", or no such key",
        )?;
        require(
            self.id.as_ref(),
            (1..=i16::MAX as usize).contains(&config.shared_id.len()),
            "1 to 32767 bytes",
        )?;
        require(self.after_unknown_commit.as_ref(), is_transactional, TRANSACTIONS)?;
        require(self.after_fenced.as_ref(), is_transactional, TRANSACTIONS)?;
        require(self.transaction_timeout_ms.as_ref(), is_transactional, TRANSACTIONS)?;
        require(self.rebalances.as_ref(), is_member, GROUP)?;
        require(self.commit_timeout_ms.as_ref(), is_transactional, TRANSACTIONS)?;
        require(
            self.group_metadata.as_ref(),
            config.sends_offsets,
            "offsets = \"in-transaction\"",
        )?;
        require(
            self.auto_commit_ms.as_ref(),
            is_automatic,
            "offsets = \"automatic\", \"background\" or \"periodic\"",
        )?;
        require(
            self.flush.as_ref(),
            config.producer.is_some() && !is_transactional,
            "an idempotent or plain producer, because a transaction flushes when it commits",
        )?;
        require(self.committed_offset.as_ref(), !is_automatic, "offsets that the service commits")?;
        require(self.group_metadata.as_ref(), is_member, GROUP)?;
        require(self.protocol.as_ref(), is_member, GROUP)?;
        require(self.static_members.as_ref(), is_member, GROUP)?;
        require(self.max_poll_ms.as_ref(), is_member, GROUP)?;
        let starts = self.start_ms.as_ref().map_or(&[][..], |starts| starts.get_ref());
        let has_starts =
            starts.len() == config.instances && starts.iter().all(|ms| *ms <= DURATION_MS_MAX);
        require(self.start_ms.as_ref(), has_starts, "one time of at most 60000 for each instance")?;
        let has_inputs =
            config.assignment != AssignmentMode::Manual || config.instances <= config.inputs.len();
        require(
            self.instances.as_ref(),
            has_inputs,
            "a partition for each instance that assigns its own",
        )
    }

    fn member_plan(
        &self,
        config: &ServiceConfig,
        cluster: ClusterSettings,
        client: ClientId,
    ) -> MemberPlan {
        let rebalance_ms = (config.max_poll_us / 1_000) as i32;
        MemberPlan {
            group: config.group,
            inputs: cluster.partitions,
            // The service has its own producers.
            outputs: (0, 1),
            kind: ProducerKind::V2,
            id: (String::new(), 0),
            timeout_ms: config.timeout_ms,
            instance: value(self.static_members.as_ref()).unwrap_or(false).then_some(client.into()),
            protocol: value(self.protocol.as_ref()).unwrap_or(GroupProtocol::Classic),
            switches: false,
            heartbeat_version: 1,
            timeouts: MemberTimeouts { session_ms: cluster.session_ms, rebalance_ms },
            consumer_session_ms: cluster.session_ms,
            join_version: 9,
            request_us: default_request_ms(rebalance_ms) * 1_000,
            survives: false,
            script: None,
        }
    }
}
