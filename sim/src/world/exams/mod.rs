//! Exams: questions that have one right answer, asked when all else is over.
//!
//! The examiner is alone: nobody else knows its topics, groups and transactional ids, no fault
//! strikes, and it asks one thing after the other. So what Apache Kafka answers is known to the
//! letter, and is written down here, beside the question. What there is of faults is what a broker
//! has to live with on any day: it dies between two questions, days pass until it is back, and it
//! comes back with other settings. Its logs, coordinators and checkpoints are those that the world
//! has left behind. In the end it is stopped, and its [`files`] are read.
//!
//! Other exams need no broker: those of the [`storage`] alone, and of [`imports`].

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

/// What was told and is not right, in words.
#[derive(Clone, Debug)]
pub(super) struct Wrong(String);

/// An exam ends with the first wrong answer.
type Graded<T = ()> = Result<T, Wrong>;

/// An exam.
type Exam = fn(&mut Desk<'_>) -> Graded;

/// All exams. One that comes later is added at the end, so that recorded runs keep theirs.
const EXAMS: [(&str, Exam); 21] = [
    ("the life of a classic group", classic::life),
    ("static members", classic::statics),
    ("the life of a consumer group", consumers::life),
    ("patterns and static consumers", consumers::patterns),
    ("offsets of groups", offsets::life),
    ("transactions", transactions::life),
    ("ids and producers that nobody uses", transactions::idle),
    ("reading a log", logs::reading),
    ("what a log keeps", logs::keeping),
    ("both protocols in one group", mixed::life),
    ("settings that change under way", settings::life),
    ("offsets of consumers", offsets::of_consumers),
    ("a log of a name that was there before", logs::again),
    ("members that come and go", consumers::churn::life),
    ("single heartbeats", consumers::beats::life),
    ("when patterns are matched", consumers::beats::patterns),
    ("the rounds of a classic group", classic::rounds::life),
    ("static members that change their protocol", mixed::statics::life),
    ("records that are refused", records::refused),
    ("when a log is cleaned", records::cleaned),
    ("the last epochs of an id", transactions::epochs::life),
];

/// The exams from this one on are short: one of them follows one of the others.
const FIRST_SHORT: u32 = 13;

/// An exam of a part of the core, which needs no broker.
type Drill = fn(&mut Env) -> Graded;

/// The number of the first of those.
const FIRST_DRILL: u32 = 1_000;

/// All of those, and how many lots each has in the draw.
const DRILLS: [(&str, Drill, usize); 5] = [
    ("a store on good days", storage::good_days, 5),
    ("a store on bad days", storage::bad_days, 3),
    ("a store without checkpoints", storage::without_checkpoints, 3),
    ("a journal that loses frames", storage::lost_frames, 1),
    ("a log of Apache Kafka's", imports::life, 4),
];

/// Settings that the broker has during exams: limits that are met soon, and days that count.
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
    // Room for the largest batch of tombstones, which a journal that may be set always has.
    ("sim.journal.bytes", "65536"),
    ("log.cleaner.backoff.ms", "600"),
    ("log.initial.task.delay.ms", "300"),
    ("log.retention.check.interval.ms", "600"),
];

/// An hour, in ms.
const HOUR_MS: u64 = 3_600_000;

impl World {
    /// Holds the exams of this world, if it has any and came to its end.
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
        // What happens to a disk that nobody looks after is over.
        self.env.holes_rot = 0;
        self.env.epochs_to_age = false;
        // The others are not judged by what comes days later.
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
            self.env.say(client, || format!("exam: {name}"));
            crate::marks::aside(|| drill(&mut self.env))
                .map_err(|Wrong(what)| Wrong(format!("{name}: {what}")))
        })
    }
}

/// The exam of a world. Three in eight ask their broker, where it `may_be_asked`; nearly all others
/// have one that needs none.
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
    fn every_exam_is_passed_in_a_quiet_world() {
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
