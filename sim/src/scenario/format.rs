//! The format of `scenarios/*.toml` and `seeds/*.toml`. `scenarios/schema.json` describes the same
//! keys for editors.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use toml::Spanned;

use crate::history::PartitionNumber;
use crate::scenario::recorded_run::RecordedTable;
use crate::world::BrokerProfile;

/// A string and its position in the file.
pub(super) type Text = Spanned<String>;

/// The serialized form of a scenario.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ScenarioFile {
    /// A one-sentence description.
    #[serde(default = "no_title")]
    pub(super) title: Text,
    /// The expected result: `pass`, or for example `violates O5`.
    pub(super) expect: Option<Text>,
    /// The result with `--broker server`, if the file's situation does not occur there.
    pub(super) expect_on_server: Option<Text>,
    /// The marks that must be hit.
    #[serde(default)]
    pub(super) marks: Vec<Text>,
    /// The marks that must be hit an exact number of times. This distinguishes the states in which
    /// a crash can happen.
    #[serde(default)]
    pub(super) counts: BTreeMap<Text, u64>,
    /// The oracle that must have something to check, such as `O5`.
    pub(super) oracle: Option<Text>,
    /// The number of runs. Those after the first draw all choices that the file does not specify.
    pub(super) runs: Option<Spanned<u32>>,
    /// The number of runs that must reach the situation.
    pub(super) min_reached: Option<Spanned<u32>>,
    /// The seed for all choices that are not scripted. Without it they take their defaults.
    pub(super) seed: Option<u64>,
    /// The world size of an explored seed. Drawn from the seed if absent.
    pub(super) size: Option<Text>,
    /// Whether an explored seed uses `durability=os`. This is never drawn, so that seeds saved
    /// before the option existed generate the same world.
    pub(super) os: Option<Spanned<bool>>,
    /// Whether an explored seed's brokers store their logs in a bucket. This is never drawn either.
    pub(super) bucket: Option<Spanned<bool>>,
    /// Whether the whole world is generated from `seed`, as in `explore`.
    #[serde(default)]
    pub(super) explored: bool,
    /// The original failure of a saved seed.
    pub(super) found: Option<RecordedFailure>,
    /// The choices of a recorded run.
    pub(super) recorded: Option<RecordedTable>,
    #[serde(default)]
    pub(super) cluster: ClusterEntry,
    pub(super) random: Option<RandomEntry>,
    #[serde(default, rename = "topic")]
    pub(super) topics: Vec<TopicEntry>,
    #[serde(default, rename = "service")]
    pub(super) services: Vec<super::services::ServiceEntry>,
    #[serde(default, rename = "client")]
    pub(super) clients: Vec<ClientEntry>,
    #[serde(default, rename = "fault")]
    pub(super) faults: Vec<FaultEntry>,
    #[serde(default, rename = "check")]
    pub(super) checks: Vec<Spanned<CheckEntry>>,
    #[serde(default, rename = "invariant")]
    pub(super) invariants: Vec<Spanned<InvariantEntry>>,
    pub(super) search: Option<super::bounds::Bounds>,
    /// The steps of a run that was played by hand.
    pub(super) steps: Option<Spanned<Vec<Text>>>,
}

fn no_title() -> Text {
    Text::new(0..0, "A scenario without a title.".to_owned())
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

/// The `[cluster]` table.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct ClusterEntry {
    pub(super) partitions: Option<Spanned<PartitionNumber>>,
    pub(super) groups: Option<Spanned<u16>>,
    /// Whether the offsets topic is created by the first client that needs it.
    pub(super) late_groups: bool,
    pub(super) timeout_ms: Option<Spanned<i32>>,
    pub(super) work_ms: Option<Spanned<u64>>,
    pub(super) properties: BTreeMap<Text, toml::Value>,
    pub(super) broker: Option<BrokerProfile>,
    /// Whether the brokers hold requests and share journal syncs, as the server does.
    pub(super) low_latency: Option<bool>,
    /// Whether the clients of a design leave out the requests that cannot affect a service.
    pub(super) skip_idle_requests: Option<Spanned<bool>>,
    /// The epoch that a new transactional ID gets.
    pub(super) first_epoch: Option<Spanned<i16>>,
    /// The number of brokers. More than one form a cluster.
    pub(super) brokers: Option<Spanned<u16>>,
    pub(super) start: Option<Spanned<ClusterStart>>,
    /// The brokers that do not support WriteTxnMarkers v2.
    #[serde(alias = "of_old")]
    pub(super) legacy_brokers: Vec<Spanned<u16>>,
    /// Whether clients look up leaders with requests. Otherwise the simulator supplies them.
    #[serde(alias = "asked")]
    pub(super) discover_leaders: bool,
    /// Whether the brokers store their logs in a bucket. Otherwise the simulator assigns the
    /// leaders and stores the logs.
    pub(super) bucket: bool,
    /// The session timeout of group members, in milliseconds.
    pub(super) session_ms: Option<Spanned<i32>>,
    /// The number of output partitions of group members.
    pub(super) outputs: Option<Spanned<PartitionNumber>>,
    /// `group.max.size` after a broker's first restart.
    pub(super) later_group_size: Option<Spanned<i32>>,
    /// The optional parts of a generated world.
    pub(super) features: Vec<Text>,
}

/// The state of a cluster when the clients start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum ClusterStart {
    /// All brokers have joined, and each has known roles.
    Formed,
    /// The clients start as soon as their topic exists.
    Forming,
}

/// The `[random]` table.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct RandomEntry {
    /// The rates per 10,000.
    pub(super) faults: BTreeMap<Text, Spanned<u32>>,
    pub(super) commits: Option<Spanned<u32>>,
    pub(super) events: Option<Spanned<u32>>,
    pub(super) crashes_in_a_row: Option<Spanned<u32>>,
    pub(super) after_first_commit: Option<Spanned<bool>>,
    pub(super) idle_factor: Option<Spanned<u64>>,
}

/// A `[[topic]]` table.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TopicEntry {
    pub(super) name: Text,
    pub(super) partitions: Option<Spanned<PartitionNumber>>,
    /// The names of the records that a producer writes to it at the start.
    #[serde(default)]
    pub(super) records: Vec<Text>,
    /// The key of each record that has one.
    #[serde(default)]
    pub(super) keys: BTreeMap<Text, String>,
}

/// A `[[client]]` table.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ClientEntry {
    /// The name by which faults refer to the client.
    pub(super) name: Option<Text>,
    pub(super) kind: Text,
    /// The transactional ID.
    pub(super) id: Option<Text>,
    /// The length in bytes to which a producer's transactional ID is padded.
    pub(super) id_length: Option<Spanned<u16>>,
    /// A member's group protocol: `classic` or `consumer`.
    pub(super) protocol: Option<Text>,
    /// A member's producer kind: `v2` or `classic`.
    pub(super) producer: Option<Text>,
    /// The number in a static member's instance ID.
    pub(super) instance: Option<Spanned<u32>>,
    /// Whether requests may arrive after their connection has closed. Always the case except for
    /// `classic`.
    pub(super) late: Option<Spanned<bool>>,
    /// Whether a producer sends further batches before a partition has accepted its first.
    pub(super) pipeline: Option<Spanned<bool>>,
    /// The time for which a producer retries a batch or an offset commit.
    pub(super) delivery_ms: Option<Spanned<u64>>,
    pub(super) require_stable: Option<Spanned<bool>>,
    pub(super) group_metadata: Option<Spanned<bool>>,
    /// The settings in which generated clients of this kind differ.
    #[serde(default)]
    pub(super) settings: BTreeMap<Text, toml::Value>,
    #[serde(default)]
    pub(super) ops: Vec<Text>,
}

impl ClientEntry {
    pub(super) const fn new(name: Text, kind: Text, ops: Vec<Text>) -> Self {
        Self {
            name: Some(name),
            kind,
            id: None,
            id_length: None,
            protocol: None,
            producer: None,
            instance: None,
            late: None,
            pipeline: None,
            delivery_ms: None,
            require_stable: None,
            group_metadata: None,
            settings: BTreeMap::new(),
            ops,
        }
    }
}

/// A `[[fault]]` table.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct FaultEntry {
    pub(super) at: Spanned<TriggerEntry>,
    pub(super) nth: Option<Spanned<u64>>,
    /// Only occurrences after this event are counted.
    pub(super) after: Option<Spanned<AnchorEntry>>,
    /// The number of consecutive occurrences that are tried, each in a run of its own.
    pub(super) within: Option<Spanned<u64>>,
    #[serde(rename = "do")]
    pub(super) action: Text,
}

/// The protocol event in a fault's `after`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct AnchorEntry {
    pub(super) request: Option<Text>,
    pub(super) response: Option<Text>,
    pub(super) mark: Option<Text>,
    pub(super) previous_fault: bool,
    pub(super) client: Option<Spanned<NumberOrName>>,
    pub(super) broker: Option<Spanned<u16>>,
    pub(super) nth: Option<Spanned<u64>>,
}

/// A value that can be given as a number or by name.
#[derive(Clone, Debug, Deserialize)]
#[serde(untagged, expecting = "expected a number or a name")]
pub(super) enum NumberOrName {
    Number(i64),
    Name(String),
}

/// The trigger of a fault.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct TriggerEntry {
    pub(super) state: Option<Text>,
    pub(super) marker: Option<Text>,
    /// Whether the state or the marker is already durable.
    pub(super) durable: Option<Spanned<bool>>,
    /// The transactional ID of the state or the marker.
    pub(super) id: Option<Text>,
    pub(super) op: Option<Text>,
    /// The partition that a request or a response must name.
    pub(super) partition: Option<Text>,
    pub(super) mark: Option<Text>,
    pub(super) request: Option<Text>,
    pub(super) response: Option<Text>,
    pub(super) step: Option<Text>,
    pub(super) client: Option<Spanned<NumberOrName>>,
    pub(super) disk: Option<Text>,
    pub(super) bucket: Option<Text>,
    pub(super) path: Option<Text>,
    /// The broker that sends the bucket request or the request to another broker.
    pub(super) broker: Option<Spanned<u16>>,
    /// Only occurrences after this mark are counted.
    pub(super) after: Option<Text>,
    pub(super) ready: bool,
    pub(super) ms: Option<Spanned<u64>>,
}

/// A `[[check]]` table. Each name is that of an operation, unless stated otherwise.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct CheckEntry {
    /// The point at which the check applies. The default is the end of the scenario.
    pub(super) at: Option<Spanned<PointEntry>>,
    pub(super) nth: Option<Spanned<u64>>,
    pub(super) results: BTreeMap<Text, Text>,
    pub(super) rejected: BTreeMap<Text, Text>,
    pub(super) visible: Vec<Text>,
    pub(super) hidden: Vec<Text>,
    pub(super) absent: Vec<Text>,
    pub(super) processed_once: Vec<Text>,
    /// The names of the share consumers that receive the records, in order.
    pub(super) deliveries: BTreeMap<Text, Vec<Text>>,
    /// The names of the streams members in which a task is active, in order.
    pub(super) task_owners: BTreeMap<Text, Vec<Text>>,
    /// The states, by transactional ID.
    pub(super) transactions: BTreeMap<Text, Text>,
    /// The offsets, by partition.
    pub(super) last_stable_offsets: BTreeMap<Text, i64>,
    /// The offsets, by partition.
    pub(super) high_watermarks: BTreeMap<Text, i64>,
    /// The offsets, by group and partition.
    pub(super) group_offsets: BTreeMap<Text, BTreeMap<Text, Spanned<NumberOrName>>>,
    /// The partitions that no broker serves.
    pub(super) offline: Vec<Text>,
    /// The partitions that a broker serves, and of which it has reported some offsets as unreadable.
    pub(super) unreadable: Vec<Text>,
}

/// An `[[invariant]]` table. Each name is that of an operation, unless stated otherwise.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct InvariantEntry {
    pub(super) always: Vec<Text>,
    pub(super) never: Vec<Text>,
    pub(super) atomic: Vec<Text>,
    pub(super) at_most_one: Vec<Text>,
    pub(super) implies: BTreeMap<Text, Vec<Text>>,
    pub(super) order: Vec<Text>,
    pub(super) same_order: Vec<Vec<Text>>,
    pub(super) exactly_once: Option<DeliveryEntry>,
    pub(super) at_least_once: Option<DeliveryEntry>,
    pub(super) at_most_once: Option<DeliveryEntry>,
    pub(super) exact_count: Option<DeliveryEntry>,
    /// The names of services.
    pub(super) never_fenced: Vec<Text>,
}

impl InvariantEntry {
    pub(super) fn is_about_services(&self) -> bool {
        let deliveries =
            [&self.exactly_once, &self.at_least_once, &self.at_most_once, &self.exact_count];
        deliveries.iter().any(|key| key.is_some()) || !self.never_fenced.is_empty()
    }
}

/// The two ends of a chain of services.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table with `from` and `to`")]
pub(super) struct DeliveryEntry {
    /// A topic or a side effect, as is the next field.
    pub(super) from: Text,
    pub(super) to: Text,
    /// Further ends, such as a dead-letter topic.
    #[serde(default)]
    pub(super) or: Vec<Text>,
    pub(super) within_ms: Option<Spanned<u64>>,
    #[serde(default)]
    pub(super) in_order: bool,
    #[serde(default)]
    pub(super) ends_with_latest: bool,
}

/// The point of a check.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PointEntry {
    pub(super) op: Option<Text>,
    pub(super) mark: Option<Text>,
    pub(super) ms: Option<Spanned<u64>>,
}
