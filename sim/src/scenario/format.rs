//! The format of `scenarios/*.toml` and `seeds/*.toml`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use verdict_core::marks::Mark;

use super::{ScenarioError, members};
use crate::clients::{
    Client, ClientOp, OpError, Producer, ProducerKind, SimpleConsumer, TwoPhaseClient, parse_op,
};
use crate::env::scripted_faults::{
    DiskDamage, FaultAction, FaultTrigger, MovedTopic, ScriptedFault,
};
use crate::history::{ClientId, PartitionNumber};
use crate::scenario::recorded_run::RecordedTable;

/// The serialized form of a scenario.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ScenarioFile {
    /// A one-sentence description.
    pub(super) title: String,
    /// The expected result: `pass`, or for example `violates O5`.
    #[serde(default = "pass")]
    pub(super) expect: String,
    /// The marks that must be hit.
    #[serde(default)]
    pub(super) marks: Vec<String>,
    /// The marks that must be hit an exact number of times. This distinguishes the states in which
    /// a crash can happen.
    #[serde(default)]
    pub(super) counts: BTreeMap<String, u64>,
    /// The seed for all choices that are not scripted. Without it they take their defaults.
    pub(super) seed: Option<u64>,
    /// The world size of an explored seed. Drawn from the seed if absent.
    pub(super) size: Option<String>,
    /// Whether an explored seed uses `durability=os`. This is never drawn, so that seeds saved
    /// before the option existed generate the same world.
    #[serde(default)]
    pub(super) os: bool,
    /// Whether an explored seed's brokers store their logs in a bucket. This is never drawn either.
    #[serde(default)]
    pub(super) bucket: bool,
    /// Whether the whole world is generated from `seed`, as in `explore`.
    #[serde(default)]
    pub(super) explored: bool,
    /// The original failure of a saved seed.
    #[serde(default)]
    pub(super) found: Option<RecordedFailure>,
    /// The choices of a recorded run.
    pub(super) recorded: Option<RecordedTable>,
    #[serde(default)]
    pub(super) cluster: ClusterEntry,
    #[serde(default, rename = "client")]
    pub(super) clients: Vec<ClientEntry>,
    #[serde(default, rename = "fault")]
    pub(super) faults: Vec<FaultEntry>,
}

/// The original failure of a saved seed.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct RecordedFailure {
    /// The oracle, `panic` or `nondeterminism`.
    pub by: String,
    /// The failure message.
    pub what: String,
    /// The commit on which it was found. On another commit the same seed may generate a different
    /// world.
    pub commit: String,
    /// The enabled faults, with their rates per 10,000.
    #[serde(default)]
    pub faults: Vec<String>,
}

fn pass() -> String {
    "pass".to_owned()
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct ClusterEntry {
    pub(super) partitions: PartitionNumber,
    pub(super) groups: u16,
    /// Whether the offsets topic is created by the first client that needs it.
    pub(super) late_groups: bool,
    pub(super) timeout_ms: i32,
    pub(super) work_ms: u64,
    pub(super) properties: BTreeMap<String, String>,
    /// The number of brokers. More than one form a cluster.
    pub(super) brokers: usize,
    /// The brokers that do not support WriteTxnMarkers v2.
    #[serde(alias = "of_old")]
    pub(super) legacy_brokers: Vec<usize>,
    /// Whether clients look up leaders with requests. Otherwise the simulator supplies them.
    #[serde(alias = "asked")]
    pub(super) discover_leaders: bool,
    /// Whether the brokers store their logs in a bucket. Otherwise the simulator assigns the
    /// leaders and stores the logs.
    pub(super) bucket: bool,
    /// The session timeout of group members, in milliseconds.
    pub(super) session_ms: i32,
}

impl Default for ClusterEntry {
    fn default() -> Self {
        Self {
            partitions: 2,
            groups: 1,
            late_groups: false,
            timeout_ms: 3_000,
            work_ms: 60_000,
            properties: BTreeMap::new(),
            brokers: 1,
            legacy_brokers: Vec::new(),
            discover_leaders: false,
            bucket: false,
            session_ms: 1_000,
        }
    }
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ClientEntry {
    /// `v2`, `classic`, `idempotent`, `two-phase` or `member`.
    kind: String,
    /// The transactional ID.
    pub(super) id: Option<String>,
    /// A member's group protocol: `classic` or `consumer`.
    pub(super) protocol: Option<String>,
    /// A member's producer kind: `v2` or `classic`.
    pub(super) producer: Option<String>,
    /// The number in a static member's instance ID.
    pub(super) instance: Option<u32>,
    /// Whether requests may arrive after their connection has closed. Always the case except for
    /// `classic`.
    #[serde(default)]
    late: bool,
    #[serde(default)]
    pub(super) ops: Vec<String>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct FaultEntry {
    at: TriggerEntry,
    #[serde(default = "one")]
    nth: u64,
    #[serde(rename = "do")]
    act: String,
}

fn one() -> u64 {
    1
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct TriggerEntry {
    mark: Option<String>,
    request: Option<String>,
    response: Option<String>,
    client: Option<ClientId>,
    disk: Option<String>,
    bucket: Option<String>,
    path: String,
    /// The broker that sends the bucket request.
    broker: Option<usize>,
    /// Only occurrences after this mark are counted.
    after: Option<String>,
    ready: bool,
    ms: Option<u64>,
}

impl ScenarioFile {
    /// Returns whether the scenario has group members.
    pub(super) fn has_members(&self) -> bool {
        self.clients.iter().any(|entry| entry.kind == members::KIND)
    }

    /// Returns the number of partitions, including the output partition of the group members.
    pub(super) fn parts(&self) -> PartitionNumber {
        self.cluster.partitions + PartitionNumber::from(self.has_members())
    }

    /// Builds the file's clients, plus one reader for each isolation level.
    pub(super) fn make_clients(&self) -> Result<Vec<Client>, ScenarioError> {
        let mut ids: Vec<&str> = Vec::new();
        let mut clients = Vec::new();
        for entry in &self.clients {
            let client = clients.len() as ClientId + 1;
            if entry.kind == "two-phase" {
                clients.push(self.make_two_phase(client, entry)?);
                continue;
            }
            if entry.kind == members::KIND {
                let before = &self.clients[..clients.len()];
                let nth = before.iter().filter(|entry| entry.kind == members::KIND).count();
                clients.push(members::member(client, nth as u32, entry, &self.cluster)?);
                continue;
            }
            let kind = match entry.kind.as_str() {
                "v2" => ProducerKind::V2,
                "classic" => ProducerKind::Classic,
                "idempotent" => ProducerKind::Idempotent,
                other => return Err(ScenarioError::Client(other.to_owned())),
            };
            let id = entry.id.as_deref().map(|id| {
                let at = ids.iter().position(|known| *known == id).unwrap_or_else(|| {
                    ids.push(id);
                    ids.len() - 1
                });
                (id.to_owned(), at as u32 + 1)
            });
            let ops: Vec<ClientOp> =
                entry.ops.iter().map(|op| parse_op(op)).collect::<Result<_, _>>()?;
            let mut producer = Producer::new(client, kind, id, self.cluster.timeout_ms, ops);
            if entry.late {
                producer = producer.with_late_arrivals();
            }
            clients.push(Client::Producer(Box::new(producer)));
        }
        for committed in [true, false] {
            let client = clients.len() as ClientId + 1;
            clients.push(Client::Reader(SimpleConsumer::new(client, committed, self.parts(), 20)));
        }
        Ok(clients)
    }

    /// Builds a two-phase commit client. Each `commit` or `abort` is one transaction with that
    /// decision, and a leading `until` sets the start time. All such clients in a file share one
    /// database.
    fn make_two_phase(
        &self,
        client: ClientId,
        entry: &ClientEntry,
    ) -> Result<Client, ScenarioError> {
        let (mut planned_commits, mut from_us) = (Vec::new(), 0);
        for op in &entry.ops {
            match parse_op(op)? {
                ClientOp::Commit => planned_commits.push(true),
                ClientOp::Abort => planned_commits.push(false),
                ClientOp::Until { ms } if planned_commits.is_empty() => from_us = ms * 1_000,
                _ => return Err(OpError(op.clone()).into()),
            }
        }
        let id = (entry.id.clone().unwrap_or_default(), 2_000);
        let client = TwoPhaseClient::new(client, id, self.cluster.partitions, planned_commits)
            .starting_at(from_us);
        Ok(Client::TwoPhase(Box::new(client)))
    }

    pub(super) fn make_scripted_faults(&self) -> Result<Vec<ScriptedFault>, ScenarioError> {
        self.faults.iter().map(FaultEntry::to_scripted_fault).collect()
    }

    pub(super) fn make_counts(&self) -> Result<Vec<(Mark, u64)>, ScenarioError> {
        self.counts.iter().map(|(name, &count)| Ok((known_mark(name)?, count))).collect()
    }

    pub(super) fn make_marks(&self) -> Result<Vec<Mark>, ScenarioError> {
        self.marks.iter().map(|name| known_mark(name)).collect()
    }
}

fn known_mark(name: &str) -> Result<Mark, ScenarioError> {
    Mark::from_name(name).ok_or_else(|| ScenarioError::Mark(name.to_owned()))
}

impl FaultEntry {
    fn to_scripted_fault(&self) -> Result<ScriptedFault, ScenarioError> {
        let trigger = &self.at;
        let client = trigger.client;
        let at = if let Some(name) = &trigger.mark {
            FaultTrigger::Mark(known_mark(name)?)
        } else if let Some(api) = &trigger.request {
            FaultTrigger::Request { api: api.clone(), client }
        } else if let Some(api) = &trigger.response {
            FaultTrigger::Response { api: api.clone(), client }
        } else if let Some(op) = &trigger.disk {
            FaultTrigger::Disk { op: op.clone(), path: trigger.path.clone() }
        } else if let Some(op) = &trigger.bucket {
            // The core calls a conditional PUT `create`; scenarios accept both names.
            let op = if op == "put" { "create" } else { op };
            FaultTrigger::Bucket {
                op: op.to_owned(),
                path: trigger.path.clone(),
                member: trigger.broker,
            }
        } else if let Some(ms) = trigger.ms {
            FaultTrigger::Time(ms * 1_000)
        } else if trigger.ready {
            FaultTrigger::Ready
        } else {
            return Err(ScenarioError::Fault("`at` does not specify a trigger".to_owned()));
        };
        let after = trigger.after.as_deref().map(known_mark).transpose()?;
        Ok(ScriptedFault::new(at, self.nth, act(&self.act)?).after(after))
    }
}

/// Parses a fault action. Times are in milliseconds.
///
/// * General: `crash`, `crash 2000`, `tear 1`, `drop`, `delay 5000`, `io`, `no-space`, `pause 1
///   8000`, `jump -5000`.
/// * Leader change: `move transactions 0 1 late 3000` (also `records` and `offsets`), with the
///   partition, the new leader and the delay until the other brokers are notified.
/// * Disk damage: `lose checkpoints`, `lose segment 0 1`, `corrupt 0`.
/// * Bucket: `lose-response`, `lose-response 8000`, `repeated`, `conflict`, `cut 8000`.
fn act(text: &str) -> Result<FaultAction, ScenarioError> {
    let error = || ScenarioError::Fault(text.to_owned());
    let us = |word: &str| word.parse::<u64>().map(|ms| ms * 1_000).map_err(|_| error());
    let words: Vec<&str> = text.split_whitespace().collect();
    Ok(match words.as_slice() {
        ["crash"] => FaultAction::Crash(50_000),
        ["crash", ms] => FaultAction::Crash(us(ms)?),
        ["tear", frames] => FaultAction::Tear(frames.parse().map_err(|_| error())?, 50_000),
        ["drop"] => FaultAction::Drop,
        ["delay", ms] => FaultAction::Delay(us(ms)?),
        ["io"] => FaultAction::DiskIo,
        ["no-space"] => FaultAction::DiskNoSpace,
        ["lose-response" | "unheard"] => FaultAction::Unheard(0),
        ["lose-response" | "unheard", ms] => FaultAction::Unheard(us(ms)?),
        ["repeated"] => FaultAction::Repeated,
        ["conflict"] => FaultAction::Conflict,
        ["cut", ms] => FaultAction::Cut(us(ms)?),
        ["pause", client, ms] => {
            FaultAction::PauseClient(client.parse().map_err(|_| error())?, us(ms)?)
        }
        ["move", topic, partition, to, rest @ ..] => {
            let late_us = match rest {
                [] => 0,
                ["late", ms] => us(ms)?,
                _ => return Err(error()),
            };
            let topic = match *topic {
                "records" => MovedTopic::Records,
                "transactions" => MovedTopic::Transactions,
                "offsets" => MovedTopic::Offsets,
                _ => return Err(error()),
            };
            let partition = partition.parse().map_err(|_| error())?;
            FaultAction::Move(topic, partition, to.parse().map_err(|_| error())?, late_us)
        }
        ["lose", "checkpoints"] => FaultAction::Harm(DiskDamage::LoseCheckpoints),
        ["lose", "segment", part, nth] => {
            let part = part.parse().map_err(|_| error())?;
            FaultAction::Harm(DiskDamage::LoseSegment(part, nth.parse().map_err(|_| error())?))
        }
        ["corrupt" | "rot", part] => {
            FaultAction::Harm(DiskDamage::Rot(part.parse().map_err(|_| error())?))
        }
        ["jump", ms] => FaultAction::ClockJump(ms.parse().map_err(|_| error())?),
        _ => return Err(error()),
    })
}
