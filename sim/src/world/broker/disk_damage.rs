//! Damages or edits the disk of a node while it is down.

use verdict_core::io::FilePath;
use verdict_core::marks::Mark;
use verdict_core::types::TRANSACTION_STATE_TOPIC;
use verdict_page::StepKind;

use super::{Broker, ShutdownState};
use crate::env::Env;
use crate::env::settings::{has_lasting_damage, has_lost_checkpoints};
use crate::faults::action::COMPACTED_SEGMENT;
use crate::faults::choices::{Choices, Label};
use crate::faults::{Action, Fault};
use crate::history::Event;
use crate::marks;
use crate::oracles::HarnessCheck;
use crate::requests::TOPIC;

/// Records that the only copy of a batch in this file is corrupt.
fn note_corrupt_log(env: &mut Env, path: &FilePath) {
    let dir = path.as_str().split('/').next().unwrap_or_default();
    let part = dir.strip_prefix(TOPIC).and_then(|suffix| suffix.strip_prefix('-')?.parse().ok());
    env.history.push(env.now_us, 0, Event::Corrupted { part });
}

impl Broker {
    /// Applies scripted and random changes to the disk after the node has stopped.
    pub(super) fn damage_disk(&mut self, env: &mut Env) {
        for fired in core::mem::take(&mut self.pending_damage) {
            let effect = self.apply_damage(env, fired.action).then_some(());
            env.scripted_faults.set_effect(fired, effect.ok_or("the segment did not exist"));
        }
        let deleted = env.records_deleted || marks::count(Mark::RetentionMovedLogStart) > 0;
        if core::mem::take(&mut self.crash_after_compaction) {
            self.disk.lose_snapshots(deleted);
        }
        if env.profile.fires(Fault::DerivedFileDamaged, &mut env.choices)
            && let Some(path) = self.disk.damage_derived(deleted, &mut env.choices)
        {
            self.trace_notable(env, StepKind::Fault, || format!("disk fault: {path} is damaged"));
        }
        if env.profile.fires(Fault::NewerRecord, &mut env.choices) {
            self.disk.put_records_of_other_versions();
        }
        // In a cluster, epochs are advanced in the shared store instead.
        if matches!(core::mem::take(&mut self.stopping), ShutdownState::Done)
            && !self.is_clustered()
            && core::mem::take(&mut env.epochs_to_age)
        {
            self.trace_line(env, || {
                "producer epochs on disk are advanced to near exhaustion".to_owned()
            });
            let aged = self.disk.age_epochs(&mut env.choices);
            env.txn_requests.on_aged(&mut env.history, env.now_us, aged);
        }
        let rate = env.profile.rate_of(Fault::LoseCheckpoints);
        let rate =
            if self.disk.has_hole() { rate.max(env.checkpoint_loss_rate_with_hole) } else { rate };
        // Without a checkpoint, recovery replays the whole journal, which has the unedited epochs.
        if !env.txn_requests.has_aged_epochs() && env.choices.chance(Label::CheckpointLost, rate) {
            let both = self.disk.lose_checkpoints(&mut env.choices);
            let what = if both { "both checkpoint files are" } else { "one checkpoint file is" };
            self.trace_notable(env, StepKind::Fault, || format!("disk fault: {what} lost"));
            if both {
                env.history.push(env.now_us, 0, Event::Damaged { records: false });
            }
        }
        // The broker repairs a corrupt batch from the journal, which also has the unedited epochs.
        let edited = env.txn_requests.has_aged_epochs().then_some(TRANSACTION_STATE_TOPIC);
        if env.profile.fires(Fault::Corrupt, &mut env.choices)
            && let Some(path) = self.disk.rot_except(edited, &mut env.choices)
        {
            self.trace_notable(env, StepKind::Fault, || format!("disk fault: {path} is corrupted"));
            // A clustered broker's disk is not the only copy of the data.
            if self.is_clustered() {
                self.has_rot = true;
            } else if self.disk.is_corrupt() {
                note_corrupt_log(env, &path);
            }
            env.profile.set_rate(Fault::Corrupt, 0);
        }
        if self.is_clustered() || self.disk.has_checkpoint() {
            return;
        }
        if let Some(path) = self.disk.lose_journal_copy() {
            note_corrupt_log(env, &path);
        }
        if has_lasting_damage(&env.history) {
            env.note_destroyed();
        }
    }

    /// Requires that `verdict export` accepts the directory of a broker that has just completed its shutdown.
    pub(super) fn check_export(&self, env: &mut Env) {
        let has_checkpoint = self.ready && self.fatal_error.is_none() && !self.shutdown_failed;
        if has_checkpoint
            && !self.is_clustered()
            && let Err(error) = self.disk.logs()
        {
            env.judge(0, HarnessCheck::STATE, Err(format!("after a clean shutdown: {error}")));
        }
    }

    /// Handles a fatal error.
    pub(super) fn note_failed_recovery(&self, env: &mut Env) {
        if !self.has_io_error && self.may_fail_to_recover(env) {
            env.note_destroyed();
        }
    }

    /// Recovery without a checkpoint may fail if batches were written directly or a compaction was
    /// interrupted (`docs/fault-model.md`).
    pub(crate) fn may_fail_to_recover(&self, env: &Env) -> bool {
        if self.ready || self.disk.has_checkpoint() || !has_lost_checkpoints(&env.history) {
            return false;
        }
        let is_compacting =
            self.disk.durable_files().any(|(path, _)| path.as_str().ends_with(".cleaned"));
        is_compacting
            || self.has_replaced_segment()
            || self.disk.has_revived_source()
            || marks::count(Mark::BatchesPlaced) > 0
    }

    /// Returns whether a compacted segment is in place, next to a segment that it replaces.
    fn has_replaced_segment(&self) -> bool {
        self.disk.dir_names().any(|dir| {
            let files = self.disk.copy_dir(dir).0;
            let segments = || {
                files.iter().filter_map(|(name, bytes)| {
                    Some((name.strip_suffix(".log")?.parse::<i64>().ok()?, bytes))
                })
            };
            let mut pairs = segments().zip(segments().skip(1));
            files.contains_key("verdict-cleaned")
                && pairs.any(|((_, bytes), (next_base, _))| {
                    verdict_core::batch::headers(core::slice::from_ref(bytes))
                        .any(|header| header.last_offset() >= next_base)
                })
        })
    }

    /// Returns whether the file to damage existed.
    fn apply_damage(&mut self, env: &mut Env, action: Action) -> bool {
        self.trace_notable(env, StepKind::Fault, || {
            format!("scripted disk fault: {}", action.text(""))
        });
        let part = action.partition;
        match action.fault {
            Fault::LoseCheckpoints => {
                self.disk.lose_both_checkpoints();
                env.history.push(env.now_us, 0, Event::Damaged { records: false });
                true
            }
            Fault::LoseSegment if action.number == COMPACTED_SEGMENT => {
                env.history.push(env.now_us, 0, Event::Corrupted { part: Some(part) });
                self.disk.lose_compacted_segment(part)
            }
            // Unsynced segments can be lost in any order. The journal still has their data.
            Fault::LoseSegment => self.disk.lose_segment(part, action.number),
            Fault::Corrupt => {
                env.history.push(env.now_us, 0, Event::Corrupted { part: Some(part) });
                self.disk.rot_segment(part, &mut env.choices)
            }
            other => unreachable!("{other:?} damages no file"),
        }
    }
}
