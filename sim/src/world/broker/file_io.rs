//! Submits the node's file operations to the simulated disk and applies the faults that are aimed at them.

use verdict_core::io::{FileOp, Input, IoQueue, Ticket};
use verdict_core::store::export::{JOURNAL_FILES, JOURNAL_STATE_FILE};
use verdict_core::store::import::CHECKPOINT_FILES;

use super::Broker;
use super::crashes::CrashWindow;
use crate::env::Env;
use crate::env::disk::{DiskFault, op_name, op_path};
use crate::env::event_queue::ScheduledEvent;
use crate::env::holds::{DISK_HOLD_US, Held, ProtocolStep};
use crate::faults::choices::{Choices, Label, owners};
use crate::faults::scripted::FiredFault;
use crate::faults::{Action, Fault};
use crate::trace::{TraceEventKind, hash_bytes, mix};

static ZERO_BLOCK: [u8; 4096] = [0; _];

impl Broker {
    /// Traces a file operation, submits it to the disk and schedules its completion.
    pub(super) fn submit(&mut self, env: &mut Env, ticket: Ticket, mut op: FileOp) {
        if !self.ready && self.rewrites_journal(&op) {
            // This write only marks pages dirty. It takes no time, no choice and no scripted fault,
            // so that the runs that were recorded without it still replay.
            let result = self.disk.perform_now(op);
            let now = self.now(env);
            let node = self.node.as_mut().expect("a running node submitted the operation");
            return node.handle(now, Input::FileDone { ticket, result });
        }
        let data = if let FileOp::Write { position, data, .. } = &op {
            data.iter().fold(*position, |hash, part| mix(hash, hash_bytes(part)))
        } else {
            0
        };
        let name = op_name(&op);
        let path = op_path(&op);
        let path_hash = hash_bytes(path.as_bytes());
        env.trace.event(
            env.now_us,
            TraceEventKind::Output,
            [ticket.0, hash_bytes(name.as_bytes()), path_hash, data],
        );
        if env.trace.wants_files() {
            let size = if let FileOp::Write { data, position, .. } = &op {
                format!("{} bytes at {position}", data.iter().map(bytes::Bytes::len).sum::<usize>())
            } else {
                String::new()
            };
            self.trace_line(env, || format!("{name} {path} {size}"));
        }
        let is_name = matches!(&op, FileOp::CreateFolder { .. } | FileOp::Rename { .. });
        if self.ready && is_name && !path.ends_with(".tmp") {
            self.maybe_crash_in_window(env, CrashWindow::DirEntryChanged);
        }
        let is_turn = op.lane() == IoQueue::Journal && path != JOURNAL_STATE_FILE;
        if is_turn && core::mem::take(&mut self.fails_next_turn) {
            self.disk.pin(ticket, DiskFault::NoSpace);
        }
        self.follow_holds(env, &op);
        let fired = env.scripted_faults.disk(name, path);
        let scripted = fired.map(|fired| fired.action);
        if let Some(fired) = fired {
            self.apply_scripted_fault(env, fired, ticket, &mut op);
        }
        if is_turn && core::mem::take(&mut self.has_new_decision) {
            self.maybe_disturb_shared_write(env, ticket, &mut op);
        }
        self.follow_journal_write(env, ticket, &mut op);
        if self.uses_direct_io {
            self.pad_journal_write(&mut op);
        }
        let (lane, end_us) =
            self.disk.submit(env.now_us, ticket, op, &env.profile, &mut env.choices);
        let done =
            ScheduledEvent::FileDone { broker: self.index, incarnation: self.incarnation, lane };
        env.queue.push(end_us, done);
        if let Some(Action { fault: Fault::CrashBroker | Fault::Tear, us: restart_us, .. }) =
            scripted
        {
            // Crash after the operation completes on disk and before the node sees the result.
            self.crash_when_done = Some((ticket, restart_us));
        }
    }

    fn apply_scripted_fault(
        &mut self,
        env: &mut Env,
        fired: FiredFault,
        ticket: Ticket,
        op: &mut FileOp,
    ) {
        match fired.action.fault {
            Fault::DiskError => self.disk.pin(ticket, DiskFault::Io),
            Fault::DiskFull => self.disk.pin(ticket, DiskFault::NoSpace),
            Fault::Tear => {
                env.scripted_faults.set_effect(fired, tear(op, fired.action.number as u64));
            }
            Fault::Stall => {
                env.trace.fault(env.now_us, || {
                    fired.action.message_story(&format!("a file operation of b{}", self.index))
                });
                self.disk.stall(env.now_us, op.lane(), fired.action.us);
            }
            _ => {}
        }
    }

    /// Ends the holds that wait for a checkpoint, and may begin one for this operation's queue.
    fn follow_holds(&mut self, env: &mut Env, op: &FileOp) {
        let path = op_path(op);
        if matches!(op, FileOp::Write { .. }) && path.starts_with(CHECKPOINT_FILES[0]) {
            env.holds.on_step(ProtocolStep::Checkpoint);
        }
        if env.profile.fires(Fault::HoldFileOperation, &mut env.choices) {
            self.trace_line(env, || format!("{} {path} is held", op_name(op)));
            let held = Held::Disk { broker: self.index, lane: op.lane() };
            env.scheduler().hold(held, ProtocolStep::ClientWrite, DISK_HOLD_US);
            self.disk.stall(env.now_us, op.lane(), DISK_HOLD_US);
        }
    }

    /// Often tears or stalls the write in which a decision shares its sync with the markers. No coverage
    /// mark lies between those steps, so a crash at a mark cannot separate them.
    fn maybe_disturb_shared_write(&mut self, env: &mut Env, ticket: Ticket, op: &mut FileOp) {
        let is_shared = self.node.as_ref().is_some_and(|node| node.view().txn().has_ordered_log());
        if !is_shared || !self.syncs || env.profile.suspends_outages {
            return;
        }
        let rate = &mut env.profile.pacing.transaction_crashes;
        let choices = &mut env.choices.of(owners::CRASH_AT_DECISION);
        if choices.chance(Label::CrashAtMark, *rate - *rate / 8) {
            // As for a crash at a mark, the run must get past the step eventually.
            *rate -= *rate / 4;
            let frames = 1 + choices.below(Label::CrashOutput, 4);
            // A write with fewer turns stays whole.
            let _ = tear(op, frames.into());
            self.crash_when_done = Some((ticket, env.scheduler().restart_delay_us()));
        } else if choices.chance(Label::DiskStalls, *rate / 8) {
            // The requests that the broker holds meanwhile may reach their deadline.
            let us = choices.between(Label::DiskStall, 100_000, 1_500_000);
            self.disk.stall(env.now_us, IoQueue::Journal, us);
        }
    }

    /// Returns whether an operation writes bytes that a journal file already has, without a sync.
    fn rewrites_journal(&self, op: &FileOp) -> bool {
        let FileOp::Write { path, position, data, sync: false, lane: IoQueue::Data } = op else {
            return false;
        };
        if !JOURNAL_FILES.contains(&path.as_str()) {
            return false;
        }
        let bytes = data.concat();
        bytes.starts_with(b"VJ")
            && self.disk.as_read(path, *position, bytes.len() as u64) == Some(&bytes)
    }

    /// Fills the last block of a synced journal write with zeros, as the server's direct I/O does.
    fn pad_journal_write(&self, op: &mut FileOp) {
        if let FileOp::Write { path, position, data, sync: true, lane: IoQueue::Journal } = op
            && JOURNAL_FILES.contains(&path.as_str())
        {
            let end = *position + data.iter().map(|part| part.len() as u64).sum::<u64>();
            let length = end.next_multiple_of(ZERO_BLOCK.len() as u64) - end;
            if self
                .disk
                .as_read(path, end, length)
                .is_some_and(|bytes| bytes.len() as u64 == length)
            {
                data.push(bytes::Bytes::from_static(&ZERO_BLOCK[..length as usize]));
            }
        }
    }
}

/// Truncates a journal write to its first `frames` frames. The length of a frame is at byte 4 and
/// excludes the 36-byte header.
pub(super) fn tear(op: &mut FileOp, frames: u64) -> Result<(), &'static str> {
    let FileOp::Write { data, .. } = op else { return Err("the operation was not a write") };
    let all: Vec<u8> = data.iter().flat_map(|part| part.iter().copied()).collect();
    let next_frame = |start: usize| match *all.get(start..start + 8)? {
        [b'V', b'J', b'F' | b'S', _, a, b, c, d] => {
            Some(start + 36 + u32::from_be_bytes([a, b, c, d]) as usize)
        }
        _ => None,
    };
    let end = (0..frames).try_fold(0, |start, _| next_frame(start));
    let end = end.filter(|end| next_frame(*end).is_some());
    let end = end.ok_or("the write did not have more turns than the fault keeps")?;
    *data = vec![all[..end].to_vec().into()];
    Ok(())
}
