//! Conformance checks: scripted requests with exactly one correct response, run at the end of a
//! world.
//!
//! The conformance client runs in isolation. No other client uses its topics, groups or
//! transactional ids, no random faults are injected, and its requests are sequential. Apache
//! Kafka's response is therefore known exactly, and is written next to each request. The only
//! faults are routine ones: the broker crashes between two requests, stays down for days, or
//! restarts with a different configuration. Its logs, coordinators and checkpoints are the ones
//! that the run left behind. At the end the broker is shut down and its [`files`] are verified.
//!
//! Write a new check as a [`recorded`] one, unless it needs random requests or days of time.
//!
//! The checks of the [`storage_model`] engine and of [`imports`] do not need a broker.

mod broker_pair;
mod bucket_damage;
mod bucket_objects;
mod consumer_churn;
mod consumer_group;
mod consumer_heartbeats;
mod dynamic_config;
mod files;
mod harness;
mod imports;
mod journal_copy;
mod logs;
mod metrics;
mod offsets;
mod record_validation;
mod recorded;
mod report;
mod request_helpers;
mod single_broker;
mod state_survives;
mod storage_model;
mod transactions;

use self::harness::BrokerHarness;
use self::recorded::recording;
use crate::env::Env;
use crate::env::settings::has_lasting_damage;
use crate::faults::choices::{Choices, Label};
use crate::history::{ClientId, Event};
use crate::oracles::{HarnessCheck, Oracle};
use crate::workloads::spec::{Setup, Spec};
use crate::workloads::{Client, ConformanceClient};
use crate::world::{RunPhase, World};

/// The description of a failed check.
#[derive(Clone, Debug)]
pub(super) struct CheckFailure(String);

/// The result of a check, which stops at the first failure.
type CheckResult<T = ()> = Result<T, CheckFailure>;

/// A conformance check that runs against the broker.
type BrokerCheck = fn(&mut BrokerHarness<'_>) -> CheckResult;

/// All broker checks. Scenarios refer to them by name.
const BROKER_CHECKS: [(&str, BrokerCheck); 23] = [
    ("classic group lifecycle", recorded::classic_lifecycle),
    ("classic group static membership", recording!("group-classic-static-members")),
    ("consumer group lifecycle", recording!("group-consumer-lifecycle")),
    (
        "consumer group regex subscriptions and static membership",
        recording!("group-consumer-regex-and-static-members"),
    ),
    ("committed offset lifecycle", offsets::lifecycle),
    ("transaction lifecycle", transactions::lifecycle),
    ("producer id and transactional id expiration", transactions::expiration),
    ("Fetch and ListOffsets", logs::fetch_and_list_offsets),
    ("DeleteRecords and retention", logs::deletion_and_retention),
    ("group protocol migration", recording!("group-migration")),
    ("dynamic group configuration", dynamic_config::group_config),
    ("consumer group offset commits", offsets::consumer_group_offsets),
    ("producer sequences in a recreated topic", logs::recreated_topic),
    ("consumer group membership churn", consumer_churn::random_changes),
    ("consumer group heartbeat handling", consumer_heartbeats::heartbeat_handling),
    ("regex subscription refresh", consumer_heartbeats::regex_refresh),
    ("classic group rebalances", recorded::classic_rebalances),
    ("group protocol migration of static members", recording!("group-migration-of-static-members")),
    ("record validation", record_validation::validation),
    ("log compaction scheduling", record_validation::compaction_schedule),
    ("producer epoch exhaustion", transactions::epoch_exhaustion::epoch_exhaustion),
    ("expiration during a write", offsets::expiration_during_write),
    ("records deleted unread", transactions::deleted_records::check_alert),
];

/// The index of the first short check. A world runs one long check followed by one short check.
const FIRST_SHORT_CHECK: u32 = 13;

/// The checks that inject no fault, by number: "producer sequences in a recreated topic", "regex
/// subscription refresh", "log compaction scheduling", "storage model without faults" and "import
/// of an Apache Kafka log". `tests/conformance.rs` runs them, and random worlds do not.
pub const FAULT_FREE_CHECKS: [u32; 5] =
    [12, 15, 19, FIRST_COMPONENT_CHECK, FIRST_COMPONENT_CHECK + 4];

/// A check of one component of the core, which needs no broker.
#[derive(Clone, Copy)]
struct ComponentCheck {
    name: &'static str,
    run: fn(&mut Env) -> CheckResult,
    rule: HarnessCheck,
    weight: usize,
}

const fn component(
    name: &'static str,
    run: fn(&mut Env) -> CheckResult,
    rule: HarnessCheck,
    weight: usize,
) -> ComponentCheck {
    ComponentCheck { name, run, rule, weight }
}

/// The number of the first component check.
const FIRST_COMPONENT_CHECK: u32 = 1_000;

/// The number of the check "state survives".
pub const STATE_SURVIVES_CHECK: u32 = FIRST_COMPONENT_CHECK + 6;

/// All component checks, with their weights for random selection.
const COMPONENT_CHECKS: [ComponentCheck; 8] = [
    component(
        "storage model without faults",
        storage_model::without_faults,
        HarnessCheck::COMPONENT,
        0,
    ),
    component("storage model with faults", storage_model::with_faults, HarnessCheck::COMPONENT, 3),
    component(
        "storage recovery without checkpoints",
        storage_model::without_checkpoints,
        HarnessCheck::COMPONENT,
        3,
    ),
    component(
        "storage recovery with lost journal frames",
        storage_model::lost_frames,
        HarnessCheck::COMPONENT,
        1,
    ),
    component("import of an Apache Kafka log", imports::import_log, HarnessCheck::COMPONENT, 0),
    component("damage in a bucket", bucket_damage::damage_one_object, HarnessCheck::DAMAGE, 1),
    component("state survives", state_survives::random_sequence, HarnessCheck::STATE, 4),
    component("model of one feature", state_survives::feature_model, HarnessCheck::RESPONSES, 9),
];

/// Returns the number and the name of every check.
#[doc(hidden)]
pub fn all_checks() -> impl Iterator<Item = (u32, &'static str)> {
    let components = (FIRST_COMPONENT_CHECK..).zip(COMPONENT_CHECKS.map(|check| check.name));
    (0..).zip(BROKER_CHECKS.map(|(name, _)| name)).chain(components)
}

/// The broker's configuration during checks: low limits, and expiration times of up to a day.
pub(super) const CHECK_CONFIG: [(&str, &str); 23] = [
    ("sim.first.producer.epoch", "0"),
    ("group.initial.rebalance.delay.ms", "200"),
    ("group.min.session.timeout.ms", "300"),
    ("group.max.session.timeout.ms", "60000"),
    ("group.max.size", "3"),
    ("group.consumer.max.size", "3"),
    ("group.consumer.min.session.timeout.ms", "300"),
    ("group.consumer.max.session.timeout.ms", "60000"),
    ("group.consumer.session.timeout.ms", "3000"),
    ("group.consumer.min.heartbeat.interval.ms", "40"),
    ("group.consumer.heartbeat.interval.ms", "500"),
    ("group.consumer.assignment.interval.ms", "0"),
    ("group.consumer.migration.policy", "bidirectional"),
    ("offsets.retention.minutes", "1440"),
    ("offsets.retention.check.interval.ms", "600"),
    ("transactional.id.expiration.ms", "86400000"),
    ("transaction.remove.expired.transaction.cleanup.interval.ms", "600"),
    ("producer.id.expiration.ms", "43200000"),
    ("producer.id.expiration.check.interval.ms", "600"),
    // Large enough for the largest batch of tombstones, as is every journal size that a real
    // configuration allows.
    ("sim.journal.bytes", "65536"),
    ("log.cleaner.backoff.ms", "600"),
    ("log.initial.task.delay.ms", "300"),
    ("log.retention.check.interval.ms", "600"),
];

/// One hour in ms.
const HOUR_MS: u64 = 3_600_000;

impl World {
    /// Runs the conformance checks of this world, if it has any and the run completed.
    pub(crate) fn run_conformance_checks(&mut self) {
        let checker = self.clients.iter().enumerate().find_map(|(at, client)| {
            Some((at as ClientId, client.get::<ConformanceClient>()?.checks().to_vec()))
        });
        let Some((client, checks)) = checker.filter(|_| self.phase == RunPhase::Over) else {
            return;
        };
        if self.is_stuck {
            return;
        }
        self.enter(RunPhase::Conformance);
        // Stop damaging the disk on restarts.
        self.env.checkpoint_loss_rate_with_hole = 0;
        self.env.epochs_to_age = false;
        // Drop the other clients' messages, so that the oracles do not check responses that arrive
        // days later.
        self.env.network.drop_in_flight();
        let (component_checks, checks): (Vec<u32>, _) =
            checks.iter().partition(|check| **check >= FIRST_COMPONENT_CHECK);
        let result = self
            .run_broker_checks(client, &checks)
            .map_err(|CheckFailure(what)| HarnessCheck::RESPONSES.failed(&what))
            .and_then(|()| self.run_component_checks(client, &component_checks));
        if let Err(finding) = result {
            self.env.note(client, finding);
        }
        self.enter(RunPhase::Over);
    }

    fn run_broker_checks(&mut self, client: ClientId, checks: &[u32]) -> CheckResult {
        // A broker whose records were destroyed keeps a partition or a coordinator offline.

        if checks.is_empty() {
            return Ok(());
        }
        if has_lasting_damage(&self.env.history) {
            let text =
                || "conformance checks are skipped, because records were destroyed".to_owned();
            self.env.trace_line(0, text);
            return Ok(());
        }
        self.env.note_checked(Oracle::Conformance);
        let mut harness = BrokerHarness::new(self, client);
        harness.set_up()?;
        for check in checks {
            let (name, check) = BROKER_CHECKS[*check as usize % BROKER_CHECKS.len()];
            harness.begin(name);
            if let Err(CheckFailure(what)) = check(&mut harness) {
                let requests: Vec<_> =
                    harness.changes.iter().map(|request| format!("{request:?}")).collect();
                return Err(CheckFailure(format!("{name}: {what}")).after_requests(&requests));
            }
        }
        harness.tear_down()
    }

    fn run_component_checks(
        &mut self,
        client: ClientId,
        component_checks: &[u32],
    ) -> Result<(), Event> {
        component_checks.iter().try_for_each(|check| {
            let ComponentCheck { name, run, rule, .. } =
                COMPONENT_CHECKS[(check - FIRST_COMPONENT_CHECK) as usize % COMPONENT_CHECKS.len()];
            self.env.trace_line(client, || format!("conformance check: {name}"));
            self.env.note_checked(rule.oracle());
            crate::marks::without_counting(|| run(&mut self.env))
                .map_err(|CheckFailure(what)| rule.failed(&format!("{name}: {what}")))
        })
    }
}

/// The weight of running no component check, next to the weights in [`COMPONENT_CHECKS`].
const NO_CHECK_WEIGHT: u32 = 10;

impl ConformanceClient {
    pub(crate) fn parse(_: Setup, spec: &mut dyn Spec) -> Client {
        let (numbers, names): (Vec<_>, Vec<_>) = all_checks().unzip();
        let checks = spec.ops("check", &names);
        if checks.is_empty() {
            spec.reject("name at least one check in `ops`");
        }
        Client::new(Self::new(checks.into_iter().map(|at| numbers[at]).collect()))
    }

    pub(crate) fn check_names(&self) -> impl Iterator<Item = &'static str> {
        self.checks().iter().filter_map(|wanted| {
            all_checks().find(|(number, _)| number == wanted).map(|(_, name)| name)
        })
    }

    /// Returns whether some of the checks run against the world's broker.
    pub(crate) fn uses_broker(&self) -> bool {
        self.checks().iter().any(|check| *check < FIRST_COMPONENT_CHECK)
    }

    /// Chooses the checks of a world. Three in eight worlds run broker checks, if that is allowed. Some
    /// of the others run a component check.
    pub(crate) fn draw(choices: &mut impl Choices, allow_broker_checks: bool) -> Option<Self> {
        if allow_broker_checks && choices.below(Label::Exam, 8) >= 5 {
            let ranges = [0..FIRST_SHORT_CHECK, FIRST_SHORT_CHECK..BROKER_CHECKS.len() as u32];
            let checks = ranges.map(|range| {
                let eligible: Vec<u32> =
                    range.filter(|check| !FAULT_FREE_CHECKS.contains(check)).collect();
                eligible[choices.below(Label::Exam, eligible.len() as u32) as usize]
            });
            return Some(Self::new(checks.into()));
        }
        let weights = (FIRST_COMPONENT_CHECK..)
            .zip(COMPONENT_CHECKS)
            .flat_map(|(at, check)| vec![at; check.weight]);
        let weights: Vec<u32> = weights.collect();
        let drawn = choices.below(Label::Exam, NO_CHECK_WEIGHT + weights.len() as u32);
        Some(Self::new(vec![weights[drawn.checked_sub(NO_CHECK_WEIGHT)? as usize]]))
    }
}
