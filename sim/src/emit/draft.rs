//! A scenario under construction, and its TOML text.

use toml::{Table, Value};
use verdict_collections::ChunkMap;

use crate::clients::{Client, ClientOp, ProducerKind};
use crate::env::scripted_faults::FaultTrigger;
use crate::history::ClientId;
use crate::world::{Plan, base_properties};

/// The properties that mean the same in a scenario as in a random world. The others, such as
/// compaction, need settings of the oracles, which would otherwise blame a correct broker.
const PORTABLE_PROPERTIES: [&str; 14] = [
    "sim.",
    "verdict.bucket.",
    "verdict.cache.",
    "verdict.checkpoint.",
    "verdict.feature.",
    "verdict.lease.",
    "verdict.place.",
    "log.cleaner.",
    "log.initial.",
    "log.retention.",
    "log.roll.",
    "message.max.",
    "transaction.",
    "transactional.id.",
];

/// A `[[client]]` table for a producer.
#[derive(Clone, Debug)]
pub(super) struct DraftProducer {
    /// The number of the client in the recorded run.
    pub(super) client: ClientId,
    kind: ProducerKind,
    id: Option<String>,
    pipelines: bool,
    pub(super) ops: Vec<String>,
}

/// A `[[fault]]` table. Clients have their numbers in the recorded run.
#[derive(Clone, Debug)]
pub(super) struct DraftFault {
    pub(super) at: FaultTrigger,
    pub(super) nth: usize,
    pub(super) action: String,
}

/// The parts of a scenario that describe its world.
#[derive(Clone, Debug)]
pub(super) struct Draft {
    pub(super) seed: Option<u32>,
    pub(super) cluster: Table,
    pub(super) properties: Vec<(String, String)>,
    pub(super) producers: Vec<DraftProducer>,
    pub(super) faults: Vec<DraftFault>,
}

/// Returns the name in the scenario of a client of the recorded run.
pub(super) fn client_name(client: ClientId) -> String {
    format!("producer{client}")
}

impl Draft {
    /// Builds a scenario with the workload of a plan and no faults. Adds a description of each part
    /// that a scenario cannot express to `omitted`.
    pub(super) fn of_plan(plan: &Plan, omitted: &mut Vec<String>) -> Self {
        let base: ChunkMap<_, _> = base_properties().into_iter().collect();
        let all: ChunkMap<_, _> = plan.properties.iter().cloned().collect();
        let has_v2 = all.get("verdict.feature.transaction.version").is_none_or(|it| it == "2");
        let changed = all.into_iter().filter(|(key, value)| base.get(key) != Some(value));
        let (properties, others): (Vec<_>, Vec<_>) =
            changed.partition(|(key, _)| PORTABLE_PROPERTIES.iter().any(|it| key.starts_with(it)));
        let features = [
            (plan.lying_disk, "a disk that ignores syncs"),
            (plan.loses_power, "power loss with durability=os"),
            (plan.compacts.is_some(), "a compacted topic"),
            (plan.model_client().is_some(), "settings that change under load"),
            (plan.forgets_producers, "producer expiry"),
            (plan.ages_epochs, "epoch exhaustion"),
            (others.iter().any(|it| it.0.starts_with("later.")), "a configuration change"),
        ];
        omitted.extend(features.iter().filter(|it| it.0).map(|it| it.1.to_owned()));
        let producers = (1..).zip(&plan.clients).filter_map(|(number, client)| {
            producer(number, client, has_v2, omitted).filter(|producer| !producer.ops.is_empty())
        });
        let producers = producers.collect();
        Self { seed: None, cluster: cluster(plan), properties, producers, faults: Vec::new() }
    }

    /// Returns the text of the file. `head` holds its first keys, such as the title.
    pub(super) fn to_toml(&self, head: &Table) -> String {
        let mut head = head.clone();
        head.extend(self.seed.map(|seed| ("seed".to_owned(), seed.into())));
        let title = head.remove("title").map(|title| format!("title = {title}\n"));
        let mut text = format!("{}{head}\n[cluster]\n{}", title.unwrap_or_default(), self.cluster);
        if !self.properties.is_empty() {
            let properties = self.properties.iter().map(|it| (it.0.clone(), it.1.as_str().into()));
            text += &format!("\n[cluster.properties]\n{}", properties.collect::<Table>());
        }
        text.extend(self.producers.iter().map(DraftProducer::to_toml));
        text.extend(self.faults.iter().map(DraftFault::to_toml));
        text
    }
}

fn cluster(plan: &Plan) -> Table {
    let brokers = &plan.brokers;
    let legacy: Vec<i64> = brokers.of_old.iter().map(|&broker| broker as i64).collect();
    let keys = [
        ("partitions", Some(i64::from(plan.parts).into())),
        ("groups", Some(i64::from(plan.groups).into())),
        ("timeout_ms", Some(plan.timeout_ms.into())),
        ("late_groups", plan.late_groups.then(|| true.into())),
        ("brokers", (brokers.count > 1).then(|| (brokers.count as i64).into())),
        ("legacy_brokers", (!legacy.is_empty()).then(|| legacy.into())),
        ("discover_leaders", (brokers.asked && !brokers.bucket).then(|| true.into())),
        ("bucket", brokers.bucket.then(|| true.into())),
    ];
    keys.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect()
}

/// Converts a producer. Every scenario has readers of its own, so those are not reported.
fn producer(
    number: ClientId,
    client: &Client,
    has_v2: bool,
    omitted: &mut Vec<String>,
) -> Option<DraftProducer> {
    let other = match client {
        Client::Producer(producer) if has_v2 || producer.kind() != ProducerKind::V2 => {
            let ops: Vec<_> = producer.ops().map(op_text).collect();
            omitted.extend(ops.contains(&None).then(|| "a marker with an older epoch".to_owned()));
            let id = client.transactional_id().map(|(id, _)| id);
            let ops = ops.into_iter().flatten().collect();
            let kind = producer.kind();
            let pipelines = producer.pipelines_first_batch() && kind != ProducerKind::V2;
            return Some(DraftProducer { client: number, kind, id, pipelines, ops });
        }
        Client::Reader(_) | Client::Auditor(_) | Client::Gone => return None,
        Client::Producer(_) => "a producer with an unsupported transaction version",
        Client::Follower(_) => "a consumer with a fetch session",
        Client::Offsets(_) => "a client that commits offsets outside transactions",
        Client::Member(_) => "a group member with random behavior",
        Client::TwoPhase(_) => "a two-phase commit client with random behavior",
        Client::Admin(_) => "an admin client with random requests",
        Client::Guest(_) | Client::Guard(_) => "ACL changes",
        Client::Streams(_) => "a member of a streams group",
        Client::Share(_) => "a member of a share group",
        Client::Examiner(_) => "conformance checks",
    };
    omitted.push(other.to_owned());
    None
}

/// Returns an operation in the syntax of a scenario, if it has one.
fn op_text(op: &ClientOp) -> Option<String> {
    Some(match *op {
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
        ClientOp::LateMarker { part, ms, epoch_delta: 0, older: 0 } => {
            format!("late-marker p{part} {ms}")
        }
        ClientOp::LateMarker { .. } => return None,
        ClientOp::Marker { part, commit, epoch_delta, version } => {
            let end = if commit { "commit" } else { "abort" };
            format!("marker p{part} {end} {epoch_delta:+} v{version}")
        }
    })
}

impl DraftProducer {
    fn to_toml(&self) -> String {
        let kind = match self.kind {
            ProducerKind::Idempotent => "idempotent",
            ProducerKind::Classic => "classic",
            ProducerKind::V2 => "v2",
        };
        let name = client_name(self.client);
        let mut text = format!("\n[[client]]\nname = \"{name}\"\nkind = \"{kind}\"\n");
        if let Some(id) = &self.id {
            let short = id.trim_end_matches('x');
            text += &format!("id = {}\n", Value::from(short));
            text.extend((short.len() < id.len()).then(|| format!("id_length = {}\n", id.len())));
        }
        if self.pipelines {
            text += "pipeline = true\n";
        }
        text + &format!("ops = {}\n", Value::from(self.ops.clone()))
    }
}

impl DraftFault {
    fn to_toml(&self) -> String {
        let quoted = |text: &str| Value::from(text).to_string();
        let message = |key: &str, api: &str, sender: Option<ClientId>| match sender {
            Some(broker) if api.starts_with("peer ") => {
                format!("{key} = {}, broker = {broker}", quoted(api))
            }
            Some(0) => format!("{key} = {}, client = 0", quoted(api)),
            Some(client) => {
                format!("{key} = {}, client = \"{}\"", quoted(api), client_name(client))
            }
            None => format!("{key} = {}", quoted(api)),
        };
        let with_path = |key: &str, op: &str, path: &str| match path {
            "" => format!("{key} = {}", quoted(op)),
            _ => format!("{key} = {}, path = {}", quoted(op), quoted(path)),
        };
        let at = match &self.at {
            FaultTrigger::Mark(mark) => format!("mark = {}", quoted(mark.name())),
            FaultTrigger::Request { api, client } => message("request", api, *client),
            FaultTrigger::Response { api, client } => message("response", api, *client),
            FaultTrigger::Disk { op, path } => with_path("disk", op, path),
            FaultTrigger::Bucket { op, path, member } => {
                let broker = member.map(|broker| format!(", broker = {broker}"));
                let op = if op == "create" { "put" } else { op };
                with_path("bucket", op, path) + &broker.unwrap_or_default()
            }
            FaultTrigger::Ready => "ready = true".to_owned(),
            FaultTrigger::Time(us) => format!("ms = {}", us / 1_000),
        };
        let nth = if self.nth > 1 { format!("nth = {}\n", self.nth) } else { String::new() };
        format!("\n[[fault]]\nat = {{ {at} }}\n{nth}do = {}\n", quoted(&self.action))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::choices::ChoiceSource;
    use crate::clients::parse_op;
    use crate::scenario::Scenario;
    use crate::world::WorldOverrides;

    fn plans() -> impl Iterator<Item = Plan> {
        (0..60).map(|seed| Plan::draw(&mut ChoiceSource::seeded(seed), WorldOverrides::default()))
    }

    #[test]
    fn generated_operations_round_trip_through_text() {
        for plan in plans() {
            for op in plan.steps().flat_map(|(_, ops)| ops) {
                assert!(
                    op_text(op).is_none_or(|text| parse_op(&text).as_ref() == Ok(op)),
                    "{op:?}"
                );
            }
        }
    }

    #[test]
    fn generated_workloads_are_valid_scenarios() {
        let head = Table::from_iter([("title".to_owned(), "A \"title\"\n".into())]);
        for draft in plans().map(|plan| Draft::of_plan(&plan, &mut Vec::new())) {
            let text = draft.to_toml(&head);
            assert_eq!(Scenario::parse(&text).is_ok(), !draft.producers.is_empty(), "{text}");
        }
    }
}
