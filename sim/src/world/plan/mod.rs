//! Generates the plan of a world: broker configuration, clients and their steps, and fault rates.

pub(crate) mod broker_profile;
mod clients;
mod group;
mod os_durability;
pub(crate) mod properties;
mod real_clients;
pub(crate) mod removals;
pub(crate) mod replacement;
pub(crate) mod restart_config;
mod server_paths;
pub(crate) mod size;
mod themes;
mod two_phase;

use verdict_core::config::BrokerConfig;
use verdict_core::node::StateKind;

use self::group::GroupPlan;
use self::os_durability::draw_durability;
use self::properties::{DAYS_PASS, HELD_REQUESTS, PRODUCER_EXPIRY, SHARED_SYNCS};
use self::replacement::PlannedReplacement;
use self::restart_config::{draw_restart_overrides, is_override};
use self::size::{SizeRanges, WorldOverrides, WorldSize, draw_in_range};
use self::two_phase::{draw_levels, draw_two_phase};
use crate::env::cluster::SimCluster;
use crate::faults::choices::{ChoiceSource, Choices, Label, one_of};
use crate::faults::{Fault, FaultProfile, Pacing};
use crate::history::{ClientId, PartitionNumber};
use crate::workloads::modelled::RETENTION_CHECKS;
use crate::workloads::spec::Setup;
use crate::workloads::{
    AdminClient, Client, ClientOp, ConformanceClient, OPTIONAL, acl, insert_sleep,
};

/// The parameters of a world that are fixed before it starts.
#[derive(Clone, Debug)]
pub struct WorldPlan {
    /// The broker properties, with Kafka's names.
    pub properties: Vec<(String, String)>,
    /// The number of partitions of the topic.
    pub(crate) parts: PartitionNumber,
    /// The number of groups that commit offsets.
    pub(crate) groups: u16,
    /// The clients, starting with client 1. Client 0 is the auditor, which is not in this list.
    pub(crate) clients: Vec<Client>,
    /// The fault rates.
    pub profile: FaultProfile,
    /// The latest time at which faults stop, in microseconds.
    pub(crate) work_us: u64,
    /// The multiplier for the idle time of background clients; 1 in a large world.
    pub(crate) idle_factor: u64,
    /// The multiplier for the fault rates in `profile` during the work phase.
    pub intensity: u32,
    /// Whether producer state expires within the run.
    pub forgets_producers: bool,
    /// Whether producer epochs are advanced to near exhaustion at the first clean shutdown.
    pub(crate) ages_epochs: bool,
    /// The probability, out of 10,000, that the checkpoint is lost when a crash leaves a hole in a
    /// log. It is 0 in large worlds, where holes are frequent.
    pub(crate) checkpoint_loss_with_gap: u32,
    /// `Some` if the clients' topic is compacted. The value is whether tombstones expire within the
    /// run.
    pub(crate) compacts: Option<bool>,
    /// Whether the last group has members that run a consume-transform-produce loop.
    pub pipeline: bool,
    /// Whether `__consumer_offsets` is created on demand, by the first client that needs it.
    pub(crate) late_groups: bool,
    /// The transaction timeout, in ms.
    pub(crate) timeout_ms: i32,
    /// `group.max.size` from the second incarnation of a node on, as if an operator had changed it.
    pub(crate) later_group_size: Option<i32>,
    /// Whether power loss is injected with `durability=os`.
    pub(crate) loses_power: bool,
    /// Whether the data directory contains a directory that the broker does not own.
    pub(crate) has_unknown_dir: bool,
    /// Whether the disk acknowledges syncs without performing them. This is the canary, which the
    /// oracles must detect.
    pub(crate) lying_disk: bool,
    /// The brokers.
    pub brokers: BrokerPlan,
    pub(crate) replacement: Option<PlannedReplacement>,
}

impl WorldPlan {
    /// Returns a plan with one broker, no clients and no faults.
    #[must_use]
    pub(crate) fn empty() -> Self {
        Self {
            properties: Vec::new(),
            parts: 1,
            groups: 0,
            clients: Vec::new(),
            profile: FaultProfile::no_faults(),
            work_us: 0,
            idle_factor: 1,
            intensity: 1,
            forgets_producers: false,
            ages_epochs: false,
            checkpoint_loss_with_gap: 0,
            compacts: None,
            pipeline: false,
            late_groups: false,
            timeout_ms: 0,
            later_group_size: None,
            loses_power: false,
            has_unknown_dir: false,
            lying_disk: false,
            replacement: None,
            brokers: BrokerPlan { count: 1, ..BrokerPlan::default() },
        }
    }

    /// Returns a plan that only runs one conformance check, without faults.
    #[must_use]
    pub fn of_check(check: u32) -> Self {
        let clients = vec![Client::new(ConformanceClient::new(vec![check]))];
        Self { properties: base_properties(), clients, ..Self::empty() }
    }

    /// Returns whether a client has a transactional id.
    #[must_use]
    pub fn has_transactional_ids(&self) -> bool {
        self.clients.iter().any(|client| client.transactional_id().is_some())
    }
}

/// The number of brokers and their cluster configuration.
#[derive(Clone, Debug, Default)]
pub struct BrokerPlan {
    /// The number of brokers. A single broker without a bucket is standalone.
    pub count: usize,
    /// The indexes of the older brokers that do not support WriteTxnMarkers v2 (KIP-1228).
    pub legacy: Vec<usize>,
    /// The leader of the first partition of `__transaction_state`. The other partitions are
    /// assigned round-robin.
    pub first_leader: usize,
    /// Whether clients discover leaders with Metadata and FindCoordinator requests. Otherwise the
    /// world provides them.
    pub discovers_leaders: bool,
    /// Whether the brokers store their logs in a bucket.
    pub bucket: bool,
}

impl BrokerPlan {
    /// Returns a standalone broker, or one to three brokers with a bucket in one world in five.
    /// Seeds generate no cluster without a bucket, because the server has no such mode.
    fn draw(
        choices: &mut ChoiceSource,
        overrides: WorldOverrides,
        profile: &mut FaultProfile,
        set: &mut impl FnMut(&str, String),
    ) -> Self {
        let bucket_choice = match overrides.bucket.or_else(|| overrides.os.map(|_| false)) {
            None => choices.below(Label::Bucket, 10),
            Some(bucket_choice) => {
                choices.force(Label::Bucket, 10, if bucket_choice { 9 } else { 0 })
            }
        };
        if bucket_choice < if profile.pacing.is_enabled() { 8 } else { 9 } {
            return Self { count: 1, ..Self::default() };
        }
        let count = 1 + choices.below(Label::Bucket, 3) as usize;
        profile.draw_between_brokers(choices);
        // A clustered broker only reads logs that it has written since it became the leader.
        for fault in [Fault::NewerRecord, Fault::LoseCheckpoints] {
            profile.set_rate(fault, 0);
        }
        // A broker needs several bucket round trips before it leads a partition, so cap the crash
        // rate.
        profile.set_rate(Fault::CrashBroker, profile.rate_of(Fault::CrashBroker).min(40));
        let lease_ms = restart_config::LEASES_MS[choices.below(Label::Bucket, 3) as usize];
        set("verdict.lease.ms", lease_ms.to_string());
        restart_config::draw_leases(choices, count, lease_ms, set);
        restart_config::draw_short_leases(choices, count, lease_ms, set);
        restart_config::draw_cordon(choices, set);
        let interval = [128, 2, 5, 16][choices.below(Label::RestartConfig, 4) as usize];
        set("sim.metadata.snapshot.interval", interval.to_string());
        set("verdict.bucket.poll.ms", (lease_ms / 6).to_string());
        let linger_ms = [5, 0, 50][choices.below(Label::Bucket, 3) as usize];
        set("verdict.bucket.linger.ms", linger_ms.to_string());
        if linger_ms == 0 {
            // The journals stay in the same simulated bucket, but each join checks that.
            set("verdict.bucket.journal", "journals".to_owned());
        }
        let cache_bytes = [1 << 30, 0, 2_000][choices.below(Label::Bucket, 3) as usize];
        set("verdict.bucket.cache.bytes", cache_bytes.to_string());
        if count > 1 && choices.below(Label::Racks, 3) == 2 {
            set("broker.rack", "zone".to_owned());
        }
        Self { count, legacy: Vec::new(), first_leader: 0, discovers_leaders: true, bucket: true }
    }
}

/// The interval between checks for timed-out transactions in every world, in ms.
pub const SWEEP_MS: u64 = 200;
/// The interval between checks for expired state in a world in which days pass, in ms.
pub(crate) const EXPIRATION_CHECK_MS: u64 = 500;

/// Returns the base properties of every world: few internal partitions, a small journal and
/// frequent checks for timed-out transactions.
#[must_use]
pub fn base_properties() -> Vec<(String, String)> {
    [
        ("offsets.topic.num.partitions", "2".to_owned()),
        ("transaction.state.log.num.partitions", "2".to_owned()),
        ("transaction.abort.timed.out.transaction.cleanup.interval.ms", SWEEP_MS.to_string()),
        ("num.partitions", "1".to_owned()),
        ("sim.journal.bytes", "65536".to_owned()),
        ("verdict.direct.write.bytes", i64::MAX.to_string()),
    ]
    .into_iter()
    .map(|(key, value)| (key.to_owned(), value))
    .collect()
}

/// Builds a broker configuration from properties.
///
/// # Errors
///
/// Returns an error if the core rejects one of the properties.
pub fn broker_config(properties: &[(String, String)]) -> Result<BrokerConfig, String> {
    let mut config = BrokerConfig::default();
    for (key, value) in properties.iter().filter(|(key, _)| !is_override(key)) {
        set_property(&mut config, key, value)?;
    }
    Ok(config)
}

/// Returns whether a simulated broker would accept a property and ignore it.
pub(crate) fn is_without_effect(key: &str) -> bool {
    // The core reads these, although the server defines them.
    const READ_BY_CORE: [&str; 5] = [
        "cordoned.log.dirs",
        "verdict.bucket.journal",
        "verdict.cluster.id",
        "verdict.deletion.protection",
        "verdict.retention.pause.ms",
    ];
    let name = restart_config::without_prefixes(key);
    verdict_core::config::is_ignored(name)
        && !READ_BY_CORE.contains(&name)
        && limited_state(name).is_none()
}

fn limited_state(property: &str) -> Option<StateKind> {
    StateKind::ALL.iter().copied().find(|kind| kind.property() == property)
}

/// Sets one property.
pub(super) fn set_property(
    config: &mut BrokerConfig,
    key: &str,
    value: &str,
) -> Result<(), String> {
    let number = || value.parse().map_err(|error| format!("{key}={value}: {error}"));
    match key {
        // These bypass the minimum values of the real properties, so that the journal wraps and
        // segments roll within a short run.
        "sim.journal.bytes" => config.verdict_journal_bytes = number()?,
        "sim.metadata.snapshot.interval" => config.metadata_snapshot_interval = number()?,
        "sim.first.producer.epoch" => {
            config.first_producer_epoch = number()?.min(i16::MAX as u64 - 1) as i16;
        }
        replacement::REPLACED_MS => {}
        _ if let Some(kind) = limited_state(key) => {
            config.limits.set_state_bytes(kind, number()?);
        }
        HELD_REQUESTS => config.holds_txn_requests = number()? > 0,
        SHARED_SYNCS => config.shares_txn_syncs = number()? > 0,
        // The limit applies only to requests.
        "sim.memory.bytes" => {
            config.verdict_inflight_bytes = (number()? / 16).max(1);
            config.limits.request_bytes = number()? / 8;
        }
        "sim.segment.bytes.max" => config.segment_bytes_max = number()? as _,
        "sim.segment.bytes" => config.log_segment_bytes = number()? as _,
        _ => config.set(key, value).map_err(|error| format!("{key}={value}: {error}"))?,
    }
    Ok(())
}

/// Adds the work beside that of the main clients: small batches, checks, restarts and optional workloads.
fn draw_extra_work(
    choices: &mut ChoiceSource,
    params: &WorldParams,
    parts: PartitionNumber,
    has_bucket: bool,
    properties: &mut Vec<(String, String)>,
    clients: &mut Vec<Client>,
) {
    draw_small_batches(choices, properties, clients);
    draw_checking_clients(choices, params, properties, clients);
    draw_restarts(choices, params.standalone, properties);
    if (params.standalone || has_bucket) && !params.loses_power {
        draw_optional_workloads(choices, params, parts, properties, clients);
    }
}

impl WorldPlan {
    /// Generates a standard world: clients, their steps, the configuration and a random subset of
    /// faults. Parameters that are set in `given` are not chosen at random.
    #[must_use]
    pub fn draw(choices: &mut ChoiceSource, overrides: WorldOverrides) -> Self {
        let size = WorldSize::draw(choices, overrides.size);
        let scale = size.scale();
        let mut profile = FaultProfile::draw(choices);
        profile.pacing = Pacing::draw(choices, size == WorldSize::Large);
        let parts = draw_in_range(choices, Label::Size, scale.parts) as PartitionNumber;
        let groups = draw_in_range(choices, Label::Size, scale.groups) as u16;
        let timeout_ms = draw_in_range(choices, Label::Size, scale.timeout_ms) as i32;
        let mut properties = base_properties();
        let mut set = |key: &str, value: String| properties.push((key.to_owned(), value));
        draw_store(choices, &scale, &mut set);
        let mut txn = TransactionPlan::draw(choices, &mut profile, &mut set);
        let brokers = BrokerPlan::draw(choices, overrides, &mut profile, &mut set);
        txn.draw_first_epoch(choices, brokers.bucket, &mut set);
        let standalone = brokers.count == 1 && !brokers.bucket;
        let loses_power =
            draw_durability(choices, overrides.os, standalone, &mut profile, &mut set);
        let group = GroupPlan::draw(choices, profile.pacing.is_enabled(), &mut set);
        let pipeline = group.is_some();
        draw_deletion(choices, !pipeline && (standalone || brokers.bucket), &mut set);
        let params = WorldParams {
            group,
            parts,
            groups,
            timeout_ms,
            version: txn.version,
            long_ids: txn.expires_ids,
            standalone,
            loses_power,
            scale,
            sleeps: txn.forgets_producers && size != WorldSize::Large,
            is_paced: profile.pacing.is_enabled(),
        };
        let (mut clients, parts) = clients::draw_clients(choices, &params);
        let compacts = draw_cleaning(choices, &mut properties);
        draw_two_phase(choices, &params, &mut properties, &mut clients);
        draw_levels(choices, &params, &mut clients);
        let intensity = size.draw_intensity(choices);
        let work_us = txn.work_us(draw_in_range(choices, Label::WorldSize, scale.work_ms));
        let late_groups = draw_late_groups(choices, standalone && !pipeline);
        draw_extra_work(choices, &params, parts, brokers.bucket, &mut properties, &mut clients);
        server_paths::draw(choices, brokers.bucket, &mut properties);
        // AddOffsetsToTxn can precede the offsets topic, and then relies on its configured size.
        properties.retain(|(key, _)| !late_groups || key != "later.offsets.topic.num.partitions");
        // With `durability=os`, a power loss almost always leaves holes.
        let has_corrupt_holes = standalone && size != WorldSize::Large && !loses_power;
        Self {
            properties,
            parts,
            groups: groups + u16::from(pipeline),
            clients,
            profile,
            work_us,
            idle_factor: scale.idle_factor,
            intensity,
            forgets_producers: txn.forgets_producers,
            // A power loss could roll back the edited epochs.
            ages_epochs: txn.ages_epochs && !loses_power,
            checkpoint_loss_with_gap: if has_corrupt_holes { 8_000 } else { 0 },
            compacts,
            pipeline,
            late_groups,
            timeout_ms,
            replacement: PlannedReplacement::draw(choices, &brokers),
            brokers,
            later_group_size: params.group.as_ref().and_then(|group| group.restart_max_size),
            loses_power,
            has_unknown_dir: choices.below(Label::Bystander, 4) > 0,
            lying_disk: false,
        }
        .with_real_clients(choices, txn.version)
    }

    /// Returns the cluster environment, or `None` for a standalone broker.
    pub(super) fn cluster(&self, config: &BrokerConfig) -> Option<SimCluster> {
        let BrokerPlan { count, legacy, first_leader, discovers_leaders, bucket } = &self.brokers;
        let internal =
            (config.offsets_topic_num_partitions, config.transaction_state_log_num_partitions);
        if *count <= 1 && !*bucket {
            return None;
        }
        let cluster = SimCluster::new(*count, legacy.clone(), self.parts, internal, *first_leader)
            .with_leader_discovery(*discovers_leaders);
        let slowness = self.profile.rate_of(Fault::BucketSlow);
        let in_bucket = |cluster: SimCluster| {
            cluster
                .in_bucket(config.verdict_lease_ms, slowness)
                .with_racks(config.broker_rack.as_deref())
        };
        Some(if *bucket { in_bucket(cluster) } else { cluster })
    }
}

/// The transaction version, and the expiry and epoch settings for producers.
struct TransactionPlan {
    /// The level of the `transaction.version` feature.
    version: i16,
    /// Whether the state of idle producers expires within the run.
    forgets_producers: bool,
    /// Whether idle transactional ids expire within the run.
    expires_ids: bool,
    /// The result of [`draw_epoch_exhaustion`].
    ages_epochs: bool,
}

impl TransactionPlan {
    fn draw(
        choices: &mut ChoiceSource,
        profile: &mut FaultProfile,
        set: &mut impl FnMut(&str, String),
    ) -> Self {
        let version = [2, 2, 2, 2, 2, 2, 1, 0][choices.below(Label::Property, 8) as usize];
        set("verdict.feature.transaction.version", version.to_string());
        let forgets_producers = draw_producer_expiry(choices, profile, set);
        let expires_ids = choices.below(Label::Property, 8) == 7;
        if expires_ids {
            set("transactional.id.expiration.ms", "2500".to_owned());
            set("transaction.remove.expired.transaction.cleanup.interval.ms", "700".to_owned());
        }
        if forgets_producers || expires_ids {
            profile.set_rate(Fault::DaysPass, 0);
        } else if profile.rate_of(Fault::DaysPass) > 0 {
            for (key, value) in DAYS_PASS {
                set(key, value.to_owned());
            }
        }
        let ages_epochs = draw_epoch_exhaustion(choices, profile);
        draw_low_latency(choices, set);
        Self { version, forgets_producers, expires_ids, ages_epochs }
    }

    /// Returns the duration of the work phase, which must be long enough for producers to expire.
    fn work_us(&self, drawn_ms: u32) -> u64 {
        if self.forgets_producers { 25_000_000 } else { u64::from(drawn_ms) * 1_000 }
    }

    /// May let the epochs start near exhaustion, instead of editing them in the stored log. That also
    /// works with a bucket and with power loss.
    fn draw_first_epoch(
        &mut self,
        choices: &mut ChoiceSource,
        has_bucket: bool,
        set: &mut impl FnMut(&str, String),
    ) {
        // A producer whose id has expired would be fenced by the epoch of its new id.
        if !self.ages_epochs || self.expires_ids {
            return;
        }
        let remaining = choices.below(Label::Pacing, if has_bucket { 6 } else { 8 });
        if (1..6).contains(&remaining) {
            self.ages_epochs = false;
            set("sim.first.producer.epoch", (i16::MAX as u32 - remaining).to_string());
        }
    }
}

/// The server holds requests and shares syncs. Half of the worlds do not share them, because then
/// only a torn write leaves a transaction in PrepareCommit.
fn draw_low_latency(choices: &mut ChoiceSource, set: &mut impl FnMut(&str, String)) {
    let level = choices.below(Label::SharedSyncs, 6);
    if level >= 1 {
        set(HELD_REQUESTS, "1".to_owned());
    }
    if level >= 3 {
        set(SHARED_SYNCS, "1".to_owned());
    }
}

fn draw_optional_workloads(
    choices: &mut ChoiceSource,
    params: &WorldParams,
    parts: PartitionNumber,
    properties: &mut Vec<(String, String)>,
    clients: &mut Vec<Client>,
) {
    for draw in OPTIONAL {
        add(draw(params.setup(clients, parts), choices), properties, clients);
    }
}

/// The faults that could keep a batch in flight until the state of its producer has expired.
pub(crate) const DELAYS: [Fault; 6] = [
    Fault::DelayRequest,
    Fault::DelayResponse,
    Fault::HoldRequest,
    Fault::HoldResponse,
    Fault::JumpClock,
    Fault::LongOutage,
];

/// Decides whether the state of idle producers expires within the run.
fn draw_producer_expiry(
    choices: &mut ChoiceSource,
    profile: &mut FaultProfile,
    set: &mut impl FnMut(&str, String),
) -> bool {
    let forgets = choices.below(Label::Property, 8) == 7;
    if forgets {
        for (key, value) in PRODUCER_EXPIRY {
            set(key, value.to_owned());
        }
        for fault in DELAYS {
            profile.set_rate(fault, 0);
        }
    }
    forgets
}

/// May add the clients that check ACLs and conformance.
fn draw_checking_clients(
    choices: &mut ChoiceSource,
    params: &WorldParams,
    properties: &mut Vec<(String, String)>,
    clients: &mut Vec<Client>,
) {
    let is_durable = params.standalone && !params.loses_power;
    if is_durable && params.group.is_none() {
        add(acl::draw(params.setup(clients, params.parts), choices), properties, clients);
    }
    clients.extend(ConformanceClient::draw(choices, is_durable).map(Client::new));
}

/// Chooses what a broker finds when it restarts: other properties, and for a standalone one in one world
/// in three, frequent snapshots of its metadata.
fn draw_restarts(
    choices: &mut ChoiceSource,
    standalone: bool,
    properties: &mut Vec<(String, String)>,
) {
    draw_restart_overrides(choices, standalone, properties);
    if standalone && choices.below(Label::Property, 3) == 2 {
        let key = "metadata.log.max.record.bytes.between.snapshots";
        properties.push((key.to_owned(), "256".to_owned()));
    }
}

/// In one world in four, limits the batch size and makes the admin client commit offsets for many
/// groups, so that many offsets are deleted at once.
fn draw_small_batches(
    choices: &mut ChoiceSource,
    properties: &mut Vec<(String, String)>,
    clients: &mut [Client],
) {
    if choices.below(Label::Property, 4) < 3 {
        return;
    }
    // Large enough for the largest batch that a simulated client writes.
    properties.push(("message.max.bytes".to_owned(), "20000".to_owned()));
    for client in clients {
        if let Some(admin) = client.get_mut::<AdminClient>() {
            admin.uses_many_groups = true;
        }
    }
}

/// In one world in three, runs log compaction continuously on the internal topics, and in half of
/// those also on the clients' topic.
fn draw_cleaning(
    choices: &mut ChoiceSource,
    properties: &mut Vec<(String, String)>,
) -> Option<bool> {
    if choices.below(Label::Property, 3) < 2 {
        return None;
    }
    let mut set = |key: &str, value: &str| properties.push((key.to_owned(), value.to_owned()));
    set("log.cleaner.backoff.ms", "150");
    set("log.cleaner.min.cleanable.ratio", "0");
    // One day exceeds the clock jumps of any run.
    let (retention_ms, expire) = [("0", true), ("400", true), ("86400000", false)]
        [choices.below(Label::Property, 3) as usize];
    set("log.cleaner.delete.retention.ms", retention_ms);
    let segment_bytes = ["1500", "600", "4000"][choices.below(Label::Property, 3) as usize];
    set("sim.segment.bytes.max", segment_bytes);
    let keys = ["134217728", "140"][choices.below(Label::Property, 2) as usize];
    set("log.cleaner.dedupe.buffer.size", keys);
    set("log.cleaner.threads", ["1", "2", "8"][choices.below(Label::CleanerThreads, 3) as usize]);
    let compacts = choices.below(Label::Property, 2) == 1;
    if compacts {
        let policy = ["compact", "compact,delete"][choices.below(Label::Property, 2) as usize];
        set("log.cleanup.policy", policy);
    }
    compacts.then_some(expire)
}

/// Decides whether producer epochs are advanced to near exhaustion at the first clean shutdown.
/// Each id exhausts its epochs only once and the interesting case is a crash at that moment, so
/// this also raises the shutdown and crash rates.
fn draw_epoch_exhaustion(choices: &mut impl Choices, profile: &mut FaultProfile) -> bool {
    let ages_epochs = choices.below(Label::Property, 4) == 3;
    if ages_epochs {
        profile.set_rate(Fault::Shutdown, profile.rate_of(Fault::Shutdown).max(24));
        profile.set_rate(Fault::CrashBroker, profile.rate_of(Fault::CrashBroker).max(60));
    }
    ages_epochs
}

/// In one in three worlds where it is `possible`, no client has looked up a group coordinator
/// before the work phase, so that `__consumer_offsets` is created during it.
fn draw_late_groups(choices: &mut impl Choices, possible: bool) -> bool {
    choices.below(Label::Property, 3) == 2 && possible
}

/// The parameters of a world that are chosen before its clients.
pub(super) struct WorldParams {
    /// The consume-transform-produce group, if any.
    group: Option<GroupPlan>,
    pub(super) parts: PartitionNumber,
    pub(super) groups: u16,
    pub(super) timeout_ms: i32,
    /// The level of the `transaction.version` feature.
    pub(super) version: i16,
    /// Whether transactional ids are so long that their tombstones do not fit in one batch.
    long_ids: bool,
    /// Whether the broker is standalone.
    pub(super) standalone: bool,
    /// Whether a power loss can discard data that an external database relies on.
    pub(super) loses_power: bool,
    /// The ranges for the world's size.
    scale: SizeRanges,
    /// Whether a producer sleeps until its state expires, in a world that would otherwise end
    /// before that.
    sleeps: bool,
    /// Whether the faults follow the progress of the clients.
    is_paced: bool,
}

/// Adds the clients of a workload, and the properties that they need.
fn add(new: Vec<Client>, properties: &mut Vec<(String, String)>, clients: &mut Vec<Client>) {
    let needed = new.iter().take(1).flat_map(|client| client.properties());
    properties.extend(needed.map(|(key, value)| (key.to_owned(), value.to_owned())));
    clients.extend(new);
}

impl WorldParams {
    const fn setup(&self, clients: &[Client], parts: PartitionNumber) -> Setup {
        Setup {
            id: clients.len() as ClientId + 1,
            parts,
            shared_parts: self.parts,
            groups: self.groups,
            uses_defaults: false,
        }
    }

    /// Makes the first producer sleep for longer than the producer id expiration, if `sleeps` is
    /// set.
    fn put_sleep(&self, choices: &mut impl Choices, client: ClientId, ops: &mut Vec<ClientOp>) {
        if self.sleeps && client == 1 {
            insert_sleep(choices, ops, 16_500);
        }
    }
}

/// Chooses the checkpoint interval and the sizes of the segments, the cache and the journal.
fn draw_store(choices: &mut ChoiceSource, scale: &SizeRanges, set: &mut impl FnMut(&str, String)) {
    set(
        "verdict.checkpoint.interval.ms",
        [60_000, 200, 1_000, 5_000][choices.below(Label::Property, 4) as usize].to_string(),
    );
    set(
        "sim.segment.bytes",
        [1 << 20, 2_000, 10_000][choices.below(Label::Property, 3) as usize].to_string(),
    );
    set(
        "verdict.cache.bytes",
        [1 << 20, 0, 4_000][choices.below(Label::Property, 3) as usize].to_string(),
    );
    set(
        "sim.journal.bytes",
        scale.journal_bytes[choices.below(Label::Property, 4) as usize].to_string(),
    );
    if choices.below(Label::RestartConfig, 8) == 7 {
        set("verdict.journal.max.bytes", "131072".to_owned());
    }
    // Most worlds write all batches through the journal, where turns have more failure modes.
    if let Some(bytes) =
        (choices.below(Label::Placing, 8) as usize).checked_sub(5).map(|size| [0, 200, 1_000][size])
    {
        set("verdict.direct.write.bytes", bytes.to_string());
    }
}

/// Chooses when segments are rolled and deleted, and the limit on fetch sessions. Retention is
/// enabled only if `allowed`, because the output of group members is compared with their input at
/// the end.
fn draw_deletion(choices: &mut ChoiceSource, allowed: bool, set: &mut impl FnMut(&str, String)) {
    let roll_ms = [300, 2_000];
    one_of! { |sum| choices.below(Label::Property, sum);
        weight 5 => {},
        weight 1 => set("log.roll.ms", roll_ms[choices.below(Label::Property, 2) as usize].to_string()),
        weight 1 if allowed => {
            set("log.roll.ms", "300".to_owned());
            set(
                "log.retention.ms",
                [1_500, 5_000][choices.below(Label::Property, 2) as usize].to_string(),
            );
        },
        weight 1 if allowed => set("log.retention.bytes", "6000".to_owned()),
        else => {},
    }
    for (key, value) in RETENTION_CHECKS {
        set(key, value.to_owned());
    }
    if choices.below(Label::Property, 3) == 2 {
        set("max.incremental.fetch.session.cache.slots", "1".to_owned());
        set("verdict.fetch.session.eviction.ms", "500".to_owned());
    }
}
