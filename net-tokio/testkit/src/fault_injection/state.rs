//! The state of the fault injector: its faults and the status of the brokers.

use std::collections::BTreeMap;

use serde::{Serialize, Serializer};
use tokio::time::Instant;
use verdict_core::batch::ValidatedRecords;
use verdict_core::marks::Mark;
use verdict_core::types::{Offset, TopicPartition};
use verdict_core::wire::Request;

use super::broker_status::{BrokerStage, BrokerStatus};
use super::events::EventLog;
use super::fault::Fault;
use super::held_requests::HeldRequests;
use super::history::TrafficRecorder;
use super::message_attributes::MessageAttributes;
use super::parse::{FaultAction, Trigger};
use super::placement::Placement;
use super::transaction_keys::TransactionKeys;

pub(super) struct InjectorState {
    pub(super) faults: FaultRegistry,
    pub(super) events: EventLog,
    pub(super) recorder: TrafficRecorder,
    /// The paused clients, each with the time until which its messages are held.
    pub(super) paused: BTreeMap<String, Instant>,
    pub(super) held_requests: HeldRequests,
    transaction_keys: TransactionKeys,
    pub(super) brokers: Vec<BrokerStatus>,
    /// The roles, if there are several brokers.
    pub(super) placement: Option<Placement>,
    /// Whether the brokers must not be restarted.
    pub(super) is_stopped: bool,
    /// Whether delays and pauses end immediately.
    pub(super) skips_delays: bool,
    /// Whether a fault has made a file operation fail.
    pub(super) has_failed_disk: bool,
    /// The number of open client connections.
    pub(super) connections: usize,
    /// The last stable offset and log end offset of each partition.
    pub(super) offsets: BTreeMap<TopicPartition, (Offset, Offset)>,
    /// The number of transactions, and (next field) of group members, that have timed out.
    pub(super) expired_transactions: u64,
    pub(super) expired_members: u64,
    /// The time at which the last `delay` fault ends.
    pub(super) delayed_until: Option<Instant>,
    /// The addresses of the listeners after the first.
    pub(super) further_addresses: Vec<std::net::SocketAddr>,
}

impl InjectorState {
    pub(super) fn new(brokers: usize) -> Self {
        Self {
            faults: FaultRegistry::default(),
            events: EventLog::new(brokers > 1),
            recorder: TrafficRecorder::default(),
            paused: BTreeMap::new(),
            held_requests: HeldRequests::default(),
            transaction_keys: TransactionKeys::default(),
            brokers: (0..brokers).map(|_| BrokerStatus::new()).collect(),
            placement: (brokers > 1).then(Placement::new),
            is_stopped: false,
            skips_delays: false,
            has_failed_disk: false,
            connections: 0,
            offsets: BTreeMap::new(),
            expired_transactions: 0,
            expired_members: 0,
            delayed_until: None,
            further_addresses: Vec::new(),
        }
    }

    /// Returns whether every partition and coordinator has a broker that is ready.
    pub(super) fn is_serving(&self) -> bool {
        self.brokers.iter().any(BrokerStatus::is_ready)
            && self.placement.as_ref().is_none_or(Placement::is_settled)
    }

    /// Adds the keys that the triggers name to the attributes of a request.
    pub(super) fn add_keys(&mut self, message: &mut MessageAttributes, request: &Request) {
        let pending = self.faults.by_number.values().filter(|it| !it.status.struck);
        let wanted: Vec<&str> =
            pending.filter_map(|it| it.status.asked.at.key.as_deref()).collect();
        let Some(id) = message.id.as_ref().filter(|_| !wanted.is_empty()) else { return };
        let topics = if let Request::Produce(data) = request { &data.topics[..] } else { &[] };
        let batches = topics.iter().flat_map(|it| &it.partitions).filter_map(|(_, records)| {
            if let ValidatedRecords::Batch(batch) = records { Some(batch) } else { None }
        });
        let keys =
            self.transaction_keys.on_request(id, message.api, batches, |it| wanted.contains(&it));
        message.keys.clone_from(keys);
    }

    /// Returns the point at which a broker is held.
    pub(super) fn held(&self) -> Option<&'static str> {
        self.brokers.iter().find_map(|broker| broker.held)
    }

    /// Returns the reason why the last start failed, until the next restart is requested.
    pub(super) fn start_error(&self) -> Option<&str> {
        self.brokers.iter().find_map(|broker| match &broker.stage {
            BrokerStage::Failed(reason) => Some(reason.as_str()),
            _ => None,
        })
    }
}

/// A registered fault and whether it has fired.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FaultStatus {
    /// The number of the fault.
    pub fault: u64,
    /// The fault as it was specified.
    #[serde(flatten)]
    pub asked: Fault,
    /// Whether the fault has fired.
    #[serde(flatten, serialize_with = "serialize_fired")]
    pub struck: bool,
    /// The reason why the fault could not be applied when its trigger occurred.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<&'static str>,
}

/// Writes the flag under its current name and under the name that the kits of 0.4.0 read.
fn serialize_fired<S: Serializer>(fired: &bool, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map([("fired", fired), ("struck", fired)])
}

struct RegisteredFault {
    status: FaultStatus,
    trigger: Trigger,
    /// The mark that the broker must reach before occurrences are counted.
    after: Option<Mark>,
    action: FaultAction,
    /// The number of occurrences of the trigger so far.
    occurrences: u64,
    /// The reason why the fault changed nothing although it fired.
    lack_of_effect: Option<&'static str>,
    needs_separate_syncs: bool,
}

/// Returns whether a fault would fire at another point if the steps of a transaction shared their syncs.
/// That changes the number of file operations, and what is durable when the broker reaches a mark.
fn depends_on_syncs(spec: &Fault, trigger: &Trigger, after: Option<Mark>) -> bool {
    let at = if let Trigger::Mark(mark) = trigger { Some(*mark) } else { None };
    let marks = [at, after];
    if marks.contains(&Some(Mark::TxnCompletedInOneSync)) {
        return false;
    }
    marks.iter().any(Option::is_some) || (spec.at.disk.is_some() && spec.nth > 1)
}

/// The registered faults, by number.
#[derive(Default)]
pub(super) struct FaultRegistry {
    last: u64,
    by_number: BTreeMap<u64, RegisteredFault>,
}

impl FaultRegistry {
    pub(super) fn add(
        &mut self,
        spec: Fault,
        trigger: Trigger,
        after: Option<Mark>,
        action: FaultAction,
    ) -> u64 {
        self.last += 1;
        let needs_separate_syncs = depends_on_syncs(&spec, &trigger, after);
        let struck = trigger == Trigger::Now;
        let status = FaultStatus { fault: self.last, asked: spec, struck, reason: None };
        self.by_number.insert(
            self.last,
            RegisteredFault {
                status,
                trigger,
                after,
                action,
                occurrences: 0,
                lack_of_effect: None,
                needs_separate_syncs,
            },
        );
        self.last
    }

    pub(super) fn statuses(&self) -> Vec<FaultStatus> {
        self.by_number.values().map(|entry| entry.status.clone()).collect()
    }

    pub(super) fn lack_of_effect(&self, number: u64) -> Option<&'static str> {
        match self.by_number.get(&number) {
            Some(entry) if entry.status.struck || entry.lack_of_effect.is_some() => {
                entry.lack_of_effect
            }
            Some(_) => Some("its trigger did not occur"),
            None => Some("the program removed it"),
        }
    }

    pub(super) fn set_lack_of_effect(&mut self, number: u64, reason: &'static str) {
        if let Some(entry) = self.by_number.get_mut(&number) {
            entry.lack_of_effect = Some(reason);
        }
    }

    /// Records that a fault could not be applied at its trigger. It counts as never fired, so that a test
    /// does not pass without it.
    pub(super) fn set_inapplicable(&mut self, number: u64, reason: &'static str) {
        if let Some(entry) = self.by_number.get_mut(&number) {
            (entry.status.struck, entry.lack_of_effect) = (false, Some(reason));
            entry.status.reason = Some(reason);
        }
    }

    pub(super) fn remove_pending(&mut self) {
        self.by_number.retain(|_, entry| entry.status.struck || entry.lack_of_effect.is_some());
    }

    pub(super) fn remove(&mut self, number: Option<u64>) -> bool {
        let before = self.by_number.len();
        self.by_number.retain(|of, _| number.is_some_and(|number| number != *of));
        self.by_number.len() < before
    }

    /// Returns whether a fault that has not fired yet satisfies the predicate.
    pub(super) fn any_pending(&self, predicate: impl Fn(&Trigger, &FaultAction) -> bool) -> bool {
        self.by_number
            .values()
            .any(|entry| !entry.status.struck && predicate(&entry.trigger, &entry.action))
    }

    /// Returns whether a fault that has not fired yet needs each step of a transaction to have its own sync.
    pub(super) fn needs_separate_syncs(&self) -> bool {
        self.by_number.values().any(|entry| !entry.status.struck && entry.needs_separate_syncs)
    }

    pub(super) fn on_mark(&mut self, mark: Mark) {
        for entry in self.by_number.values_mut().filter(|entry| entry.after == Some(mark)) {
            entry.after = None;
        }
    }

    /// Counts an occurrence for each matching trigger, and returns the numbers and actions of the
    /// faults that fire.
    pub(super) fn fire(&mut self, is_match: impl Fn(&Trigger) -> bool) -> Vec<(u64, FaultAction)> {
        let mut firing = Vec::new();
        for (number, entry) in &mut self.by_number {
            if entry.status.struck || entry.after.is_some() || !is_match(&entry.trigger) {
                continue;
            }
            entry.occurrences += 1;
            if entry.occurrences == entry.status.asked.nth {
                entry.status.struck = true;
                firing.push((*number, entry.action.clone()));
            }
        }
        firing
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_pending_fault_that_depends_on_the_syncs_separates_them() {
        for (json, expected) in [
            (r#"{"at":{"response":"EndTxn"},"nth":2,"do":"crash"}"#, false),
            (r#"{"at":{"disk":"WriteSync"},"do":"io"}"#, false),
            (r#"{"at":{"mark":"txn.complete.shared_sync"},"do":"crash"}"#, false),
            (r#"{"at":{"disk":"WriteSync"},"nth":2,"do":"io"}"#, true),
            (r#"{"at":{"mark":"txn.prepare.persisted"},"do":"crash"}"#, true),
            (r#"{"at":{"disk":"*","after":"txn.prepare.persisted"},"do":"io"}"#, true),
        ] {
            let spec: Fault = serde_json::from_str(json).unwrap();
            let (trigger, after, action) = spec.parse().unwrap();
            let mut faults = FaultRegistry::default();
            faults.add(spec, trigger, after, action);
            faults.on_mark(Mark::TxnPreparePersisted);
            assert_eq!(faults.needs_separate_syncs(), expected, "{json}");
            faults.fire(|_| true);
            faults.fire(|_| true);
            assert!(!faults.needs_separate_syncs(), "{json} has fired");
        }
    }

    #[test]
    fn occurrences_are_counted_from_fault_registration() {
        let mark = Mark::TxnPreparePersisted;
        let mut faults = FaultRegistry::default();
        faults.on_mark(mark);
        let mut spec = Fault::at_response("EndTxn", "drop").nth(2);
        spec.at.after = Some(mark.name().to_owned());
        let (trigger, after, action) = spec.parse().expect("valid fault");
        faults.add(spec, trigger, after, action);
        let mut fire_count =
            || faults.fire(|trigger| matches!(trigger, Trigger::Message { .. })).len();
        assert_eq!(
            (fire_count(), fire_count(), fire_count()),
            (0, 0, 0),
            "the mark has not been reached since registration"
        );
        faults.on_mark(mark);
        let mut fire_count =
            || faults.fire(|trigger| matches!(trigger, Trigger::Message { .. })).len();
        assert_eq!(
            (fire_count(), fire_count(), fire_count()),
            (0, 1, 0),
            "fires once, at the second occurrence"
        );
    }
}
