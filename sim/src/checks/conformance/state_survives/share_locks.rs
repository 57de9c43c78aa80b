//! A model of the locks that two members of a share group hold on one partition.

use serde_json::{Value, json};
use verdict_core::batch::BatchBuilder;

use super::json::{error_code, int};
use super::reconfigured::Setting;
use super::table::Table;
use super::topics::{Partition, create_with, send_batch};
use super::{CheckResult, LATEST, Run, check_eq, check_that, reconfigured, transitions};
use crate::faults::choices::one_of;

const GROUP: &str = "pair";
const MEMBERS: [&str; 2] = ["one", "two"];
/// The time that passes in one step.
const STEP_MS: i32 = 1_100;
const LOCK_MS: i32 = 2_000;
const LONG_LOCK_MS: i32 = 5_300;
const DURATION: &str = "share.record.lock.duration.ms";
const LIMIT: &str = "share.delivery.count.limit";
const LOCKS_MAX: &str = "share.partition.max.record.locks";
const RELEASE: i64 = 2;
const RENEW: i64 = 4;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum State {
    #[default]
    Available,
    HeldBy(usize),
    Finished,
}

#[derive(Clone, Copy, Default)]
struct Record {
    state: State,
    deliveries: i64,
    /// The remaining time of its lock.
    lock_ms: i32,
}

impl Record {
    const fn release(&mut self, limit: i64) {
        self.state = if self.deliveries < limit { State::Available } else { State::Finished };
    }
}

struct Model {
    at: Partition,
    records: Vec<Record>,
    /// The next epoch of each member's session, which is 0 if it has none.
    epochs: [i64; 2],
    delivery_limit: i64,
    locks_max: usize,
    lock_ms: i32,
}

/// Checks that only its holder settles a record, and that exactly the unlocked ones are delivered.
pub(super) fn check(run: &mut Run<'_>) -> CheckResult {
    let mut model = set_up(run)?;
    for _ in 0..40 {
        let member = run.pick(&[0, 1]);
        let has_session = model.epochs[member] != 0;
        one_of! { |sum| run.below(sum);
            weight 4 => model.fetch(run, member)?,
            weight 6 if has_session => model.acknowledge(run, member)?,
            weight 1 if has_session => {
                model.epochs[member] = -1;
                run.call("ShareAcknowledge", 0, &model.request(member))?;
                model.release_all(member);
            },
            weight 1 if has_session => {
                model.delivery_limit = 2 + run.below(3);
                reconfigured::set_for_group(run, GROUP, LIMIT, &model.delivery_limit)?;
            },
            weight 1 if has_session => {
                model.locks_max = run.pick(&[3, 6, 100]);
                reconfigured::set_for_group(run, GROUP, LOCKS_MAX, &model.locks_max)?;
            },
            weight 2 if has_session => {
                model.lock_ms = LOCK_MS + LONG_LOCK_MS - model.lock_ms;
                reconfigured::set_for_group(run, GROUP, DURATION, &model.lock_ms)?;
            },
            weight 4 if has_session => {
                run.broker.pass_ms(STEP_MS as u64)?;
                for record in &mut model.records {
                    record.lock_ms -= STEP_MS;
                    if record.lock_ms < 0 && matches!(record.state, State::HeldBy(_)) {
                        record.release(model.delivery_limit);
                    }
                }
            },
            else => model.fetch(run, member)?,
        }
        run.broker.pass_ms(2)?;
    }
    Ok(())
}

fn set_up(run: &mut Run<'_>) -> CheckResult<Model> {
    run.config.group_share_min_record_lock_duration_ms = LOCK_MS;
    run.config.group_share_min_partition_max_record_locks = 1;
    transitions::crash(run)?;
    let at = create_with(run, "tasks", &[])?;
    let mut records = Vec::new();
    for _ in 0..8 {
        let mut batch = BatchBuilder::new(run.broker.now.wall_ms);
        for _ in 0..=run.below(3) {
            batch.push(None, Some(b"task"), &[]);
            records.push(Record::default());
        }
        send_batch(run, &at, &batch.build())?;
    }
    for member in MEMBERS {
        let request =
            json!({"group_id": GROUP, "member_id": member, "subscribed_topic_names": at.topic});
        run.call("ShareGroupHeartbeat", 0, &request)?;
    }
    run.broker.pass_ms(300)?;
    let delivery_limit = 3;
    let lock_ms = run.pick(&[LOCK_MS, LONG_LOCK_MS]);
    let settings = [
        Setting::new("share.auto.offset.reset", &"earliest", &["latest"]),
        Setting::new(DURATION, &lock_ms, &["9000"]),
        Setting::new(LIMIT, &delivery_limit, &["2", "9"]),
    ];
    reconfigured::group(run, GROUP, &settings)?;
    Ok(Model { at, records, epochs: [0; 2], delivery_limit, locks_max: 2_000, lock_ms })
}

impl Model {
    fn request(&mut self, member: usize) -> Value {
        let epoch = self.epochs[member];
        self.epochs[member] += 1;
        json!({"group_id": GROUP, "member_id": MEMBERS[member], "share_session_epoch": epoch})
    }

    fn release_all(&mut self, member: usize) {
        let held = self.records.iter_mut().filter(|record| record.state == State::HeldBy(member));
        held.for_each(|record| record.release(self.delivery_limit));
    }

    fn fetch(&mut self, run: &mut Run<'_>, member: usize) -> CheckResult {
        let limit = 1 + run.below(5);
        let is_strict = run.one_in(2);
        let mut request = self.request(member);
        request["topics"] = json!({"topic_id": self.at.id, "partitions": {}});
        for (name, value) in [
            ("max_bytes", 1 << 20),
            ("min_bytes", 1),
            ("max_wait_ms", 10),
            ("batch_size", 3),
            ("max_records", limit),
            ("share_acquire_mode", is_strict.into()),
        ] {
            request[name] = value.into();
        }
        // The limit on locks counts from the first unfinished record, and applies only to new ones.
        let start =
            self.records.iter().take_while(|record| record.state == State::Finished).count();
        let delivered = self.records.iter().take_while(|record| record.deliveries > 0).count();
        let end = delivered.max(start + self.locks_max);
        let first =
            self.records.iter().take(end).position(|record| record.state == State::Available);
        let response = run.call("ShareFetch", LATEST, &request)?;
        let mut acquired = Vec::new();
        for range in Table::of(&response, "first_offset last_offset delivery_count").0 {
            for offset in int(&range[0]) as usize..=int(&range[1]) as usize {
                let record = &mut self.records[offset];
                check_eq("state of an acquired record", record.state, State::Available)?;
                *record = Record {
                    state: State::HeldBy(member),
                    deliveries: record.deliveries + 1,
                    lock_ms: self.lock_ms,
                };
                check_eq("delivery count", int(&range[2]), record.deliveries)?;
                acquired.push(offset);
            }
        }
        check_that("a strict limit holds", !is_strict || acquired.len() as i64 <= limit)?;
        let is_within_limit = acquired.iter().all(|offset| *offset < end);
        check_that(
            "a strict fetch stays within the limit on locks",
            !is_strict || is_within_limit,
        )?;
        check_eq("first acquired offset", acquired.first().copied(), first)
    }

    fn acknowledge(&mut self, run: &mut Run<'_>, member: usize) -> CheckResult {
        let in_flight = |record: &Record| record.deliveries > 0 && record.state != State::Finished;
        let offsets: Vec<_> =
            (0..self.records.len()).filter(|offset| in_flight(&self.records[*offset])).collect();
        if offsets.is_empty() {
            return Ok(());
        }
        let first = run.pick(&offsets);
        let last = (first + run.pick(&[0, 0, 1, 2])).min(offsets[offsets.len() - 1]);
        let kinds: Vec<_> =
            (first..=last).map(|_| run.pick(&[1, RELEASE, RELEASE, 3, RENEW, RENEW])).collect();
        let mut request = self.request(member);
        request["is_renew_ack"] = true.into();
        let size = run.pick(&[3, 2, 1]);
        let batches = (first..).step_by(size).zip(kinds.chunks(size)).map(|(first, kinds)| {
            json!({"first_offset": first, "last_offset": first + kinds.len() - 1, "acknowledge_types": kinds})
        });
        let partition = json!({"acknowledgement_batches": batches.collect::<Value>()});
        request["topics"] = json!({"topic_id": self.at.id, "partitions": partition});
        let is_accepted = error_code(&run.send("ShareAcknowledge", LATEST, &request)?) == 0;
        let records = &mut self.records[first..=last];
        let holds_all = records.iter().all(|record| record.state == State::HeldBy(member));
        check_eq("success of an acknowledgement", is_accepted, holds_all)?;
        if !is_accepted {
            return Ok(());
        }
        for (record, kind) in records.iter_mut().zip(kinds) {
            match kind {
                RELEASE => record.release(self.delivery_limit),
                RENEW => record.lock_ms = self.lock_ms,
                _ => record.state = State::Finished,
            }
        }
        Ok(())
    }
}
