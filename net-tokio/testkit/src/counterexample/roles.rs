//! Translates the brokers, partitions and coordinators that a simulated fault names.
//!
//! A real service has other ids than its design, so its coordinators are on other brokers. A translated fault
//! therefore names a role, and a role moves to the next broker unless the fault names another role.

use verdict_core::types::TopicPartition;

use super::{Point, Scenario};
use crate::fault_injection::LEADER_APIS;

const TRANSACTION: &str = "transaction:*";
const GROUP: &str = "group:*";
/// The requests that a service sends only after it has fetched and written.
const APIS_AFTER_WRITE: [&str; 5] =
    ["Produce", "AddOffsetsToTxn", "TxnOffsetCommit", "EndTxn", "OffsetCommit"];
const TRANSACTION_APIS: [&str; 4] =
    ["InitProducerId", "AddPartitionsToTxn", "AddOffsetsToTxn", "EndTxn"];

/// The roles of a scenario at the trigger of one fault.
pub(super) struct Roles<'a> {
    pub(super) scenario: &'a Scenario,
    pub(super) point: &'a Point<'a>,
}

impl Roles<'_> {
    /// Translates the arguments of `move-leader` or `move-coordinator`, and returns the whole action.
    pub(super) fn move_action(&self, is_leader: bool, arguments: &str) -> Option<String> {
        let words: Vec<&str> = arguments.split(' ').take_while(|word| *word != "late").collect();
        let (action, target) = match words[..] {
            [name, ref target @ ..] if !is_leader => {
                (format!("move-coordinator {}", self.coordinator(name)), target)
            }
            ["transactions", _, ref target @ ..] => {
                (format!("move-coordinator {TRANSACTION}"), target)
            }
            ["offsets", _, ref target @ ..] => (format!("move-coordinator {GROUP}"), target),
            ["records", name, ref target @ ..] | [name, ref target @ ..] => {
                (format!("move-leader {}", self.leader(&self.partition(name)?)), target)
            }
            [] => return None,
        };
        Some(match target.first().and_then(|name| self.named_role(name)) {
            Some(role) => format!("{action} {role}"),
            None => action,
        })
    }

    /// Translates the broker of a crash or a shutdown. An empty result stands for that of the trigger.
    pub(super) fn broker(&self, arguments: &str) -> String {
        let count = self.scenario.brokers();
        let name = arguments.split(' ').next().unwrap_or_default();
        if count == 1 {
            return String::new();
        }
        if let Some(role) = self.named_role(name) {
            return role;
        }
        // The simulator deals out the partitions from b0 on, and the coordinators from the last broker back.
        let number = name.strip_prefix('b').and_then(|it| it.parse().ok()).unwrap_or(0);
        let partitions = self.scenario.partitions();
        let led = || partitions.iter().skip(number).step_by(count);
        let is_receiver = match self.point.api {
            api if LEADER_APIS.contains(&api) => led().any(|it| self.is_in_trigger(it)),
            api if TRANSACTION_APIS.contains(&api) => number + 1 == count,
            _ => number + 2 == count,
        };
        match led().next_back() {
            _ if is_receiver => String::new(),
            _ if number + 1 == count => format!("coordinator({TRANSACTION})"),
            Some(partition) => format!("leader({})", self.leader(partition)),
            None if number + 2 == count => format!("coordinator({GROUP})"),
            None => format!("b{number}"),
        }
    }

    /// Returns the partition by which the trigger must be filtered, if the service writes to several.
    pub(super) fn trigger_partition(&self) -> Option<String> {
        let partition = self.partition(self.point.partition?)?;
        let needs_filter = self.point.api == "Produce" && self.written().count() > 1;
        (self.scenario.brokers() > 1 && needs_filter).then(|| partition.to_string())
    }

    fn is_in_trigger(&self, partition: &TopicPartition) -> bool {
        match self.point.partition.and_then(|name| self.partition(name)) {
            Some(named) => named == *partition,
            None => self.written().any(|written| written == *partition),
        }
    }

    fn named_role(&self, name: &str) -> Option<String> {
        let argument_of = |function| name.strip_prefix(function)?.strip_suffix(')');
        if let Some(name) = argument_of("coordinator(") {
            return Some(format!("coordinator({})", self.coordinator(name)));
        }
        Some(format!("leader({})", self.leader(&self.partition(argument_of("leader(")?)?)))
    }

    fn coordinator(&self, name: &str) -> &'static str {
        let is_numbered = name.strip_prefix('g').is_some_and(|it| it.parse::<u32>().is_ok());
        let mut services = self.scenario.service.iter();
        let is_group = services.any(|it| it.group.as_deref().unwrap_or(&it.name) == name);
        if is_numbered || is_group { GROUP } else { TRANSACTION }
    }

    /// Resolves `N`, `pN`, `TOPIC-N` or a topic.
    fn partition(&self, name: &str) -> Option<TopicPartition> {
        let mut all = self.scenario.partitions().into_iter();
        match name.strip_prefix('p').unwrap_or(name).parse() {
            Ok(index) => all.nth(index),
            Err(_) => all.find(|it| it.to_string() == name || it.topic.as_str() == name),
        }
    }

    fn written(&self) -> impl Iterator<Item = TopicPartition> {
        self.of_topics(self.point.service.map_or(&[], |it| &it.writes))
    }

    fn of_topics(&self, topics: &[String]) -> impl Iterator<Item = TopicPartition> {
        let all = self.scenario.partitions().into_iter();
        all.filter(|partition| topics.iter().any(|topic| topic == partition.topic.as_str()))
    }

    /// The only output or input of a design stands for that of the service, whatever its name is.
    fn leader(&self, partition: &TopicPartition) -> String {
        let read = self.of_topics(self.point.service.map_or(&[], |it| &it.reads));
        let is_known = APIS_AFTER_WRITE.contains(&self.point.api);
        if is_known && self.written().eq([partition.clone()]) {
            "produced:*".to_owned()
        } else if is_known && read.eq([partition.clone()]) {
            "fetched:*".to_owned()
        } else {
            partition.to_string()
        }
    }
}
