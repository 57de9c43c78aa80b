//! Issues the bucket operations that are due and dispatches their results.

use super::metadata_prefetch::PrefetchStage;
use super::op_kind::{BucketOpKind, RetriedOpKind};
use super::{BrokerView, Membership, MembershipOutput, MembershipPhase};
use crate::cluster::chain::failure_detector::SealWriter;
use crate::cluster::chain::journal::BucketJournal;
use crate::cluster::logs::takeover::Takeover;
use crate::cluster::metadata::entry::MetadataEntry;
use crate::cluster::{BucketOp, BucketOutcome, BucketResult, BucketTicket, Incarnation};
use crate::paths_and_regions::FilePath;
use crate::time::Timestamp;

impl Membership {
    pub(super) fn emit(&mut self, kind: BucketOpKind, op: BucketOp) {
        let ticket = BucketTicket(self.next_number());
        self.in_flight.insert(ticket, kind);
        self.outputs.push_back(MembershipOutput::Op(ticket, op));
    }

    /// Ignores the results of the operations in flight for this purpose. A failure detector that
    /// replaces another must not mistake them for the results of its own operations.
    pub(super) fn ignore_results(&mut self, is_stale: impl Fn(&BucketOpKind) -> bool) {
        self.in_flight.retain(|_, kind| !is_stale(kind));
    }

    fn heartbeat_ms(&self) -> u64 {
        (self.leases.own_ms / 3).max(1)
    }

    /// Starts all work that is due.
    pub(super) fn run_due_work(&mut self, now: Timestamp, node: BrokerView<'_>) {
        if matches!(self.phase, MembershipPhase::BucketUnusable) {
            return;
        }
        if self.leave_at.is_some_and(|at| at <= now || self.journal.is_none()) {
            self.leave();
        }
        self.advance(now);
        // A broker that is writing its own seal ends the incarnation when that PUT completes.
        if self.journal.as_ref().is_some_and(|journal| journal.sealed_at().is_some())
            && !matches!(self.phase, MembershipPhase::Leaving(Some(_)))
        {
            self.end_incarnation();
        }
        while let Some(key) = self.probe_cleanup.poll(now) {
            self.emit(BucketOpKind::DeleteProbe(key.clone()), BucketOp::Delete { key });
        }
        let is_probing = self.phase.is_probing();
        if !is_probing && self.prefetch.stage != PrefetchStage::Done {
            self.prefetch_metadata();
        } else if !is_probing {
            self.check_metadata_integrity();
            let writer = self.writer();
            let nonce = self.nonce();
            if let Some(op) = self.metadata.poll_op(now, self.state.next(), writer, || nonce) {
                self.emit(BucketOpKind::Metadata, op);
            }
        }
        if let Some(journal) = &mut self.journal {
            journal.expects_more = node.has_more;
        }
        self.write_journal(now);
        self.hand_over_due(now, node.topics);
        let due = self
            .detectors
            .iter_mut()
            .filter_map(|(incarnation, detector)| Some((*incarnation, detector.poll_op(now)?)));
        for (incarnation, op) in due.collect::<alloc::vec::Vec<_>>() {
            self.emit(BucketOpKind::FailureDetector(incarnation), op);
        }
        self.advance_takeovers(now);
        self.maintain_logs(now, node);
        self.collect_garbage(now);
        while let Some((block, op)) = self.reads.poll_op() {
            self.rewriter.throttle.on_consumer_download(now);
            self.retries.push(RetriedOpKind::Read(block), op);
        }
        while let Some((ticket, read)) = self.reads.poll_completed() {
            self.outputs.push_back(MembershipOutput::Read(ticket, read));
        }
        while let Some((number, op)) = self.retries.poll_op(now) {
            self.emit(BucketOpKind::RetriedOpKind(number), op);
        }
        self.process_pings(now, node.is_loading_logs);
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
        let (position, length) = part;
        self.reads.begin(ticket, file, position..position + u64::from(length));
        true
    }

    pub(super) fn writer(&self) -> Incarnation {
        self.journal.as_ref().map(BucketJournal::incarnation).unwrap_or_default()
    }

    fn write_journal(&mut self, now: Timestamp) {
        let heartbeat_ms = self.heartbeat_ms();
        loop {
            let Some(journal) = &mut self.journal else { return };
            journal.tracks_locations = self.config.properties.rack.is_some();
            let Some((number, op)) = journal.poll_op(now, heartbeat_ms) else {
                return;
            };
            let incarnation = journal.incarnation();
            let locations = core::mem::take(&mut journal.locations);
            self.notify_batch_locations(locations);
            self.emit(BucketOpKind::Journal(incarnation, number), op);
        }
    }

    /// Returns the time at which work is next due, not counting results from the bucket.
    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        let of_phase = match &self.phase {
            MembershipPhase::BucketUnusable => return None,
            MembershipPhase::Starting => Some(Timestamp::default()),
            MembershipPhase::Probing(probe) => probe.next_timeout(),
            MembershipPhase::Leaving(Some(_)) => {
                Some(self.retry_at).filter(|at| *at < Timestamp(u64::MAX))
            }
            MembershipPhase::SealingPredecessor(_, detector) => detector.next_timeout(),
            _ => None,
        };
        let is_probing = self.phase.is_probing();
        let is_prefetching = self.prefetch.stage != PrefetchStage::Done;
        let metadata = self.metadata.next_timeout().filter(|_| !is_probing && !is_prefetching);
        let journal =
            self.journal.as_ref().and_then(|journal| journal.next_timeout(self.heartbeat_ms()));
        let detectors = self.detectors.values().filter_map(super::FailureDetector::next_timeout);
        let others = [
            of_phase,
            self.leave_at,
            self.probe_cleanup.next_timeout(),
            metadata,
            journal,
            self.balance_at(),
            self.reachability.next_timeout(),
            self.cut_off_at().filter(|at| *at > self.now.at),
            self.journal
                .as_ref()
                .filter(|_| !self.phase.is_leaving())
                .map(|_| self.checkpointer.check_at),
            self.takeovers.values().filter_map(Takeover::next_timeout).min(),
            self.retries.next_timeout(),
        ];
        others.into_iter().flatten().chain(detectors).min()
    }

    /// Handles the result of a bucket operation.
    pub(crate) fn on_bucket_result(
        &mut self,
        now: Timestamp,
        ticket: BucketTicket,
        result: BucketResult,
    ) {
        let Some(kind) = self.in_flight.remove(&ticket) else { return };
        let next = match kind.clone() {
            BucketOpKind::Metadata => {
                let (next, object) =
                    self.metadata.on_result(now, self.state.next(), self.config.poll_ms, result);
                if let Some(object) = object {
                    self.apply_metadata_object(now, object);
                }
                next
            }
            BucketOpKind::Journal(incarnation, number) => {
                let journal =
                    self.journal.as_mut().filter(|journal| journal.incarnation() == incarnation);
                let Some(journal) = journal else { return };
                let (next, turns) = journal.on_result(now, number, result);
                self.confirmed(turns);
                next
            }
            kind => return self.dispatch_result(now, kind, result),
        };
        if let Some(op) = next {
            self.emit(kind, op);
        }
    }

    /// Handles the result of an operation that needs no immediate follow-up operation.
    fn dispatch_result(&mut self, now: Timestamp, kind: BucketOpKind, result: BucketResult) {
        let own = self.writer();
        match kind {
            BucketOpKind::Probe => self.on_probe_result(now, &result),
            BucketOpKind::DeleteProbe(key) => self.probe_cleanup.on_result(now, key, &result),
            BucketOpKind::Seal => self.on_own_seal_result(now, result),
            BucketOpKind::Predecessor => {
                let nonce = self.nonce();
                let MembershipPhase::SealingPredecessor(_, detector) = &mut self.phase else {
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
                let Some(detector) = self.detectors.get_mut(&incarnation) else { return };
                if let Some(end) =
                    detector.on_result(now, SealWriter { incarnation: own, nonce }, result)
                {
                    tracing::warn!(
                        node_id = self.state.node_of(incarnation),
                        "sealed a broker whose lease expired"
                    );
                    self.metadata.submit(MetadataEntry::End { incarnation, end });
                }
            }
            BucketOpKind::RetriedOpKind(number) => {
                if let Some((retried, outcome)) = self.retries.on_result(now, number, result) {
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
            RetriedOpKind::ProbePastEnd(end) => self.on_probed_past_end(end, &outcome),
            RetriedOpKind::CheckCopy(number, bytes) => self.on_copy_checked(number, bytes, outcome),
            RetriedOpKind::WriteCopy => self.on_copy_written(),
            RetriedOpKind::WriteSnapshot => self.on_snapshot_written(),
            RetriedOpKind::ListSnapshots => self.delete_old_snapshots(outcome),
            RetriedOpKind::DeleteSnapshot => {}
            RetriedOpKind::Read(block) => self.reads.on_result(&block, outcome),
            RetriedOpKind::Gc(key) => self.on_gc_result(key, outcome),
            RetriedOpKind::Takeover(number, part) => {
                if let Some(takeover) = self.takeovers.get_mut(&number) {
                    takeover.on_result(now, part, outcome);
                }
            }
            RetriedOpKind::Checkpoint => self.on_checkpoint_put_done(now),
            RetriedOpKind::Rewrite(leadership, part) => {
                self.on_rewrite_result(leadership, part, outcome);
            }
            RetriedOpKind::Repack(job, part) => self.on_repack_result(job, part, outcome),
            RetriedOpKind::DeleteGarbage(key) => self.garbage_deleted(now, key, &outcome),
            RetriedOpKind::ListOrphans(leadership) => {
                self.on_log_prefix_listed(leadership, outcome);
            }
        }
    }
}
