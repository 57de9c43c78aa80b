//! The configs that a group can override, and the bounds that the broker sets for them.

use core::ops::RangeInclusive;

use super::BrokerConfig;

/// The definition of a group config.
#[derive(Clone, Copy, Debug)]
pub struct GroupConfigKey {
    /// The config name.
    pub name: &'static str,
    /// The broker config that applies if the group has no override, or "".
    pub broker_synonym: &'static str,
    pub(crate) values: Values,
    /// The description.
    pub doc: &'static str,
}

/// The valid values of a group config.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Values {
    /// The integers in a range that the broker's configuration defines.
    Bounded(fn(&BrokerConfig) -> RangeInclusive<i32>),
    Text {
        type_id: i8,
        default: &'static str,
        is_valid: fn(&str) -> bool,
    },
}

/// The types in a DescribeConfigs response.
const BOOLEAN: i8 = 1;
const STRING: i8 = 2;
const LONG: i8 = 5;
const LIST: i8 = 7;

impl GroupConfigKey {
    /// Returns the range that the broker allows, if the config is a number.
    pub(crate) fn bounds(&self, broker: &BrokerConfig) -> Option<RangeInclusive<i32>> {
        if let Values::Bounded(bounds) = self.values { Some(bounds(broker)) } else { None }
    }
}

macro_rules! offload {
    ($name:literal) => {
        GroupConfigKey {
            name: $name,
            broker_synonym: concat!("group.", $name),
            values: Values::Text { type_id: BOOLEAN, default: "true", is_valid: is_boolean },
            doc: "Has no effect: the coordinator computes assignments itself.",
        }
    };
}

fn is_boolean(text: &str) -> bool {
    ["true", "false"].iter().any(|value| text.eq_ignore_ascii_case(value))
}

macro_rules! bounded {
    ($name:literal, $min:ident, $max:ident, $doc:literal) => {
        bounded!($name, |config| config.$min..=config.$max, $doc)
    };
    ($name:literal, $bounds:expr, $doc:literal) => {
        GroupConfigKey {
            name: $name,
            broker_synonym: concat!("group.", $name),
            values: Values::Bounded($bounds),
            doc: $doc,
        }
    };
}

/// All group configs, sorted by name.
pub const GROUP_CONFIGS: [GroupConfigKey; 27] = [
    bounded!(
        "consumer.assignment.interval.ms",
        group_consumer_min_assignment_interval_ms,
        group_consumer_max_assignment_interval_ms,
        "Minimum interval between two assignment computations for the group, in ms."
    ),
    offload!("consumer.assignor.offload.enable"),
    bounded!(
        "consumer.heartbeat.interval.ms",
        group_consumer_min_heartbeat_interval_ms,
        group_consumer_max_heartbeat_interval_ms,
        "Heartbeat interval for members of the group, in ms."
    ),
    bounded!(
        "consumer.session.timeout.ms",
        group_consumer_min_session_timeout_ms,
        group_consumer_max_session_timeout_ms,
        "Time without a heartbeat after which a member is removed from the group, in ms."
    ),
    GroupConfigKey {
        name: "errors.deadletterqueue.copy.record.enable",
        broker_synonym: "",
        values: Values::Text { type_id: BOOLEAN, default: "false", is_valid: is_boolean },
        doc: "Whether a dead letter has the key, the value and the headers of its record.",
    },
    GroupConfigKey {
        name: "errors.deadletterqueue.topic.name",
        broker_synonym: "",
        values: Values::Text {
            type_id: STRING,
            default: "",
            is_valid: |text| {
                text.is_empty()
                    || (!text.starts_with("__") && super::topic_name::check(text).is_ok())
            },
        },
        doc: "The topic for rejected and undeliverable records.",
    },
    bounded!(
        "share.assignment.interval.ms",
        group_share_min_assignment_interval_ms,
        group_share_max_assignment_interval_ms,
        "Minimum interval between two assignment computations for the group, in ms."
    ),
    offload!("share.assignor.offload.enable"),
    GroupConfigKey {
        name: "share.auto.offset.reset",
        broker_synonym: "",
        values: Values::Text {
            type_id: STRING,
            default: "latest",
            is_valid: |text| OffsetReset::parse(text).is_some(),
        },
        doc: "Where the group starts in a new topic: latest, earliest or by_duration:PnDTnHnMn.nS.",
    },
    bounded!(
        "share.delivery.count.limit",
        group_share_min_delivery_count_limit,
        group_share_max_delivery_count_limit,
        "Number of deliveries after which a record is archived."
    ),
    bounded!(
        "share.heartbeat.interval.ms",
        group_share_min_heartbeat_interval_ms,
        group_share_max_heartbeat_interval_ms,
        "Heartbeat interval for members of the group, in ms."
    ),
    GroupConfigKey {
        name: "share.isolation.level",
        broker_synonym: "",
        values: Values::Text {
            type_id: STRING,
            default: "read_uncommitted",
            is_valid: |text| matches!(text, "read_committed" | "read_uncommitted"),
        },
        doc: "Whether records of open and aborted transactions are delivered.",
    },
    bounded!(
        "share.partition.max.record.locks",
        group_share_min_partition_max_record_locks,
        group_share_max_partition_max_record_locks,
        "Maximum number of records in flight in one partition."
    ),
    bounded!(
        "share.record.lock.duration.ms",
        group_share_min_record_lock_duration_ms,
        group_share_max_record_lock_duration_ms,
        "Time for which a member holds a record that it has acquired, in ms."
    ),
    GroupConfigKey {
        name: "share.renew.acknowledge.enable",
        broker_synonym: "",
        values: Values::Text { type_id: BOOLEAN, default: "true", is_valid: is_boolean },
        doc: "Whether members may renew their locks.",
    },
    bounded!(
        "share.session.timeout.ms",
        group_share_min_session_timeout_ms,
        group_share_max_session_timeout_ms,
        "Time without a heartbeat after which a member is removed from the group, in ms."
    ),
    GroupConfigKey {
        name: "streams.acceptable.recovery.lag",
        broker_synonym: "group.streams.acceptable.recovery.lag",
        values: Values::Text {
            type_id: LONG,
            default: "10000",
            is_valid: |text| text.parse::<i64>().is_ok_and(|lag| lag >= 0),
        },
        doc: "Lag up to which a state store counts as caught up, in records.",
    },
    bounded!(
        "streams.assignment.interval.ms",
        group_streams_min_assignment_interval_ms,
        group_streams_max_assignment_interval_ms,
        "Minimum interval between two assignment computations for the group, in ms."
    ),
    GroupConfigKey {
        name: "streams.assignor.name",
        broker_synonym: "group.streams.assignors",
        values: Values::Text {
            type_id: STRING,
            default: "sticky",
            is_valid: |text| text == "sticky",
        },
        doc: "The task assignor.",
    },
    offload!("streams.assignor.offload.enable"),
    bounded!(
        "streams.heartbeat.interval.ms",
        group_streams_min_heartbeat_interval_ms,
        group_streams_max_heartbeat_interval_ms,
        "Heartbeat interval for members of the group, in ms."
    ),
    bounded!(
        "streams.initial.rebalance.delay.ms",
        |_| 0..=i32::MAX,
        "Time for which the empty group waits for more members, in ms."
    ),
    bounded!(
        "streams.num.standby.replicas",
        |config| 0..=config.group_streams_max_standby_replicas,
        "Number of standbys for each stateful task."
    ),
    bounded!(
        "streams.num.warmup.replicas",
        |config| 0..=config.group_streams_max_warmup_replicas,
        "Has no effect, because no warm-up tasks are assigned."
    ),
    GroupConfigKey {
        name: "streams.rack.aware.assignment.tags",
        broker_synonym: "group.streams.rack.aware.assignment.tags",
        values: Values::Text {
            type_id: LIST,
            default: "",
            is_valid: |text| text.is_empty() || text.split(',').all(|tag| !tag.trim().is_empty()),
        },
        doc: "Client tags in which the copies of a task should differ.",
    },
    bounded!(
        "streams.session.timeout.ms",
        group_streams_min_session_timeout_ms,
        group_streams_max_session_timeout_ms,
        "Time without a heartbeat after which a member is removed from the group, in ms."
    ),
    bounded!(
        "streams.task.offset.interval.ms",
        |config| config.group_streams_min_task_offset_interval_ms..=i32::MAX,
        "Interval at which members report the offsets of their tasks, in ms."
    ),
];

/// The value of `share.auto.offset.reset`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OffsetReset {
    Latest,
    Earliest,
    ByDurationMs(i64),
}

impl OffsetReset {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        match text {
            "latest" => Some(Self::Latest),
            "earliest" => Some(Self::Earliest),
            _ => duration_ms(text.strip_prefix("by_duration:")?).map(Self::ByDurationMs),
        }
    }
}

/// Parses a duration of the form `PnDTnHnMn.nS` that is not negative.
fn duration_ms(text: &str) -> Option<i64> {
    let text = text.to_ascii_uppercase();
    let text = text.strip_prefix('P').filter(|rest| !rest.is_empty() && !rest.ends_with('T'))?;
    let (date, time) = text.split_once('T').unwrap_or((text, ""));
    let mut total = 0_i64;
    let parts = [
        (date, &[('D', 86_400_000)][..]),
        (time, &[('H', 3_600_000), ('M', 60_000), ('S', 1_000)]),
    ];
    for (mut rest, units) in parts {
        for &(unit, ms) in units {
            let Some((number, after)) = rest.split_once(unit) else { continue };
            let (whole, fraction) = match number.split_once('.') {
                Some(parts) if unit == 'S' => parts,
                _ => (number, ""),
            };
            if !fraction.bytes().all(|digit| digit.is_ascii_digit()) {
                return None;
            }
            let fraction_ms: i64 = alloc::format!("{fraction:0<3.3}").parse().ok()?;
            let whole = i64::try_from(whole.parse::<u64>().ok()?).ok()?;
            total = total.checked_add(whole.checked_mul(ms)?)?.checked_add(fraction_ms)?;
            rest = after;
        }
        if !rest.is_empty() {
            return None;
        }
    }
    Some(total)
}
