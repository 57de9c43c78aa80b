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
//! The checks of the [`storage`] engine and of [`imports`] do not need a broker.

mod classic;
mod consumers;
mod desk;
mod files;
mod imports;
mod logs;
mod mixed;
mod offsets;
mod operator;
mod records;
mod say;
mod settings;
mod storage;
mod transactions;

use super::{Env, Phase, World};
use crate::choices::{Choices, Label};
use crate::clients::{Client, Examiner};
use crate::history::{ClientId, Event};

use self::desk::Desk;

/// The description of a failed check.
#[derive(Clone, Debug)]
pub(super) struct Wrong(String);

/// The result of a check, which stops at the first failure.
type Graded<T = ()> = Result<T, Wrong>;

/// A conformance check that runs against the broker.
type Exam = fn(&mut Desk<'_>) -> Graded;

/// All broker checks. Append new ones at the end, because recorded runs refer to them by index.
const EXAMS: [(&str, Exam); 21] = [
    ("classic group lifecycle", classic::life),
    ("classic group static membership", classic::statics),
    ("consumer group lifecycle", consumers::life),
    ("consumer group regex subscriptions and static membership", consumers::patterns),
    ("committed offset lifecycle", offsets::life),
    ("transaction lifecycle", transactions::life),
    ("producer id and transactional id expiration", transactions::idle),
    ("Fetch and ListOffsets", logs::reading),
    ("DeleteRecords and retention", logs::keeping),
    ("group protocol migration", mixed::life),
    ("dynamic topic and group configuration", settings::life),
    ("consumer group offset commits", offsets::of_consumers),
    ("producer sequences in a recreated topic", logs::again),
    ("consumer group membership churn", consumers::churn::life),
    ("consumer group heartbeat handling", consumers::beats::life),
    ("regex subscription refresh", consumers::beats::patterns),
    ("classic group rebalances", classic::rounds::life),
    ("group protocol migration of static members", mixed::statics::life),
    ("record validation", records::refused),
    ("log compaction scheduling", records::cleaned),
    ("producer epoch exhaustion", transactions::epochs::life),
];

/// The index of the first short check. A world runs one long check followed by one short check.
const FIRST_SHORT: u32 = 13;

/// A check of one component of the core, which needs no broker.
type Drill = fn(&mut Env) -> Graded;

/// The number of the first component check.
const FIRST_DRILL: u32 = 1_000;

/// All component checks, with their weights for random selection.
const DRILLS: [(&str, Drill, usize); 5] = [
    ("storage model without faults", storage::good_days, 5),
    ("storage model with faults", storage::bad_days, 3),
    ("storage recovery without checkpoints", storage::without_checkpoints, 3),
    ("storage recovery with lost journal frames", storage::lost_frames, 1),
    ("import of an Apache Kafka log", imports::life, 4),
];

/// The broker's configuration during checks: low limits, and expiration times of up to a day.
pub(super) const SETTINGS: [(&str, &str); 22] = [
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
    pub(super) fn examine(&mut self) {
        let examiner = self.clients.iter().enumerate().find_map(|(at, client)| match client {
            Client::Examiner(examiner) => Some((at as ClientId, examiner.exams().to_vec())),
            _ => None,
        });
        let Some((client, exams)) = examiner.filter(|_| self.phase == Phase::Over) else { return };
        if self.is_stuck {
            return;
        }
        self.enter(Phase::Examine);
        // Stop damaging the disk on restarts.
        self.env.holes_rot = 0;
        self.env.epochs_to_age = false;
        // Drop the other clients' messages, so that the oracles do not check responses that arrive
        // days later.
        self.env.forget_what_is_under_way();
        let (drills, exams): (Vec<u32>, _) = exams.iter().partition(|exam| **exam >= FIRST_DRILL);
        let graded = self.hold(client, &exams).and_then(|()| self.drill(client, &drills));
        if let Err(Wrong(what)) = graded {
            self.env.note(client, Event::Misanswered { what });
        }
        self.enter(Phase::Over);
    }

    fn hold(&mut self, client: ClientId, exams: &[u32]) -> Graded {
        if exams.is_empty() {
            return Ok(());
        }
        let mut desk = Desk::new(self, client);
        desk.open()?;
        for exam in exams {
            let (name, exam) = EXAMS[*exam as usize % EXAMS.len()];
            desk.begin(name);
            exam(&mut desk).map_err(|Wrong(what)| Wrong(format!("{name}: {what}")))?;
        }
        desk.close()
    }

    fn drill(&mut self, client: ClientId, drills: &[u32]) -> Graded {
        drills.iter().try_for_each(|drill| {
            let (name, drill, _) = DRILLS[(drill - FIRST_DRILL) as usize % DRILLS.len()];
            self.env.say(client, || format!("conformance check: {name}"));
            crate::marks::aside(|| drill(&mut self.env))
                .map_err(|Wrong(what)| Wrong(format!("{name}: {what}")))
        })
    }
}

/// Chooses the checks of a world. Three in eight worlds run broker checks, if `may_be_asked` allows
/// it. Almost all others run a component check.
pub(super) fn draw(choices: &mut impl Choices, may_be_asked: bool) -> Option<Examiner> {
    if may_be_asked && choices.below(Label::Exam, 8) >= 5 {
        let long = choices.below(Label::Exam, FIRST_SHORT);
        let short = FIRST_SHORT + choices.below(Label::Exam, EXAMS.len() as u32 - FIRST_SHORT);
        return Some(Examiner::new(vec![long, short]));
    }
    let lots = (FIRST_DRILL..).zip(DRILLS).flat_map(|(at, (.., lots))| vec![at; lots]);
    let lots: Vec<u32> = lots.collect();
    let drawn = choices.below(Label::Exam, 1 + lots.len() as u32) as usize;
    Some(Examiner::new(vec![lots[drawn.checked_sub(1)?]]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::choices::{Profile, Source};
    use crate::explore::run_world;
    use crate::trace::Trace;
    use crate::world::pins::Pins;
    use crate::world::{Plan, base_properties};

    #[test]
    fn all_checks_pass_in_a_world_without_faults() {
        let mut failures = Vec::new();
        for exam in (0..EXAMS.len() as u32).chain((FIRST_DRILL..).take(DRILLS.len())) {
            for seed in 0..6 {
                let run = run_world(|| {
                    let plan = Plan {
                        properties: base_properties(),
                        clients: vec![Client::Examiner(Examiner::new(vec![exam]))],
                        profile: Profile::dull(),
                        ..Plan::dull()
                    };
                    World::new(plan, Source::seeded(seed), Trace::quiet(), Pins::default())
                });
                failures.extend(run.failure.map(|failure| format!("seed {seed}: {failure}")));
            }
        }
        assert!(failures.is_empty(), "{}", failures.join("\n"));
    }
}
