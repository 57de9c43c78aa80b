//! Fires the faults whose trigger is a record of a transaction, from the writes that a broker submits.
//!
//! A standalone broker's write is torn between two turns. In a cluster, a crash before a record loses its whole
//! object, and [`Env::note_committed`] fires the faults that follow one.

use bytes::Bytes;
use verdict_core::batch;
use verdict_core::cluster::{BucketOp, MetadataObserver, SharedChange};
use verdict_core::io::{FileOp, FilePath, IoQueue, Ticket};
use verdict_core::store::export::JOURNAL_FILES;
use verdict_store::journal::frame::{FrameScanResult, FrameScanner, JournalEntry, JournalFrame};

use super::file_io::tear;
use super::{Broker, BrokerMode};
use crate::env::Env;
use crate::env::durable_records::{TxnRecord, journal_position};
use crate::faults::Fault;
use crate::faults::scripted::FiredFault;

const WRITE_HAS_BEGUN: &str = "the broker had begun that write, which only a crash can prevent";

/// A journal write whose turns are not known to be durable.
#[derive(Clone, Debug)]
pub(super) struct JournalWrite {
    ticket: Ticket,
    path: FilePath,
    position: u64,
    length: u64,
    turns: Vec<(JournalFrame, Vec<TxnRecord>)>,
    /// The faults that take effect when it completes.
    waiting: Vec<FiredFault>,
}

fn frames(bytes: Bytes) -> impl Iterator<Item = JournalFrame> {
    let mut scanner = FrameScanner::default();
    scanner.push(bytes);
    core::iter::from_fn(move || match scanner.next_frame() {
        FrameScanResult::JournalFrame(frame) => Some(frame),
        FrameScanResult::More | FrameScanResult::End => None,
    })
}

impl Broker {
    pub(in crate::world) const fn is_about_to_crash(&self) -> bool {
        self.crash_when_done.is_some()
    }

    fn records_of(&self, frame: &JournalFrame) -> Vec<TxnRecord> {
        let view = self.node.as_ref().expect("a running node submitted the write").view();
        let records = frame.entries.iter().filter_map(|entry| {
            let JournalEntry::Append { id, block } = entry else { return None };
            let log = view.partitions().find(|log| log.id() == *id)?;
            Some(TxnRecord::decode(
                log.topic(),
                batch::join(&Vec::from_iter(block.bytes().cloned())),
            ))
        });
        records.flatten().collect()
    }

    /// Follows a journal write of a standalone broker, and tears it if a crash names one of its records.
    pub(super) fn follow_journal_write(&mut self, env: &mut Env, ticket: Ticket, op: &mut FileOp) {
        let FileOp::Write { path, position, data, lane: IoQueue::Journal, .. } = &*op else {
            return;
        };
        if env.durable.is_none()
            || self.role != BrokerMode::Standalone
            || !JOURNAL_FILES.contains(&path.as_str())
        {
            return;
        }
        let bytes = batch::join(data);
        let length = bytes.len() as u64;
        let turns = frames(bytes).map(|frame| (self.records_of(&frame), frame));
        let turns = turns.map(|(records, frame)| (frame, records)).collect();
        let path = path.clone();
        let mut write =
            JournalWrite { ticket, path, position: *position, length, turns, waiting: Vec::new() };
        if let Some((kept, crash)) = self.fire_in_turns(env, &mut write) {
            // A write without further turns stays whole.
            let _ = tear(op, kept as u64);
            write.turns.truncate(kept);
            self.crash_when_done = Some((ticket, crash.action.us));
        }
        self.journal_writes.push(write);
    }

    /// Fires the faults at the records of a write, up to the first crash. Returns that crash, and the number of
    /// turns before it.
    fn fire_in_turns(
        &self,
        env: &mut Env,
        write: &mut JournalWrite,
    ) -> Option<(usize, FiredFault)> {
        let all = Vec::from_iter(write.turns.iter().flat_map(|(_, records)| records).cloned());
        let mut earlier = Vec::new();
        for (turn, (_, records)) in write.turns.iter().enumerate() {
            for (at, record) in records.iter().enumerate() {
                for is_before in [true, false] {
                    let mut crash = None;
                    for fired in env.faults_at_record(self.index, record, &earlier, is_before) {
                        let is_crash = fired.action.fault == Fault::CrashBroker;
                        let shared = match (is_crash, is_before) {
                            (true, true) => &records[..at],
                            (true, false) => &records[at + 1..],
                            (false, true) => &earlier[..],
                            (false, false) if fired.action.needs_exact_state() => {
                                &all[earlier.len() + 1..]
                            }
                            (false, false) => &[],
                        };
                        match record.check_separate(shared) {
                            Ok(()) if is_crash && crash.is_none() => crash = Some(fired),
                            Ok(()) if is_before && fired.action.lets_writes_complete(false) => {
                                env.scripted_faults.set_effect(fired, Err(WRITE_HAS_BEGUN));
                            }
                            Ok(()) if is_before => env.scripted_faults.defer(fired),
                            Ok(()) => write.waiting.push(fired),
                            shares => env.scripted_faults.set_effect(fired, shares),
                        }
                    }
                    if let Some(crash) = crash {
                        return Some((turn + usize::from(!is_before), crash));
                    }
                }
                earlier.push(record.clone());
            }
        }
        None
    }

    pub(super) fn on_journal_write_done(&mut self, env: &mut Env, ticket: Ticket, is_ok: bool) {
        let Some(at) = self.journal_writes.iter().position(|write| write.ticket == ticket) else {
            return;
        };
        for fired in core::mem::take(&mut self.journal_writes[at].waiting) {
            if is_ok {
                env.scripted_faults.defer(fired);
            } else {
                env.scripted_faults.set_effect(fired, Err("the write failed"));
            }
        }
        // A failed write can still be recovered, unless a later one has replaced it.
        if is_ok {
            let write =
                self.journal_writes.drain(..=at).next_back().expect("the range has the write");
            write.turns.iter().for_each(|(_, records)| env.note_durable(self.index, records));
        }
    }

    /// Notes the turns of unfinished writes that have survived a crash.
    pub(super) fn note_surviving_turns(&mut self, env: &mut Env) {
        for write in core::mem::take(&mut self.journal_writes) {
            for fired in write.waiting {
                env.scripted_faults
                    .set_effect(fired, Err("the broker crashed before the write completed"));
            }
            let stored = self.disk.as_read(&write.path, write.position, write.length);
            let stored = frames(Bytes::copy_from_slice(stored.unwrap_or_default()));
            let survivors = write
                .turns
                .iter()
                .zip(stored)
                .take_while(|((own, _), found)| own.stamp == found.stamp);
            survivors.for_each(|((_, records), _)| env.note_durable(self.index, records));
        }
    }

    /// Like [`Self::crashes_before_commit`], for a request to the bucket.
    pub(super) fn crashes_before_put(&mut self, env: &mut Env, op: &BucketOp) -> bool {
        let (BucketOp::Create { key, data }, Some(_)) = (op, &env.durable) else { return false };
        let changes = journal_position(key)
            .and_then(|(_, number)| MetadataObserver::journal_changes(&batch::join(data), number));
        changes.is_some_and(|changes| self.crashes_before_commit(env, &changes))
    }

    /// Fires the faults that precede the records of some changes. Returns whether this broker has crashed, so that
    /// it does not send them.
    pub(super) fn crashes_before_commit(
        &mut self,
        env: &mut Env,
        changes: &[SharedChange],
    ) -> bool {
        if env.durable.is_none() {
            return false;
        }
        let records = env.records_of_changes(changes);
        for (at, record) in records.iter().enumerate() {
            let mut own_crash = None;
            for fired in env.faults_at_record(self.index, record, &records[..at], true) {
                let action = record
                    .check_separate(&records[..at])
                    .and_then(|()| env.resolve_roles(fired.action));
                match action {
                    Ok(action)
                        if action.fault == Fault::CrashBroker
                            && action.broker == Some(self.index) =>
                    {
                        own_crash = Some(action);
                    }
                    Ok(action)
                        if action.lets_writes_complete(env.has_bucket())
                            && (action.is_move() || action.broker == Some(self.index)) =>
                    {
                        env.scripted_faults.set_effect(fired, Err(WRITE_HAS_BEGUN));
                    }
                    Ok(_) => env.scripted_faults.defer(fired),
                    Err(reason) => env.scripted_faults.set_effect(fired, Err(reason)),
                }
            }
            if let Some(action) = own_crash {
                self.crash_as_scripted(env, action);
                return true;
            }
        }
        false
    }
}
