//! Shadow damage: damages one file in a copy of a broker's disk, and checks the rules for damage.
//!
//! The copy is taken at a random moment and crashed first, so damage combines with every state that
//! a crash can leave. What the undamaged copy recovers is the reference. The rules:
//!
//! 1. No batch is served with other contents, and whatever is not served is reported.
//! 2. Only a synced journal's last write may be discarded, so offsets are not reused.
//! 3. Damage to a file that has another copy, or can be rebuilt, loses nothing.
//! 4. A start that fails changes nothing, and putting the file back restores everything.
//! 5. `check` changes nothing and finds the damage. After `repair` it finds none, the broker starts,
//!    the report names all that is lost, and no aborted record is visible.
//! 6. A damaged producer snapshot loses no producer of the previous one, and any other with a report.
//! 7. `repair` loses a batch or an outcome, or gives up, only for lack of an intact copy.

mod copies;
mod fault;
mod producers;
mod stored_logs;
#[cfg(test)]
mod tests;

use verdict_core::config::{BrokerConfig, Durability};
use verdict_core::damage::{DamageKind, Impact, RepairReport};
use verdict_core::io::FileOp;
use verdict_core::store::export::{JOURNAL_FILES, JOURNAL_STATE_FILE};
use verdict_core::store::import::CHECKPOINT_FILES;
use verdict_core::store::{self, StoreConfig, maintenance};
use verdict_core::types::{Offset, TopicPartition, TxnDecision};

use self::fault::{FaultKind, FileFault};
use self::stored_logs::{StoredLog, StoredLogs};
use super::shadow_recovery;
use crate::env::Env;
use crate::env::disk::SimDisk;
use crate::faults::choices::ChoiceSource;
use crate::history::Exemption;
use crate::oracles::{HarnessCheck, Oracle};
use crate::trace::mix;
use crate::world::broker::Broker;

type RuleResult = Result<(), String>;
/// The violated rule, or else the reason why not all rules were checked.
type ExperimentResult = Result<Option<Exemption>, String>;

fn ensure(holds: bool, violation: impl FnOnce() -> String) -> RuleResult {
    if holds { Ok(()) } else { Err(violation()) }
}

/// One fault on one disk.
struct Experiment<'a> {
    config: &'a BrokerConfig,
    store_config: StoreConfig,
    wall_ms: i64,
    reference: StoredLogs,
    fault: FileFault,
    /// Whether the fault may have hit turns for which the journal has no proof of a sync.
    may_discard: bool,
    /// Whether the journal proves that it had those turns.
    must_report: bool,
    /// Whether compaction may have left offset gaps in the damaged file.
    is_compacted: bool,
}

/// Damages a copy of the disk and returns the violated rule, if any.
pub(crate) fn check(
    config: &BrokerConfig,
    disk: &SimDisk,
    wall_ms: i64,
    seed: u64,
) -> ExperimentResult {
    let mut disk = disk.clone();
    let is_synced = config.verdict_durability == Durability::Fsync;
    let crash = if is_synced && seed.is_multiple_of(2) { SimDisk::crash } else { SimDisk::kill };
    crash(&mut disk, &mut ChoiceSource::all_default());
    disk.fill_until(0);
    disk.write_back();
    let durability = if is_synced { store::Durability::Fsync } else { store::Durability::Os };
    let store_config = StoreConfig {
        durability,
        journal_bytes: config.verdict_journal_bytes,
        ..StoreConfig::default()
    };
    let mut reference = StoredLogs::read(&disk, store_config);
    // The rules are for a single fault.
    let is_whole =
        reference.is_recovered && reference.damage.is_empty() && !reference.logs.is_empty();
    if !is_whole || CHECKPOINT_FILES.iter().any(|name| disk.bytes(name).is_empty()) {
        return Ok(Some(Exemption::SecondFault));
    }
    let last_write = last_write(&disk, reference.last_turn);
    // A failed write of the journal state is a fault too.
    let state = disk.bytes(JOURNAL_STATE_FILE).get(4..12);
    if last_write.is_some_and(|(file, start)| disk.bytes(file).get(start + 12..start + 20) > state)
    {
        return Ok(Some(Exemption::SecondFault));
    }
    producers::check(&disk, &reference, store_config)?;
    let original = disk.clone();
    let Some(fault) = FileFault::inject(&mut disk, &mut ChoiceSource::seeded(seed)) else {
        // The fault has changed no byte.
        return Ok(Some(Exemption::UndetectableDamage));
    };
    // The journal has these records as they were before the simulator edited them.
    if disk.is_edited(&fault.path) {
        return Ok(Some(Exemption::SecondFault));
    }
    if CHECKPOINT_FILES.contains(&fault.path.as_str()) {
        undo_compactions(&mut reference, &original, &fault.path, store_config);
    }
    let hits = |(file, start): (&str, usize)| fault.path == file && fault.bytes.end > start;
    let may_discard = (fault.is_in_journal() && last_write.is_none_or(hits))
        || (!is_synced && fault.may_lose_data());
    let dir = fault.path.split('/').next().unwrap_or_default();
    let is_compacted = !disk.bytes(&format!("{dir}/verdict-cleaned")).is_empty();
    // Without the trailer, nothing in the journal shows that it had more turns.
    let must_report = last_write.is_some() && fault.kind != FaultKind::ZeroedEnd;
    let experiment = Experiment {
        is_compacted,
        config,
        store_config,
        wall_ms,
        reference,
        fault,
        may_discard,
        must_report,
    };
    match experiment.run(&disk) {
        Err(violation) if !has_offline_log(original, &experiment.reference) => {
            Err(format!("damage to a copy of the disk ({}): {violation}", experiment.fault))
        }
        Err(_) => Ok(Some(Exemption::SecondFault)),
        passed => passed,
    }
}

/// Returns whether recovery has dropped a batch that is in its segment, although the journal state
/// says that such a batch was synced in the journal first.
fn has_dropped_synced_batch(disk: &SimDisk, reference: &StoredLogs, found: &StoredLogs) -> bool {
    let is_proof = disk.bytes(JOURNAL_STATE_FILE).get(28).is_some_and(|flags| flags & 8 != 0);
    is_proof
        && reference.logs.iter().any(|(topic, expected)| {
            let Some(log) = found.logs.get(topic).filter(|log| log.id == expected.id) else {
                return false;
            };
            let Some(dropped) = expected.batches.get(&log.end) else { return false };
            let files = disk.copy_dir(&topic.to_string()).0;
            let mut segments = files.iter().filter(|(name, _)| name.ends_with(".log"));
            segments.any(|(_, bytes)| {
                bytes.windows(dropped.size()).any(|window| window == &dropped.bytes()[..])
            })
        })
}

/// Returns the file and position of the write that ends with this turn, if it has a trailer.
fn last_write(disk: &SimDisk, turn: u64) -> Option<(&'static str, usize)> {
    let trailers = JOURNAL_FILES.into_iter().flat_map(|name| {
        let sectors = disk.bytes(name).chunks(512);
        sectors.filter(|sector| sector.starts_with(b"VJT2")).map(move |trailer| (name, trailer))
    });
    // The trailer of a failed write can remain when a later generation uses the turn number again.
    let (name, trailer) = trailers
        .filter(|(_, trailer)| trailer.get(20..28) == Some(&turn.to_be_bytes()))
        .max_by_key(|(_, trailer)| trailer.get(4..12))?;
    Some((name, u64::from_be_bytes(trailer.get(28..36)?.try_into().ok()?) as usize))
}

/// Replaces the logs in which only the damaged checkpoint has committed a compaction with their
/// previous state, which is what the other checkpoint describes.
fn undo_compactions(
    reference: &mut StoredLogs,
    original: &SimDisk,
    damaged: &str,
    config: StoreConfig,
) {
    let Some(other) = CHECKPOINT_FILES.into_iter().find(|name| *name != damaged) else { return };
    if original.bytes(other) == original.bytes(damaged) {
        return;
    }
    let mut disk = original.clone();
    disk.replace(damaged, Some(original.bytes(other).to_vec().into()));
    for (topic, before) in StoredLogs::read(&disk, config).logs {
        let dir = format!("{topic}/");
        let is_compacting = original.durable_files().any(|(path, _)| {
            path.as_str().starts_with(&dir) && path.as_str().ends_with(".cleaned")
        });
        if let Some(log) = reference.logs.get_mut(&topic).filter(|_| is_compacting)
            && (log.start, log.end) == (before.start, before.end)
            && log.batches.keys().all(|offset| before.batches.contains_key(offset))
        {
            *log = before;
        }
    }
}

/// Returns whether `check` finds a log that an earlier start took offline. The store alone does not
/// report such a log, because only the metadata shows that its directory is needed.
fn has_offline_log(mut disk: SimDisk, reference: &StoredLogs) -> bool {
    read_only(&mut disk, |files| maintenance::check(files, &mut |_| {})).is_ok_and(|report| {
        let offline = report.damage.iter().filter(|damage| damage.impact == Impact::Offline);
        offline.filter_map(|it| it.partition.as_ref()).any(|it| !reference.logs.contains_key(it))
    })
}

impl Experiment<'_> {
    fn run(&self, disk: &SimDisk) -> ExperimentResult {
        let mut recovered = disk.clone();
        let found = StoredLogs::read_in_place(&mut recovered, self.store_config);
        let needs_operator = found.damage.iter().any(|damage| damage.impact.needs_operator());
        ensure(self.fault.may_lose_data() || !needs_operator, || {
            format!("nothing is lost, but {:?}", found.damage)
        })?;
        if !found.is_recovered {
            ensure(found.damage.iter().any(|damage| damage.impact == Impact::CannotStart), || {
                "recovery failed without a report".into()
            })?;
            recovered.write_back();
            ensure(recovered.durable_files().eq(disk.durable_files()), || {
                "recovery failed and changed files".into()
            })?;
        } else if self.is_undetectable() || self.has_discarded(disk, &found) {
            return Ok(Some(Exemption::UndetectableDamage));
        } else {
            self.check_served(&found)?;
        }
        // The journal is reused after a start, so only a failed start can be undone.
        // A start also renames the output of a compaction.
        let is_changed = self.fault.is_in_journal() || self.fault.path.ends_with(".cleaned");
        if needs_operator && !(found.is_recovered && is_changed) {
            self.check_file_put_back(disk)?;
        }
        self.check_tools(disk, needs_operator)
    }

    /// Returns whether the fault may have changed a base offset where compaction allows gaps, or a
    /// leader epoch. Kafka's batch format has no checksum for either.
    fn is_undetectable(&self) -> bool {
        let position = self.fault.bytes.start;
        let mut start = 0;
        while let Some(header) =
            self.fault.original.get(start..).and_then(verdict_core::batch::BatchHeader::decode)
            && start + header.size() <= position
            && header.size() > 0
        {
            start += header.size();
        }
        self.fault.path.contains(".log")
            && self.fault.kind == FaultKind::BitFlip
            && ((12..16).contains(&(position - start))
                || (position - start < 8 && self.is_compacted))
    }

    fn has_discarded(&self, disk: &SimDisk, found: &StoredLogs) -> bool {
        if has_dropped_synced_batch(disk, &self.reference, found) {
            return false;
        }
        let is_reported = found.damage.iter().any(|damage| damage.impact == Impact::Discarded);
        self.may_discard
            && (is_reported || !self.must_report)
            && found.last_turn < self.reference.last_turn
    }

    /// Checks that every batch is served unchanged or named in a report.
    fn check_served(&self, found: &StoredLogs) -> RuleResult {
        for (topic, expected) in &self.reference.logs {
            let reports =
                found.damage.iter().filter(|damage| damage.partition.as_ref() == Some(topic));
            let Some(log) = found.logs.get(topic) else {
                let is_reported =
                    reports.into_iter().any(|damage| damage.impact >= Impact::Offline);
                ensure(is_reported, || format!("{topic} is gone; reports: {:?}", found.damage))?;
                continue;
            };
            ensure((log.start, log.end) == (expected.start, expected.end), || {
                format!(
                    "{topic} has offsets {}..{} after turn {} instead of {}..{} after turn {}; reports: {:?}",
                    log.start,
                    log.end,
                    found.last_turn,
                    expected.start,
                    expected.end,
                    self.reference.last_turn,
                    found.damage
                )
            })?;
            let ranges: Vec<_> = reports
                .filter(|damage| damage.impact.needs_operator())
                .filter_map(|damage| damage.offsets.clone())
                .collect();
            let is_reported = |offset: Offset| ranges.iter().any(|range| range.contains(&offset));
            check_batches(topic, expected, log, &is_reported)
                .map_err(|error| format!("{error}; reports: {:?}", found.damage))?;
            // A read at an offset that compaction removed starts at the next batch.
            let next_batch = |offset: Offset| {
                expected.batches.range(offset..).next().map_or(offset, |(base, _)| *base)
            };
            let unreported = log
                .unreadable
                .iter()
                .find(|offset| !is_reported(**offset) && !is_reported(next_batch(**offset)));
            ensure(unreported.is_none(), || {
                format!("offset {unreported:?} of {topic} is unreadable without a report")
            })?;
            let lost =
                expected.batches.keys().filter(|offset| !log.batches.contains_key(offset)).count();
            ensure(self.fault.kind != FaultKind::BitFlip || lost <= 1, || {
                format!("one bit made {lost} batches of {topic} unreadable")
            })?;
        }
        Ok(())
    }

    fn check_file_put_back(&self, disk: &SimDisk) -> RuleResult {
        let (mut disk, _) =
            shadow_recovery::start_and_stop(self.config, disk.clone(), self.wall_ms);
        // The broker appends to a segment until a read finds the damage.
        let FileFault { path, original, .. } = &self.fault;
        let appended = disk.bytes(path).get(original.len()..).unwrap_or_default();
        let contents = [&original[..], appended].concat();
        disk.replace(path, Some(contents.into()));
        let found = StoredLogs::read(&disk, self.store_config);
        for (topic, expected) in &self.reference.logs {
            // The broker may have deleted a log whose topic is not in the metadata.
            let is_offline = found.damage.iter().any(|damage| {
                damage.partition.as_ref() == Some(topic) && damage.impact >= Impact::Offline
            });
            ensure(found.is_recovered && !is_offline, || {
                format!("with the file put back: {:?}", found.damage)
            })?;
            // It may also have created the log of a newer topic with the same name.
            let Some(log) = found.logs.get(topic).filter(|log| log.id == expected.id) else {
                continue;
            };
            let was_appended = |offset: Offset| offset >= expected.end;
            check_batches(topic, expected, log, &was_appended)
                .map_err(|error| format!("with the file put back: {error}"))?;
        }
        Ok(())
    }

    /// Returns whether the damaged file belongs to a deleted topic, whose log a start removes.
    fn is_in_deleted_log(&self, disk: &SimDisk) -> bool {
        let (disk, _) = shadow_recovery::start_and_stop(self.config, disk.clone(), self.wall_ms);
        let remaining = StoredLogs::read(&disk, self.store_config);
        self.reference.logs.iter().any(|(topic, log)| {
            let is_gone = match remaining.logs.get(topic) {
                Some(other) => other.id != log.id,
                None => remaining.is_recovered && remaining.damage.is_empty(),
            };
            is_gone && self.fault.path.starts_with(&format!("{topic}/"))
        })
    }

    /// Returns whether no copy remains of what the repair would need.
    fn may_be_unrepairable(&self, damaged: &SimDisk, plan: &RepairReport) -> bool {
        // The first turn of a new broker may have been the only copy of its metadata.
        let lacks_metadata = self.fault.is_in_journal()
            && damaged.bytes("__cluster_metadata-0/00000000000000000000.log").is_empty();
        lacks_metadata
            || plan.unrepairable.iter().any(|damage| {
                let log = damage
                    .partition
                    .as_ref()
                    .and_then(|topic| Some((topic, self.reference.logs.get(topic)?)));
                damage.kind == DamageKind::UnknownOutcomes
                    && log.is_some_and(|(topic, log)| copies::has_lost_batch(damaged, topic, log))
            })
    }

    fn check_tools(&self, disk: &SimDisk, needs_operator: bool) -> ExperimentResult {
        let damaged = disk;
        let mut disk = disk.clone();
        let repair = |files: &mut maintenance::PerformFileOp<'_>, apply| {
            maintenance::repair(files, apply, self.wall_ms, &mut |_| {})
        };
        let before = read_only(&mut disk, |files| maintenance::check(files, &mut |_| {}))?;
        let mut exemption = None;
        if needs_operator && !before.damage.iter().any(|damage| damage.impact.needs_operator()) {
            ensure(self.is_in_deleted_log(&disk), || "check found no damage".into())?;
            exemption = Some(Exemption::DeletedLog);
        }
        let plan = read_only(&mut disk, |files| repair(files, false))?;
        if before.damage.is_empty() {
            return Ok(exemption);
        }
        if !plan.unrepairable.is_empty() && self.may_be_unrepairable(damaged, &plan) {
            return Ok(Some(Exemption::UnrepairableDamage));
        }
        ensure(plan.unrepairable.is_empty(), || {
            format!("not repairable: {:?}", plan.unrepairable)
        })?;
        let report = repair(&mut |op| disk.perform_now(op), true)
            .map_err(|error| format!("repair failed: {error}"))?;
        ensure(report == plan, || format!("repair did not follow its plan: {report:?}"))?;
        disk.crash(&mut ChoiceSource::all_default());
        let after = read_only(&mut disk, |files| maintenance::check(files, &mut |_| {}))?;
        ensure(after.damage.is_empty(), || {
            format!("after the repair, check finds {:?}; {report:?}", after.damage)
        })?;
        let repaired = StoredLogs::read(&disk, self.store_config);
        let coordinator = copies::CoordinatorLogs::read(damaged, &self.reference);
        let fault = &self.fault;
        for (topic, expected) in &self.reference.logs {
            // The lost turns may have recreated the topic, and the repair reports the loss of metadata.
            if let Some(log) = repaired.logs.get(topic).filter(|log| log.id == expected.id) {
                let needed = check_repaired(topic, expected, log, &report)
                    .and_then(|()| {
                        copies::check_losses(damaged, fault, topic, expected, log, &coordinator)
                    })
                    .map_err(|error| format!("after the repair: {error}; {report:?}"))?;
                exemption = exemption.or(needed);
            }
        }
        let (_, is_ready) = shadow_recovery::start_and_stop(self.config, disk, self.wall_ms);
        ensure(is_ready, || "the broker does not start after the repair".into())?;
        Ok(exemption)
    }
}

/// Runs a tool that must not change the disk.
fn read_only<T>(
    disk: &mut SimDisk,
    tool: impl FnOnce(&mut maintenance::PerformFileOp<'_>) -> Result<T, maintenance::MaintenanceError>,
) -> Result<T, String> {
    let mut change = None;
    let result = tool(&mut |op| {
        if !matches!(op, FileOp::Read { .. } | FileOp::Length { .. } | FileOp::List { .. }) {
            change = Some(format!("a read-only tool performed {} on {}", op.name(), op.path()));
        }
        disk.perform_now(op)
    });
    change.map_or_else(|| result.map_err(|error| format!("a tool failed: {error}")), Err)
}

/// Checks that a log has exactly the expected batches, except at the excused offsets.
fn check_batches(
    topic: &TopicPartition,
    expected: &StoredLog,
    log: &StoredLog,
    is_excused: &dyn Fn(Offset) -> bool,
) -> RuleResult {
    let all = expected.batches.iter().chain(&log.batches);
    let mut live =
        all.filter(|(_, batch)| batch.header().last_offset() >= log.start.max(expected.start));
    let differs = live.find(|(offset, batch)| {
        let is_excused = is_excused(**offset) || is_excused(batch.header().last_offset());
        expected.contents(**offset) != log.contents(**offset) && !is_excused
    });
    differs.map_or(Ok(()), |(offset, _)| {
        Err(format!("the batch at offset {offset} of {topic} is missing or differs"))
    })
}

fn check_repaired(
    topic: &TopicPartition,
    expected: &StoredLog,
    log: &StoredLog,
    report: &RepairReport,
) -> RuleResult {
    let lost: Vec<_> = report.lost.iter().filter(|loss| loss.partition == *topic).collect();
    let is_metadata = topic.topic.as_str().starts_with("__cluster");
    let is_lost =
        |offset: Offset| is_metadata || lost.iter().any(|loss| loss.offsets.contains(&offset));
    ensure(log.end >= expected.end && log.unreadable.is_empty(), || {
        format!("{topic} ends at {} instead of {}", log.end, expected.end)
    })?;
    check_batches(topic, expected, log, &|offset| offset >= expected.end || is_lost(offset))?;
    let outcomes = log.outcomes();
    for (offset, (producer, decision)) in expected.outcomes() {
        let Some((_, now)) = outcomes.get(&offset).filter(|(_, now)| *now != decision) else {
            continue;
        };
        ensure(*now == TxnDecision::Abort, || {
            format!("the aborted batch at offset {offset} of {topic} is visible")
        })?;
        let is_named = report
            .transactions
            .iter()
            .any(|txn| (&txn.partition, txn.producer_id) == (topic, producer));
        ensure(is_named, || {
            format!("the committed batch at offset {offset} of {topic} is hidden without a report")
        })?;
    }
    Ok(())
}

/// The maximum number of shadow damage checks per broker.
const SHADOW_DAMAGES_MAX: u32 = 3;

impl Broker {
    /// Checks the rules for damage on a copy of the disk, a few times in each world. The fault is
    /// derived from the state of the world, so it needs no recorded choices.
    pub(crate) fn run_shadow_damage(&mut self, env: &mut Env) {
        let seed = mix(env.now_us, self.inputs);
        let is_due = seed >> 62 == 0 && self.shadow_damages < SHADOW_DAMAGES_MAX;
        if !is_due || self.is_clustered() || !self.ready || self.disk.has_failed_sync() {
            return;
        }
        self.shadow_damages += 1;
        match check(&self.incarnation_config(), &self.disk, self.wall_ms(env), seed) {
            Ok(None) => env.note_checked(Oracle::Damage),
            Ok(Some(exemption)) => _ = env.exempts(exemption, true),
            Err(what) => env.history.push(env.now_us, 0, HarnessCheck::DAMAGE.failed(&what)),
        }
    }
}
