//! Decides when a node crashes and which data on its disk is lost.

use verdict_core::config::Durability;
use verdict_core::marks::Mark;
use verdict_core::wire::Response;
use verdict_page::StepKind;

use super::Broker;
use crate::env::Env;
use crate::env::disk::SimDisk;
use crate::faults::choices::{Choices, Label, owners};
use crate::faults::{Action, Fault};
use crate::history::Event;
use crate::marks;

/// A point at which an operation is only partly durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CrashWindow {
    /// The node has become ready.
    Started,
    /// A log directory is created, or compaction renames its output files.
    DirEntryChanged,
    MarkHit,
    TxnDecided,
    WorkPending,
    Recovering,
    EpochExhausted,
    MarkerEmptied,
    Checkpointed,
}

impl CrashWindow {
    /// Draws the number of inputs after which the node crashes, if it does.
    fn draw(self, choices: &mut impl Choices) -> Option<u64> {
        // The odds are those of surviving to crashing. A window without odds has a rate in the
        // fault profile, which the caller has already applied.
        let (label, odds, inputs) = match self {
            Self::Started => (Label::DeathSoon, Some((3, 1)), 1..=10),
            Self::DirEntryChanged => (Label::DeathSoon, Some((5, 1)), 1..=10),
            Self::MarkHit | Self::WorkPending => (Label::CrashInputs, None, 1..=6),
            Self::TxnDecided => (Label::CrashInputs, None, 1..=3),
            Self::Recovering => (Label::CrashInputs, None, 1..=40),
            Self::EpochExhausted => (Label::CrashInputs, Some((1, 3)), 1..=6),
            Self::MarkerEmptied => (Label::CrashInputs, Some((1, 1)), 5..=60),
            Self::Checkpointed => (Label::PowerSoon, Some((7, 1)), 1..=8),
        };
        if let Some((survives, crashes)) = odds
            && choices.below(label, survives + crashes) < survives
        {
            return None;
        }
        Some(choices.between(label, *inputs.start(), *inputs.end()))
    }
}

/// The marks after which a transaction is decided but not complete.
const TRANSACTION_STEPS: [Mark; 3] =
    [Mark::TxnPreparePersisted, Mark::TxnRecoveryPrepareCommit, Mark::TxnRecoveryPrepareAbort];

/// The coverage marks that a broker has already reacted to.
#[derive(Clone, Copy)]
pub(super) struct MarkCounts {
    total: u64,
    distinct: u64,
    transaction_steps: u64,
    recovered_commits: u64,
    rotations: u64,
}

impl MarkCounts {
    pub(super) fn now() -> Self {
        Self {
            total: marks::total(),
            distinct: marks::distinct(),
            transaction_steps: TRANSACTION_STEPS.into_iter().map(marks::count).sum(),
            recovered_commits: marks::count(Mark::TxnRecoveryPrepareCommit),
            rotations: marks::count(Mark::TxnPidRotated),
        }
    }

    pub(super) fn skip(&mut self) {
        if self.total != marks::total() {
            *self = Self::now();
        }
    }
}

impl Broker {
    /// Reacts to the marks that the node has just hit. Returns the number of outputs after which it
    /// crashes, if it does.
    pub(super) fn follow_marks(&mut self, env: &mut Env, seen: &mut MarkCounts) -> Option<u32> {
        if seen.total == marks::total() {
            return None;
        }
        let before = core::mem::replace(seen, MarkCounts::now());
        for _ in before.recovered_commits..seen.recovered_commits {
            env.history.push(env.now_us, 0, Event::CommitRecovered);
        }
        if seen.rotations > before.rotations {
            self.maybe_crash_on_epoch_exhaustion(env);
        }
        let pacing = &mut env.profile.pacing;
        let rate = if seen.transaction_steps > before.transaction_steps {
            &mut pacing.transaction_crashes
        } else if seen.distinct > before.distinct && !env.profile.suspends_outages {
            &mut pacing.new_path_crashes
        } else {
            return None;
        };
        if !env.choices.chance(Label::CrashAtMark, *rate) {
            return None;
        }
        // Recovery repeats the step, and must get past it eventually.
        *rate -= *rate / 4;
        match env.choices.below(Label::CrashOutput, 8) {
            outputs @ 0..5 => return Some(outputs / 2),
            // A coordinator that resumes after its replacement sends its markers late.
            5 if self.is_clustered() && self.paused_until_us <= env.now_us => self.pause(env),
            _ => self.inputs_until_crash = CrashWindow::MarkHit.draw(&mut env.choices),
        }
        None
    }

    /// Often stops or crashes the broker while it handles an I/O error, if the world has such faults.
    /// Independent faults would rarely find what the failed operation has left behind.
    pub(super) fn maybe_stop_after_io_error(&mut self, env: &mut Env) {
        if self.node.is_none() || env.profile.suspends_outages || !env.profile.pacing.is_enabled() {
            return;
        }
        match env.choices.below(Label::DeathSoon, 8) {
            6 if env.profile.rate_of(Fault::Shutdown) > 0 => self.begin_shutdown(env),
            7 if env.profile.rate_of(Fault::CrashBroker) > 0 => {
                self.inputs_until_crash = CrashWindow::MarkHit.draw(&mut env.choices);
            }
            _ => {}
        }
    }

    pub(in crate::world) fn crash_as_scripted(&mut self, env: &mut Env, action: Action) {
        self.scripted_crash = Some(action.fault);
        self.crash(env, action.us);
    }

    /// Often schedules a crash after an EndTxn response of a broker with a bucket. Only then is the
    /// decision in the bucket, whereas the coordinator reaches its mark before the PUT.
    pub(super) fn maybe_crash_after_decision(&mut self, env: &mut Env) {
        if !env.has_bucket() || self.inputs_until_crash.is_some() {
            return;
        }
        let rate = &mut env.profile.pacing.transaction_crashes;
        let choices = &mut env.choices.of(owners::CRASH_AT_DECISION);
        if choices.chance(Label::CrashAtMark, *rate) {
            *rate -= *rate / 4;
            self.inputs_until_crash = CrashWindow::TxnDecided.draw(choices);
        }
    }

    /// May schedule a crash after a response that leaves work to do: dead letters, new logs, or what a
    /// new setting calls for.
    pub(super) fn maybe_crash_with_pending_work(&mut self, env: &mut Env, response: &Response) {
        let leaves_work = matches!(
            response,
            Response::ShareAcknowledge(_)
                | Response::CreatePartitions(_)
                | Response::IncrementalAlterConfigs(_)
        );
        if !leaves_work || env.profile.suspends_outages || self.inputs_until_crash.is_some() {
            return;
        }
        let choices = &mut env.choices.of(owners::CRASH_WITH_PENDING_WORK);
        if choices.chance(Label::CrashAtMark, env.profile.pacing.transaction_crashes / 8) {
            self.inputs_until_crash = CrashWindow::WorkPending.draw(choices);
        }
    }

    /// May schedule another crash shortly after a restart.
    pub(super) fn schedule_repeat_crash(&mut self, env: &mut Env) {
        self.inputs_until_crash = None;
        let again = env.profile.rate_of(Fault::CrashInRecovery);
        if self.incarnation > 1 && env.choices.chance(Label::CrashAgain, again) {
            self.inputs_until_crash = CrashWindow::Recovering.draw(&mut env.choices);
        }
    }

    /// Usually schedules a crash while the transaction with a producer's last epoch ends, since
    /// epoch exhaustion happens only once per id. Applies only if crashes are enabled.
    fn maybe_crash_on_epoch_exhaustion(&mut self, env: &mut Env) {
        let can_crash = env.profile.rate_of(Fault::CrashBroker) > 0;
        if can_crash && self.inputs_until_crash.is_none() {
            self.inputs_until_crash = CrashWindow::EpochExhausted.draw(&mut env.choices);
        }
    }

    /// Often schedules a crash after compaction has reduced a producer's last marker to an empty
    /// batch, which is rare. The node restarts without snapshots and must read that batch. Applies
    /// only while faults are enabled.
    pub(super) fn maybe_crash_after_compaction(&mut self, env: &mut Env) {
        let emptied = marks::count(Mark::CleanedMarkerStays);
        let more = core::mem::replace(&mut self.emptied_markers, emptied) < emptied;
        let can_crash = !self.is_clustered() && env.profile.enabled().next().is_some();
        if more {
            self.trace_line(env, || "compaction reduced a marker to an empty batch".to_owned());
        }
        if more && can_crash && self.inputs_until_crash.is_none() {
            self.inputs_until_crash = CrashWindow::MarkerEmptied.draw(&mut env.choices);
            self.crash_after_compaction = self.inputs_until_crash.is_some();
        }
    }

    /// Occasionally schedules a power loss right after a checkpoint, while the turns after it are
    /// not durable. Applies only while faults are enabled.
    fn maybe_lose_power_soon(&mut self, env: &mut Env) {
        let can_crash =
            env.profile.rate_of(Fault::CrashBroker) > 0 && self.inputs_until_crash.is_none();
        if can_crash && let Some(inputs) = CrashWindow::Checkpointed.draw(&mut env.choices) {
            self.inputs_until_crash = Some(inputs);
            self.loses_power_next = true;
        }
    }

    /// Often schedules a crash shortly after a restart, after a log is created, or after compaction
    /// renames its files. Applies only in worlds with power loss, while faults are enabled.
    ///
    /// In those worlds the partial state left by one crash affects the next: recovery may read data
    /// without making it durable, or reuse a name or number that was lost.
    pub(super) fn maybe_crash_in_window(&mut self, env: &mut Env, window: CrashWindow) {
        let can_crash = env.settings.loses_power && env.profile.rate_of(Fault::CrashBroker) > 0;
        if !can_crash || self.inputs_until_crash.is_some() {
            return;
        }
        let Some(inputs) = window.draw(&mut env.choices) else { return };
        self.inputs_until_crash = Some(inputs);
        self.loses_power_next = env.choices.below(Label::DeathSoon, 2) == 1;
    }

    /// Applies the data loss of a crash to the disk.
    ///
    /// With `fsync`, most crashes are power losses, which discard more. A process crash keeps
    /// unsynced data, which then appears durable. If `os` and `fsync` incarnations alternate,
    /// losses are reported as for `os`, and nothing that an `fsync` incarnation persisted may be
    /// lost.
    pub(super) fn apply_data_loss(&mut self, env: &mut Env) {
        let scripted = self.scripted_crash.take();
        if scripted == Some(Fault::KillBroker) && !self.disk.has_failed_sync() {
            return self.disk.kill(&mut env.choices);
        }
        if !self.pending_damage.is_empty() {
            // Only the scripted damage applies to this crash.
            return self.disk.kill(&mut env.choices);
        }
        if self.config.verdict_durability == Durability::Fsync {
            let is_lost = env.choices.below(Label::Death, 4) < 3 || self.disk.has_failed_sync();
            let disk = &mut self.disk;
            let apply = if is_lost { SimDisk::crash } else { SimDisk::kill };
            return apply(disk, &mut env.choices);
        }
        let faults = env.profile.enabled().next().is_some();
        let is_due = core::mem::take(&mut self.loses_power_next);
        let loses = match scripted {
            Some(Fault::PowerOff) => true,
            _ => faults && (env.choices.below(Label::Death, 3) == 2 || is_due),
        };
        if !(env.settings.loses_power && (loses || self.disk.has_failed_sync())) {
            return self.disk.kill(&mut env.choices);
        }
        self.trace_heading(env, StepKind::Fault, || {
            "loses power, along with all clients".to_owned()
        });
        self.disk.crash(&mut env.choices);
        self.turn_tracker.lose_power(env.now_us);
        env.lose_power();
    }

    /// Records when turns were created, in worlds where that determines what a power loss discards.
    pub(super) fn track_turns(&mut self, env: &mut Env) {
        let Some(node) = self.node.as_ref().filter(|_| env.settings.loses_power) else { return };
        if let Some(event) = self.turn_tracker.observe(self.incarnation, env.now_us, node) {
            self.trace_line(env, || format!("{event:?}"));
            env.history.push(env.now_us, 0, event);
        }
        if self.syncs {
            self.turn_tracker.write_back(node);
        }
        if self.turn_tracker.take_checkpointed() {
            self.maybe_lose_power_soon(env);
        }
    }

    /// Writes back the page cache. This also works while the node is down, because the cache
    /// outlives the process.
    pub(in crate::world) fn write_back(&mut self) {
        self.disk.write_back();
        if let Some(node) = &self.node {
            self.turn_tracker.write_back(node);
        }
    }
}
