//! Describes a generated world in the keys of a scenario, which the parser turns into the same plan.

use toml::{Table, Value};
use verdict_collections::ChunkMap;

use super::background::{EFFECTS, PACE_MS};
use super::features::{FEATURES, Feature};
use super::members::default_request_ms;
use super::random::{CRASHES_IN_A_ROW, KINDS};
use super::{Scenario, text};
use crate::checks::conformance::all_checks;
use crate::faults::{Fault, Pacing};
use crate::history::{ClientId, GroupProtocol};
use crate::workloads::modelled::ModelledWorkload;
use crate::workloads::{AdminClient, Client, ClientOp, MemberPlan, Producer, ProducerKind};
use crate::world::driver_features::DriverFeatures;
use crate::world::{Plan, broker_config};

/// A table under construction. A key that has its default value is left out.
#[derive(Default)]
struct Keys(Table);

impl Keys {
    fn of_kind(kind: &str) -> Self {
        Self::default().with("kind", kind)
    }

    fn with(mut self, key: &str, value: impl Into<Value>) -> Self {
        self.0.insert(key.to_owned(), value.into());
        self
    }

    fn with_if(self, is_set: bool, key: &str, value: impl Into<Value>) -> Self {
        if is_set { self.with(key, value) } else { self }
    }

    fn flag(self, key: &str, is_set: bool) -> Self {
        self.with_if(is_set, key, true)
    }

    fn number(self, key: &str, value: impl TryInto<i64>, default: i64) -> Self {
        let value = value.try_into().unwrap_or(i64::MAX);
        self.with_if(value != default, key, value)
    }

    fn table(self, key: &str, inner: Self) -> Self {
        self.with_if(!inner.0.is_empty(), key, inner.0)
    }

    fn list<T: Into<Value>>(self, key: &str, items: impl Iterator<Item = T>) -> Self {
        let items: Vec<Value> = items.map(Into::into).collect();
        self.with_if(!items.is_empty(), key, items)
    }
}

/// Returns the name in the scenario of a client of the plan.
pub(crate) fn client_name(plan: &Plan, client: ClientId) -> Option<String> {
    let role = |client: &Client| match client {
        Client::Producer(_) => Some("producer"),
        Client::Reader(_) | Client::Follower(_) => Some("consumer"),
        Client::Member(_) | Client::Share(_) | Client::Streams(_) => Some("member"),
        Client::Admin(_) | Client::Guard(_) => Some("admin"),
        Client::Offsets(_) | Client::TwoPhase(_) | Client::Guest(_) => Some("client"),
        Client::Examiner(_) | Client::Auditor(_) | Client::Gone => None,
    };
    let (own, before) = plan.clients.get(..usize::from(client))?.split_last()?;
    let nth = 1 + before.iter().filter(|other| role(other) == role(own)).count();
    Some(format!("{}{nth}", role(own)?))
}

/// Returns the tables of a scenario with the workload, the settings and the random faults of a plan.
pub(crate) fn describe(plan: &Plan, driver: DriverFeatures) -> Table {
    let config = broker_config(&plan.properties).unwrap_or_default();
    let members = plan.clients.iter().filter_map(|client| match client {
        Client::Member(member) => Some(&member.plan),
        _ => None,
    });
    let member = members.into_iter().next();
    let outputs = member.map_or(0, |member| member.outputs.1);
    let session_ms = member.map_or(0, |member| member.consumer_session_ms);
    let brokers = &plan.brokers;
    let features = features(plan, driver);
    let cluster = Keys::default()
        .number("partitions", plan.parts - outputs, 2)
        .number("outputs", outputs.max(1), 1)
        .number("groups", plan.groups - u16::from(plan.pipeline), 1)
        .number("timeout_ms", plan.timeout_ms, Producer::DEFAULT_TIMEOUT_MS.into())
        .number("session_ms", session_ms, 0)
        .number("work_ms", plan.work_us / 1_000, 60_000)
        .number("later_group_size", plan.later_group_size.unwrap_or(0), 0)
        .flag("late_groups", plan.late_groups)
        .number("brokers", brokers.count, 1)
        .list("legacy_brokers", brokers.of_old.iter().map(|&broker| broker as i64))
        .flag("discover_leaders", brokers.asked && !brokers.bucket)
        .flag("bucket", brokers.bucket)
        .with("low_latency", config.shares_txn_syncs)
        .list("features", FEATURES.iter().filter(|it| features.contains(&it.1)).map(|it| it.0));
    let clients = (1..).zip(&plan.clients).filter_map(|(number, it)| {
        let name = client_name(plan, number);
        Some(client(it)?.with_if(name.is_some(), "name", name.unwrap_or_default()).0)
    });
    let mut file = Keys::default()
        .with("title", "")
        .with("cluster", cluster.0)
        .with("random", random(plan).0)
        .list("client", clients)
        .0;
    let properties = explicit_properties(plan, &file);
    if let Some(Value::Table(cluster)) = file.get_mut("cluster") {
        cluster.insert("properties".to_owned(), properties.into());
    }
    file
}

/// Returns the properties of a plan that the other keys of its file do not imply.
fn explicit_properties(plan: &Plan, file: &Table) -> Table {
    let mut bare = file.clone();
    // Some random faults are valid only with certain properties.
    bare.remove("random");
    let implied = Scenario::parse(&text::of_file(&bare, &[])).map(|it| it.plan.properties);
    let implied: ChunkMap<_, _> = implied.unwrap_or_default().into_iter().collect();
    let all: ChunkMap<_, _> = plan.properties.iter().cloned().collect();
    let explicit = all.into_iter().filter(|(key, value)| implied.get(key) != Some(value));
    explicit
        .map(|(key, text)| (key, text.parse().map_or(Value::String(text), Value::Integer)))
        .collect()
}

fn features(plan: &Plan, driver: DriverFeatures) -> Vec<Feature> {
    // A new field must be described, or listed here as derived from the others.
    let Plan {
        clients,
        profile,
        forgets_producers,
        ages_epochs,
        loses_power,
        has_bystander,
        lying_disk,
        properties: _,
        parts: _,
        groups: _,
        work_us: _,
        leisure: _,
        intensity: _,
        holes_rot: _,
        compacts: _,
        pipeline: _,
        late_groups: _,
        timeout_ms: _,
        later_group_size: _,
        brokers: _,
    } = plan;
    let uses_defaults = clients.iter().any(|client| match client {
        Client::Producer(producer) => producer.settings().uses_defaults,
        Client::Reader(reader) => reader.uses_defaults,
        _ => false,
    });
    let all = [
        (Feature::Backups, driver.takes_backups == Some(true)),
        (Feature::WireFormat, driver.encodes_messages),
        (Feature::CombinedRequests, driver.batches_requests),
        (Feature::Pipelining, driver.pipelines_requests),
        (Feature::PowerLoss, *loses_power),
        (Feature::IgnoredSyncs, *lying_disk),
        (Feature::UnknownDirectory, *has_bystander),
        (Feature::ProducerExpiry, *forgets_producers),
        (Feature::DaysPass, profile.rate(Fault::DaysPass) > 0),
        (Feature::LeakCheck, profile.rate(Fault::LeakCheck) > 0),
        (Feature::AgedEpochs, *ages_epochs),
        (Feature::JavaDefaults, uses_defaults),
        (Feature::NoReaders, true),
    ];
    all.into_iter().filter(|it| it.1).map(|it| it.0).collect()
}

fn random(plan: &Plan) -> Keys {
    let mut working = plan.clone();
    working.profile.intensify(plan.intensity);
    let faults = KINDS.iter().fold(Keys::default(), |keys, kind| {
        keys.number(kind.name, kind.rate_in(&working).min(10_000), 0)
    });
    let Pacing { commits, crashes_in_a_row, starts_calm, events, .. } = plan.profile.pacing;
    let crashes_in_a_row = if commits == 0 { CRASHES_IN_A_ROW } else { crashes_in_a_row };
    Keys::default()
        .table("faults", faults)
        .number("commits", commits, 0)
        .number("events", events, 0)
        .number("crashes_in_a_row", crashes_in_a_row, CRASHES_IN_A_ROW.into())
        .flag("after_first_commit", starts_calm)
        .number("idle_factor", plan.leisure, 1)
}

fn client(client: &Client) -> Option<Keys> {
    let settings = Keys::default();
    let consumer = |kind, committed: bool, pace_ms: u64| {
        let settings = Keys::default().flag("read_uncommitted", !committed);
        Keys::of_kind(kind).table("settings", settings.number("pace_ms", pace_ms, PACE_MS as i64))
    };
    let id = client.transactional_id().map(|(id, _)| id);
    Some(match client {
        Client::Producer(it) => producer(it, id),
        Client::Reader(it) => consumer("reader", it.committed, it.pace_ms),
        Client::Follower(it) => consumer("consumer", it.committed, it.pace_ms),
        Client::Offsets(it) => Keys::of_kind("offsets")
            .table("settings", settings.number("group", it.group, 0).flag("commits", it.commits)),
        Client::Member(it) => member(&it.plan),
        Client::TwoPhase(it) => Keys::of_kind("two-phase")
            .with("id", id?)
            .list("ops", it.planned_commits.iter().map(|&it| if it { "commit" } else { "abort" })),
        Client::Admin(it) => admin(it),
        Client::Guest(_) => Keys::of_kind("restricted"),
        Client::Guard(_) => Keys::of_kind("acl-admin"),
        Client::Examiner(it) => {
            let name = |number: &u32| Some(all_checks().find(|check| check.0 == *number)?.1);
            Keys::of_kind("conformance").list("ops", it.checks().iter().filter_map(name))
        }
        Client::Share(it) => {
            let settings = settings
                .with("random", true)
                .flag("changing_settings", !it.is_in_history())
                .flag("checks_dead_letters", it.is_in_history() && it.is_modelled);
            Keys::of_kind("share").table("settings", settings)
        }
        Client::Streams(it) => {
            Keys::of_kind("streams").table("settings", settings.number("index", it.index, -1))
        }
        Client::Auditor(_) | Client::Gone => return None,
    })
}

const fn producer_kind(kind: ProducerKind) -> &'static str {
    match kind {
        ProducerKind::Idempotent => "idempotent",
        ProducerKind::Classic => "classic",
        ProducerKind::V2 => "v2",
    }
}

fn producer(producer: &Producer, id: Option<String>) -> Keys {
    let own = producer.settings();
    let mut settings = Keys::default()
        .number("own_partition", own.own_partition.map_or(-1, i64::from), -1)
        .flag("high_sequences", own.high_sequences)
        .flag("old_produce", own.uses_old_produce)
        .flag("reuses_sequences", own.reuses_sequences)
        .flag("old_timestamps", own.has_old_timestamps)
        .flag("unsupported_version", producer.unsupported_version);
    if !own.uses_defaults {
        settings = settings
            .number("backoff_ms", own.backoff_us / 1_000, 30)
            .number("batch_delivery_ms", own.delivery_us / 1_000, 12_000)
            .number("produce_timeout_ms", own.produce_timeout_ms, 5_000);
    }
    let id = id.unwrap_or_default();
    let short = id.trim_end_matches('x');
    Keys::of_kind(producer_kind(producer.kind()))
        .with_if(!id.is_empty(), "id", short)
        .number("id_length", id.len(), short.len() as i64)
        .flag("pipeline", producer.pipelines_first_batch())
        .table("settings", settings)
        .list("ops", producer.ops().map(op_text))
}

fn member(plan: &MemberPlan) -> Keys {
    let rebalance_ms = plan.timeouts.rebalance_ms;
    let settings = Keys::default()
        .with("random", true)
        .flag("switches_protocol", plan.switches)
        .with("session_ms", plan.timeouts.session_ms)
        .with("rebalance_ms", rebalance_ms)
        .number("request_ms", plan.request_us / 1_000, default_request_ms(rebalance_ms) as i64)
        .with("timeout_ms", plan.timeout_ms)
        .number("join_version", plan.join_version, 9)
        .number("heartbeat_version", plan.heartbeat_version, 1);
    Keys::of_kind("member")
        .with_if(plan.protocol == GroupProtocol::Consumer, "protocol", "consumer")
        .with_if(plan.kind != ProducerKind::V2, "producer", producer_kind(plan.kind))
        .number("instance", plan.instance.map_or(-1, i64::from), -1)
        .table("settings", settings)
}

fn admin(admin: &AdminClient) -> Keys {
    let settings = Keys::default();
    match admin.workload() {
        Some(ModelledWorkload::Topics(_)) => Keys::of_kind("model-topics"),
        Some(ModelledWorkload::Settings(operator)) => {
            let allowed = &operator.allowed;
            let settings = settings.flag("changes_level", allowed.changes_level).number(
                "added_partitions",
                allowed.last_parts - allowed.first_parts,
                0,
            );
            let effects = EFFECTS.iter().filter(|it| allowed.effects.contains(&it.1));
            Keys::of_kind("operator")
                .table("settings", settings)
                .list("ops", effects.map(|it| it.0))
        }
        None => {
            let settings = settings
                .with("random", true)
                .flag("deletes_records", admin.trims && !admin.trims_often)
                .flag("deletes_all_records", admin.trims_often)
                .flag("many_groups", admin.uses_many_groups)
                .flag("changes_level", admin.changes_txn_version());
            Keys::of_kind("admin").table("settings", settings)
        }
    }
}

/// Returns an operation in the syntax of a scenario.
fn op_text(op: &ClientOp) -> String {
    match *op {
        ClientOp::Init => "init".to_owned(),
        ClientOp::Begin => "begin".to_owned(),
        ClientOp::Flush => "flush".to_owned(),
        ClientOp::Commit => "commit".to_owned(),
        ClientOp::Abort => "abort".to_owned(),
        ClientOp::Die => "crash".to_owned(),
        ClientOp::Describe => "describe".to_owned(),
        ClientOp::Contradict => "contradict".to_owned(),
        ClientOp::Bump => "bump".to_owned(),
        ClientOp::Save => "save".to_owned(),
        ClientOp::Resume => "resume".to_owned(),
        ClientOp::Send { part, count: 1 } => format!("send p{part}"),
        ClientOp::Send { part, count } => format!("send p{part} {count}"),
        ClientOp::Offsets { group, part } => format!("offsets g{group} p{part}"),
        ClientOp::Sleep { ms } => format!("sleep {ms}"),
        ClientOp::Until { ms } => format!("until {ms}"),
        ClientOp::Plain { part } => format!("plain p{part}"),
        ClientOp::Side { part } => format!("side p{part}"),
        ClientOp::AddBad { part } => format!("add-bad p{part}"),
        ClientOp::Straggler { part, us } => format!("straggler p{part} {us}"),
        ClientOp::LateMarker { part, ms, epoch_delta, older } => {
            let epoch = if epoch_delta == 0 { "" } else { " older-epoch" };
            let coordinator = if older == 0 { "" } else { " older-coordinator" };
            format!("late-marker p{part} {ms}{epoch}{coordinator}")
        }
        ClientOp::Marker { part, commit, epoch_delta, version } => {
            let end = if commit { "commit" } else { "abort" };
            format!("marker p{part} {end} {epoch_delta:+} v{version}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::choices::ChoiceSource;
    use crate::world::WorldOverrides;

    /// A generated setting that the format cannot express fails this test.
    #[test]
    fn description_of_a_generated_world_parses_to_the_same_plan() {
        let driver = DriverFeatures {
            encodes_messages: false,
            batches_requests: true,
            pipelines_requests: false,
            takes_backups: None,
        };
        for seed in 0..300 {
            let mut plan = Plan::draw(&mut ChoiceSource::seeded(seed), WorldOverrides::default());
            let text = text::of_file(&describe(&plan, driver), &[]);
            let parsed = Scenario::parse(&text).unwrap_or_else(|it| panic!("{it}\n{text}")).plan;
            let properties: ChunkMap<_, _> = parsed.properties.iter().cloned().collect();
            for (key, value) in plan.properties.iter().cloned().collect::<ChunkMap<_, _>>() {
                assert_eq!(properties.get(&key), Some(&value), "{key} in\n{text}");
            }
            for (own, other) in plan.clients.iter().zip(&parsed.clients) {
                assert_eq!(format!("{own:?}"), format!("{other:?}"), "{text}");
            }
            plan.profile.intensify(core::mem::replace(&mut plan.intensity, 1));
            // A fault with a higher rate is no more certain.
            for kind in KINDS {
                let rate = kind.rate_in(&plan).min(10_000);
                kind.set(&mut plan, rate);
            }
            let plan = Plan { properties: parsed.properties.clone(), compacts: None, ..plan };
            assert_eq!(format!("{plan:?}"), format!("{parsed:?}"), "{text}");
        }
    }
}
