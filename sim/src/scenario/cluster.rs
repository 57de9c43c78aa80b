//! Validates the `[cluster]` table of a scenario, and builds the plan of its world.

use std::collections::{BTreeMap, BTreeSet};

use super::features::Features;
use super::format::{ClusterEntry, ScenarioFile};
use super::members;
use super::source::{MS_MAX, ParseError, ParseResult, number, numbered};
use crate::history::PartitionNumber;
use crate::workloads::client::connections::ClientTimeouts;
use crate::workloads::{Client, Member, Producer};
use crate::world::plan::is_without_effect;
use crate::world::plan::properties::{HELD_REQUESTS, SHARED_SYNCS};
use crate::world::{BrokerPlan, BrokerProfile, WorldPlan, base_properties, broker_config};

const PARTITIONS_MAX: u16 = 1_000;
const GROUPS_MAX: u16 = 100;
const BROKERS_MAX: u16 = 16;

/// The validated `[cluster]` table.
#[derive(Clone, Copy, Debug)]
pub(super) struct ClusterSettings {
    /// The number of partitions and (next field) groups, without those of the group members.
    pub(super) partitions: PartitionNumber,
    pub(super) groups: u16,
    /// The number of partitions before the first that belongs to one producer.
    pub(super) shared_partitions: PartitionNumber,
    pub(super) outputs: PartitionNumber,
    pub(super) brokers: u16,
    pub(super) features: Features,
    /// The initial level of `transaction.version`.
    pub(super) txn_level: i16,
    /// The number of partitions of `__transaction_state`, and (next field) of `__consumer_offsets`.
    pub(super) txn_partitions: i32,
    pub(super) offsets_partitions: i32,
    /// Whether the file has a `[random]` table.
    pub(super) is_random: bool,
    pub(super) timeout_ms: i32,
    /// The longest transaction timeout of any service, and at least `timeout_ms`.
    longest_txn_ms: i32,
    pub(super) session_ms: i32,
    pub(super) has_bucket: bool,
    pub(super) has_members: bool,
    has_services: bool,
    pub(super) has_share_group: bool,
    /// Whether the file has a `[search]` table.
    pub(super) is_searched: bool,
    pub(super) skips_idle_requests: bool,
    work_ms: u64,
}

impl ClusterSettings {
    pub(super) fn parse(file: &ScenarioFile) -> ParseResult<Self> {
        let entry = &file.cluster;
        check_profile(file)?;
        let partitions = number(entry.partitions.as_ref(), 2, 1..=PARTITIONS_MAX)?;
        let owned = file.clients.iter().filter_map(|client| client.settings.get("own_partition"));
        let owned = owned.filter_map(|value| PartitionNumber::try_from(value.as_integer()?).ok());
        let properties: Vec<_> = checked_properties(entry)?.into_iter().collect();
        let config = broker_config(&[base_properties(), properties].concat()).unwrap_or_default();
        let timeout_ms = number(entry.timeout_ms.as_ref(), 3_000, 1..=i32::MAX)?;
        let of_services =
            file.services.iter().filter_map(|service| service.transaction_timeout_ms.as_ref());
        let longest_txn_ms = of_services.map(|ms| *ms.get_ref()).fold(timeout_ms, Ord::max);
        if let Some(key) = &entry.skip_idle_requests
            && file.services.is_empty()
        {
            return Err(ParseError::at(key, "this needs a [[service]]"));
        }
        // A service may have to wait for an abandoned transaction.
        let wait_ms = if file.services.is_empty() { 0 } else { longest_txn_ms.unsigned_abs() };
        Ok(Self {
            partitions,
            shared_partitions: owned.fold(partitions, Ord::min).max(1),
            outputs: number(entry.outputs.as_ref(), 1, 1..=PARTITIONS_MAX)?,
            features: Features::parse(&entry.features)?,
            txn_level: config.transaction_version,
            txn_partitions: config.transaction_state_log_num_partitions,
            offsets_partitions: config.offsets_topic_num_partitions,
            is_random: file.random.is_some(),
            groups: number(entry.groups.as_ref(), 1, 0..=GROUPS_MAX)?,
            brokers: number(entry.brokers.as_ref(), 1, 1..=BROKERS_MAX)?,
            timeout_ms,
            longest_txn_ms,
            session_ms: number(entry.session_ms.as_ref(), 1_000, 100..=60_000)?,
            work_ms: number(entry.work_ms.as_ref(), 60_000 + u64::from(wait_ms), 1..=MS_MAX)?,
            has_bucket: entry.bucket,
            is_searched: file.search.is_some(),
            skips_idle_requests: entry.skip_idle_requests.as_ref().is_some_and(|it| *it.get_ref()),
            has_members: file.clients.iter().any(|client| client.kind.get_ref() == members::KIND),
            has_services: !file.services.is_empty(),
            has_share_group: file
                .clients
                .iter()
                .any(|client| client.kind.get_ref() == members::SHARE_KIND),
        })
    }

    /// Returns the number of partitions, including the output partitions of the group members.
    pub(super) fn all_partitions(self) -> PartitionNumber {
        self.partitions + if self.has_members { self.outputs } else { 0 }
    }

    /// Returns the number of groups, including that of the group members.
    pub(super) fn all_groups(self) -> u16 {
        self.groups + u16::from(self.has_members)
    }

    /// Returns one duration between each two timeouts of the file, and one beyond them all.
    pub(super) fn durations_us(self, plan: &WorldPlan) -> Vec<u64> {
        let config = broker_config(&plan.properties).unwrap_or_default();
        let us = |ms: i32| u64::from(ms.unsigned_abs()) * 1_000;
        // The coordinator notices a timeout only at its next sweep.
        let sweep_us = crate::world::SWEEP_MS * 1_000;
        let clients = ClientTimeouts::default();
        let mut timeouts = BTreeSet::from([clients.request_us]);
        let mut longest_us = us(self.longest_txn_ms) + 2 * sweep_us;
        for client in &plan.clients {
            if let Some(service) = client.as_service().and_then(Member::service_config) {
                timeouts.extend(service.timeouts_us());
                timeouts
                    .extend(service.is_transactional().then(|| us(service.timeout_ms) + sweep_us));
                timeouts.insert(clients.delivery_us);
            } else if client.transactional_id().is_some() {
                timeouts.insert(us(self.timeout_ms) + sweep_us);
            }
            let delivery_us = client.get::<Producer>().map(|it| it.settings().delivery_us);
            timeouts.extend(delivery_us);
        }
        if self.has_members || self.has_services {
            timeouts.insert(us(self.session_ms));
            longest_us = longest_us.max(3 * us(self.session_ms));
        }
        if self.has_bucket {
            timeouts.insert(config.verdict_lease_ms * 1_000);
            longest_us = longest_us.max(2_000 * config.verdict_lease_ms);
        }
        let timeouts = Vec::from_iter(timeouts);
        let last_us = timeouts[timeouts.len() - 1];
        // A client gives up on a call only when its last attempt has timed out too.
        let beyond_us =
            if longest_us > last_us { longest_us } else { last_us + clients.request_us + sweep_us };
        let between = timeouts
            .array_windows()
            .map(|[shorter, longer]| shorter.midpoint(*longer) / 1_000 * 1_000);
        between.chain([beyond_us]).collect()
    }

    /// Returns the time that consumers need to react to a write. A group may have to rebalance first.
    pub(super) fn linger_us(self) -> u64 {
        if self.has_members { 2_000 * u64::from(self.session_ms.unsigned_abs()) } else { 2_000 }
    }

    pub(super) const fn is_clustered(self) -> bool {
        self.has_bucket || self.brokers > 1
    }

    pub(super) fn partition(self, name: &str) -> Result<PartitionNumber, String> {
        numbered("partition", 'p', name, self.all_partitions())
    }

    pub(super) fn group(self, name: &str) -> Result<u16, String> {
        numbered("group", 'g', name, self.all_groups())
    }

    pub(super) fn plan(self, entry: &ClusterEntry, clients: Vec<Client>) -> ParseResult<WorldPlan> {
        let mut properties = base_properties();
        if self.has_members || self.has_services {
            properties.extend(members::properties(self.session_ms));
        }
        let mut needed = self.features.properties();
        needed.extend(clients.iter().flat_map(|client| client.properties()));
        properties
            .extend(needed.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())));
        if let Some(profile) = entry.broker {
            properties.extend(profile.properties(self.has_bucket));
        } else if entry.low_latency == Some(true) {
            properties.extend(low_latency_properties());
        }
        if entry.first_epoch.is_some() {
            let epoch = number(entry.first_epoch.as_ref(), 0, 0..=i16::MAX - 1)?;
            properties.push(("sim.first.producer.epoch".to_owned(), epoch.to_string()));
        }
        properties.extend(checked_properties(entry)?);
        let legacy = entry.legacy_brokers.iter();
        let legacy =
            legacy.map(|broker| number(Some(broker), 0, 0..=self.brokers - 1).map(usize::from));
        let later_group_size = entry.later_group_size.as_ref();
        let later_group_size = later_group_size.map(|size| number(Some(size), 1, 1..=i32::MAX));
        let mut plan = WorldPlan {
            properties,
            parts: self.all_partitions(),
            groups: self.all_groups(),
            clients,
            work_us: self.work_ms * 1_000,
            pipeline: self.has_members,
            late_groups: entry.late_groups,
            timeout_ms: self.longest_txn_ms,
            brokers: BrokerPlan {
                count: self.brokers.into(),
                legacy: legacy.collect::<ParseResult<_>>()?,
                first_leader: 0,
                discovers_leaders: entry.discover_leaders || self.has_bucket,
                bucket: self.has_bucket,
            },
            later_group_size: later_group_size.transpose()?,
            ..WorldPlan::empty()
        };
        self.features.apply(&mut plan);
        Ok(plan)
    }
}

/// Rejects the keys that would contradict `cluster.broker`.
fn check_profile(file: &ScenarioFile) -> ParseResult<()> {
    let entry = &file.cluster;
    if entry.broker.is_none() {
        return Ok(());
    }
    if entry.low_latency.is_some() {
        return Err(ParseError::at(
            &file.title,
            "`broker` decides `low_latency`; remove one of them",
        ));
    }
    let mut keys = entry.properties.keys();
    match keys.find(|key| BrokerProfile::PROPERTIES.contains(&key.get_ref().as_str())) {
        Some(key) => Err(ParseError::at(key, "`broker` decides this property; remove one of them")),
        None => Ok(()),
    }
}

/// Returns the properties with which a broker holds requests and shares syncs, as the server does.
pub(super) fn low_latency_properties() -> [(String, String); 2] {
    [SHARED_SYNCS, HELD_REQUESTS].map(|key| (key.to_owned(), "1".to_owned()))
}

fn checked_properties(entry: &ClusterEntry) -> ParseResult<BTreeMap<String, String>> {
    // Saved files name older bucket formats, also for a restart, but brokers write only one.
    let kept = entry
        .properties
        .iter()
        .filter(|(key, _)| !key.get_ref().ends_with("verdict.bucket.format"));
    let checked = kept.map(|(key, value)| {
        let value = match value {
            toml::Value::String(text) => text.clone(),
            toml::Value::Array(_) | toml::Value::Table(_) => {
                return Err(ParseError::at(
                    key,
                    "expected a string, a number or a boolean; quote a name that has dots",
                ));
            }
            other => other.to_string(),
        };
        if let Some(hint) = super::client_properties::hint(key.get_ref())
            .filter(|_| key.get_ref().contains('.') || key.get_ref() == "acks")
        {
            return Err(ParseError::at(key, format!("{key} is a property of a client; {hint}")));
        }
        if is_without_effect(key.get_ref()) {
            let message = format!("the simulator cannot apply {key}; remove it");
            return Err(ParseError::at(key, message));
        }
        let property = (key.get_ref().clone(), value);
        broker_config(core::slice::from_ref(&property))
            .map_err(|error| ParseError::at(key, error))?;
        Ok(property)
    });
    checked.collect()
}
