//! Issues the bucket operations that are due and dispatches their results.

use super::join_and_leave::MembershipPhase;
use super::metadata_prefetch::PrefetchStage;
use super::op_kind::{BucketOpKind, RetriedOpKind};
use super::shutdown::Shutdown;
use super::{BrokerView, Membership, MembershipOutput};
use crate::cluster::chain::failure_detector::{FailureDetector, SealWriter};
use crate::cluster::chain::journal::BucketJournal;
use crate::cluster::logs::takeover::Takeover;
use crate::cluster::metadata::entry::MetadataEntry;
use crate::cluster::metadata::snapshot;
use crate::cluster::{BucketOp, BucketOutcome, BucketResult, BucketTicket, MembershipEvent};
use crate::time::Timestamp;
use verdict_io::{FilePath, FileResult};

/// The conditions under which all components were last found to have no work.
#[derive(Clone, Copy, Debug)]
pub(super) struct IdleState {
    until: Timestamp,
    is_loading_logs: bool,
    /// The timeout of the journal, which each turn can change.
    journal_at: Option<Timestamp>,
}

impl Membership {
    /// Starts all work that is due.
    ///
    /// This runs after every request, so it skips the components that have had no input. None of them
    /// can depend on requests to make progress, because a broker without clients gets none.
    pub(super) fn run_due_work(&mut self, now: Timestamp, node: BrokerView<'_>) {
        if let Some(journal) = &mut self.view.journal
            && journal.expects_more != node.has_more
        {
            journal.expects_more = node.has_more;
            self.on_journal_changed();
        }
        let is_loading_logs = node.is_loading_logs;
        if let Some(idle) = self.idle
            && now < idle.until
            && idle.is_loading_logs == is_loading_logs
            && idle.journal_at.is_none_or(|at| now < at)
        {
            return;
        }
        self.idle = None;
        self.advance_components(now, node);
        if self.out.outputs.is_empty() && matches!(self.view.phase, MembershipPhase::Joined) {
            self.idle = self.components_timeout().filter(|until| now < *until).map(|until| {
                IdleState { until, is_loading_logs, journal_at: self.journal_timeout() }
            });
        }
    }

    /// Returns whether earlier turns are waiting for a PUT that is not due. It is `false` after every
    /// tick and every result from the bucket, because those can make the PUT due.
    pub(crate) fn is_put_delayed(&self, now: Timestamp) -> bool {
        self.idle.is_some_and(|idle| now < idle.until && idle.journal_at.is_none_or(|at| now < at))
            && self.view.journal.as_ref().is_some_and(BucketJournal::can_await_write)
    }

    /// Lets the next PUT include the turn whose write was deferred while [`Self::is_put_delayed`].
    pub(crate) fn on_deferred_write(&mut self, now: Timestamp) {
        let heartbeat_ms = self.view.heartbeat_ms();
        if let Some(journal) = &mut self.view.journal {
            journal.await_write(now, heartbeat_ms);
            self.on_journal_changed();
        }
    }

    pub(super) fn on_journal_changed(&mut self) {
        self.idle = self.idle.map(|idle| IdleState { journal_at: self.journal_timeout(), ..idle });
    }

    pub(super) fn check_idle_state(&self) {
        if let Some(idle) = self.idle {
            assert_eq!(idle.journal_at, self.journal_timeout(), "the journal has changed");
            assert_eq!(Some(idle.until), self.components_timeout(), "an input did not call `wake`");
        }
    }

    fn advance_components(&mut self, now: Timestamp, node: BrokerView<'_>) {
        if matches!(self.view.phase, MembershipPhase::BucketUnusable) {
            return;
        }
        if self.is_about_to_join_first_time() && (node.has_unenforced_acls)() {
            self.view.phase = MembershipPhase::BucketUnusable;
            return self.out.outputs.push_back(MembershipOutput::UnenforcedAcls);
        }
        self.advance_shutdown(now, node.open);
        self.advance(now);
        // A broker that is writing its own seal ends the incarnation when that PUT completes.
        if self.view.journal.as_ref().is_some_and(|journal| journal.sealed_at().is_some())
            && !matches!(self.view.phase, MembershipPhase::Leaving(Some(_)))
        {
            self.end_incarnation();
        }
        self.update_gate(now);
        for (incarnation, detector) in self.journal_check.detectors() {
            if let Some(op) = detector.poll_op(now) {
                self.out.emit(BucketOpKind::AskedBroker(incarnation), op);
            }
        }
        while let Some(key) = self.probe_cleanup.poll(now) {
            self.out.emit(BucketOpKind::DeleteProbe(key.clone()), BucketOp::Delete { key });
        }
        let is_probing = self.view.phase.is_probing();
        if !is_probing && self.prefetch.stage != PrefetchStage::Done {
            self.prefetch.advance(&mut self.out);
        } else if !is_probing {
            self.integrity.advance(&self.view, &mut self.out);
            let writer = self.view.writer();
            if let Some(op) = self
                .out
                .metadata
                .poll_op(now, self.view.state.next(), writer, || self.ids.next_id().0)
            {
                self.out.emit(BucketOpKind::Metadata, op);
            }
        }
        self.write_journal(now);
        self.hand_over_due(now, node.topics);
        let due = self
            .view
            .detectors
            .iter_mut()
            .filter_map(|(incarnation, detector)| Some((*incarnation, detector.poll_op(now)?)));
        for (incarnation, op) in due.collect::<alloc::vec::Vec<_>>() {
            self.out.emit(BucketOpKind::FailureDetector(incarnation), op);
        }
        self.advance_takeovers(now);
        let is_taking_over = !self.takeovers.is_empty() || !self.takeover_queue.is_empty();
        self.led.maintain(now, node, is_taking_over, &self.view, &mut self.out);
        self.gc.advance(now, &self.view, &mut self.out);
        while let Some((block, op)) = self.reads.poll_op() {
            self.led.on_consumer_download(now);
            self.out.retries.push(RetriedOpKind::Read(block), op);
        }
        while let Some((number, op)) = self.reads.disk.poll_op(now) {
            self.out.outputs.push_back(MembershipOutput::File(number, op));
        }
        if let Some(bytes) = self.reads.disk.poll_reserved_bytes() {
            self.out.notify_broker(MembershipEvent::DownloadCacheResized(bytes));
        }
        while let Some((ticket, read)) = self.reads.poll_completed() {
            self.out.outputs.push_back(MembershipOutput::Read(ticket, read));
        }
        while let Some((number, op)) = self.out.retries.poll_op(now) {
            self.out.emit(BucketOpKind::RetriedOpKind(number), op);
        }
        self.process_pings(now, node);
        self.observe_stalls(now);
    }

    /// Starts a ranged read if `path` refers to an object. Returns `false` if it is a file in the
    /// data directory.
    pub(crate) fn try_read_object(
        &mut self,
        ticket: u64,
        path: &FilePath,
        part: (u64, u32),
    ) -> bool {
        let Some(file) = path.object_range() else { return false };
        self.wake();
        let (position, length) = part;
        self.reads.begin(ticket, file, position..position + u64::from(length));
        true
    }

    /// Makes the next read of a range of an object go to the bucket.
    pub(crate) fn forget_download(&mut self, path: &FilePath) {
        self.reads.forget(path.object_range().expect("only objects are downloaded"));
    }

    /// Handles the result of an operation on the file of downloaded blocks.
    pub(crate) fn on_file_result(&mut self, number: u64, result: FileResult) {
        self.wake();
        self.reads.on_file_result(number, result);
    }

    fn write_journal(&mut self, now: Timestamp) {
        let heartbeat_ms = self.view.heartbeat_ms();
        loop {
            let Some(journal) = &mut self.view.journal else { return };
            if !self.view.phase.is_leaving() && self.led.needs_journal_object(journal.end()) {
                journal.write_now();
            }
            journal.tracks_locations = self.view.config.properties.rack.is_some();
            let Some((number, op)) = journal.poll_op(now, heartbeat_ms) else {
                return;
            };
            let incarnation = journal.incarnation();
            let locations = core::mem::take(&mut journal.locations);
            self.out.notify_batch_locations(locations, &self.view);
            self.out.emit(BucketOpKind::Journal(incarnation, number), op);
        }
    }

    /// Returns the time at which work is next due, not counting results from the bucket.
    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        match self.idle {
            Some(idle) => Timestamp::earliest(&[Some(idle.until), idle.journal_at]),
            None if matches!(self.view.phase, MembershipPhase::BucketUnusable) => None,
            None => Timestamp::earliest(&[self.components_timeout(), self.journal_timeout()]),
        }
    }

    fn journal_timeout(&self) -> Option<Timestamp> {
        self.view.journal.as_ref()?.next_timeout(self.view.heartbeat_ms())
    }

    fn components_timeout(&self) -> Option<Timestamp> {
        let of_phase = match &self.view.phase {
            MembershipPhase::Starting => Some(Timestamp::default()),
            MembershipPhase::Probing(probe) => probe.next_timeout(),
            MembershipPhase::Leaving(Some(_)) => {
                Some(self.retry_at).filter(|at| *at < Timestamp(u64::MAX))
            }
            MembershipPhase::SealingPredecessor(_, detector) => detector.next_timeout(),
            MembershipPhase::Standby(until) => Some(*until),
            _ => None,
        };
        let is_probing = self.view.phase.is_probing();
        let is_prefetching = self.prefetch.stage != PrefetchStage::Done;
        let metadata =
            if is_probing || is_prefetching { None } else { self.out.metadata.next_timeout() };

        let detectors = self.view.detectors.values().filter_map(FailureDetector::next_timeout);
        Timestamp::earliest(&[
            of_phase,
            self.shutdown.map(Shutdown::next_timeout),
            self.probe_cleanup.next_timeout(),
            self.journal_check.next_timeout(),
            self.format_upgrade.next_timeout(),
            metadata,
            detectors.min(),
            self.balance_at(),
            self.view.handover.next_timeout(),
            self.reachability.next_timeout(),
            self.view.cut_off_at().filter(|at| *at > self.now.at),
            self.led.next_timeout(&self.view),
            self.takeovers.values().filter_map(Takeover::next_timeout).min(),
            self.takeover_queue.next_timeout(),
            self.out.retries.next_timeout(),
        ])
    }

    /// Handles the result of a bucket operation.
    pub(crate) fn on_bucket_result(
        &mut self,
        now: Timestamp,
        ticket: BucketTicket,
        result: BucketResult,
    ) {
        self.wake();
        let Some(kind) = self.out.in_flight.remove(&ticket) else { return };
        let next = match kind.clone() {
            BucketOpKind::Metadata => {
                let (next, object) = self.out.metadata.on_result(
                    now,
                    self.view.state.next(),
                    self.view.config.poll_ms,
                    result,
                );
                if let Some(object) = object {
                    self.apply_metadata_object(now, object);
                }
                next
            }
            BucketOpKind::Journal(incarnation, number) => {
                let journal = self
                    .view
                    .journal
                    .as_mut()
                    .filter(|journal| journal.incarnation() == incarnation);
                let Some(journal) = journal else { return };
                let (next, turns) = journal.on_result(now, number, result);
                self.out.confirmed(turns);
                next
            }
            kind => return self.dispatch_result(now, kind, result),
        };
        if let Some(op) = next {
            self.out.emit(kind, op);
        }
    }

    /// Handles the result of an operation that needs no immediate follow-up operation.
    fn dispatch_result(&mut self, now: Timestamp, kind: BucketOpKind, result: BucketResult) {
        let own = self.view.writer();
        match kind {
            BucketOpKind::Probe => self.on_probe_result(now, &result),
            BucketOpKind::DeleteProbe(key) => self.probe_cleanup.on_result(now, key, &result),
            BucketOpKind::Seal => self.on_own_seal_result(now, result),
            BucketOpKind::Predecessor => {
                let nonce = self.nonce();
                let MembershipPhase::SealingPredecessor(_, detector) = &mut self.view.phase else {
                    return;
                };
                if let Some(end) =
                    detector.on_result(now, SealWriter { incarnation: own, nonce }, result)
                {
                    self.on_predecessor_sealed(end);
                }
            }
            BucketOpKind::FailureDetector(incarnation) => {
                let nonce = self.nonce();
                let Some(detector) = self.view.detectors.get_mut(&incarnation) else { return };
                if let Some(end) =
                    detector.on_result(now, SealWriter { incarnation: own, nonce }, result)
                {
                    tracing::warn!(
                        node_id = self.view.state.node_of(incarnation),
                        "sealed a broker whose lease expired"
                    );
                    self.out.metadata.submit(MetadataEntry::End { incarnation, end });
                }
            }
            BucketOpKind::AskedBroker(incarnation) => {
                let writer = SealWriter { incarnation: own, nonce: self.nonce() };
                self.journal_check.on_detector_result(now, incarnation, writer, result);
                if self.journal_check.has_sealed(incarnation) {
                    self.gate.read_marker_again();
                }
            }
            BucketOpKind::OlderMember(incarnation) => {
                self.on_older_member_result(now, incarnation, result);
            }
            BucketOpKind::RetriedOpKind(number) => {
                if let Some((retried, outcome)) = self.out.retries.on_result(now, number, result) {
                    self.on_retried_op_done(now, retried, outcome);
                }
            }
            BucketOpKind::Metadata | BucketOpKind::Journal(..) => {}
        }
    }

    fn on_retried_op_done(
        &mut self,
        now: Timestamp,
        retried: RetriedOpKind,
        outcome: BucketOutcome,
    ) {
        match retried {
            RetriedOpKind::ListProbes => self.probe_cleanup.add_listed(now, outcome.into_keys()),
            RetriedOpKind::Prefetch(number) => self.on_prefetched(now, number, outcome),
            RetriedOpKind::ProbePastEnd(end) => {
                self.integrity.on_probed_past_end(end, &outcome, &mut self.out);
            }
            RetriedOpKind::CheckCopy(number, bytes) => {
                self.integrity.on_copy_checked(number, bytes, outcome, &mut self.out);
            }
            RetriedOpKind::ReadPredecessor => self.on_predecessor_read(outcome),
            RetriedOpKind::ReadShortLease(broker) => self.on_short_lease_read(now, broker, outcome),
            RetriedOpKind::ReadRetirementMarker(id) => self.on_retirement_marker_read(id, &outcome),
            RetriedOpKind::JournalCheck(kind) => self.on_journal_check_result(now, kind, outcome),
            RetriedOpKind::WriteCopy => self.integrity.on_copy_written(),
            RetriedOpKind::WriteSnapshot => {
                self.out.retries.push(RetriedOpKind::ListSnapshots, snapshot::list());
            }
            RetriedOpKind::ListSnapshots => self.delete_old_snapshots(outcome),
            RetriedOpKind::DeleteSnapshot => {
                if outcome == BucketOutcome::Exists {
                    tracing::warn!(
                        "failed to delete an old metadata snapshot; trying again after the next one"
                    );
                }
            }
            RetriedOpKind::Read(block) => self.reads.on_result(&block, outcome),
            RetriedOpKind::Gc(key) => self.gc.on_result(key, outcome, &self.view),
            RetriedOpKind::Takeover(number, part) => {
                if let Some(takeover) = self.takeovers.get_mut(&number) {
                    takeover.on_result(now, part, outcome);
                }
            }
            RetriedOpKind::ReadHandover(id) => {
                let takeover = self.takeover_queue.on_handover_read(id, outcome.into_bytes());
                self.takeovers.insert(self.out.next_number(), takeover);
            }
            RetriedOpKind::WriteHandover(id) => {
                self.view.handover.on_object_written(id);
                self.led.delete_handover_object(now, id, &self.view);
            }
            RetriedOpKind::Checkpoint => {
                self.led.on_checkpoint_put_done(now, &self.view, &mut self.out);
            }
            RetriedOpKind::Verify(id) => {
                self.led.on_verification_read(id, outcome, &self.view, &mut self.out);
            }
            RetriedOpKind::Rewrite(leadership, part) => {
                self.led.on_rewrite_result(now, leadership, part, outcome, &mut self.out);
            }
            RetriedOpKind::Repack(job, part) => self.led.on_repack_result(job, part, outcome),
            RetriedOpKind::DeleteGarbage(key) => {
                self.led.on_garbage_deleted(now, key, &outcome, &self.view);
            }
            RetriedOpKind::ListOrphans(leadership) => {
                self.led.on_log_prefix_listed(leadership, outcome);
            }
        }
    }
}
