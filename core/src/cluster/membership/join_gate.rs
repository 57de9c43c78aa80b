//! Holds back the entries with which a process joins, until it knows that it may join.
//!
//! The metadata chain orders these entries with every fact that forbids them. An entry is written only
//! directly after the objects that the process has read, so the gate is evaluated again after each one.
//!
//! * The bucket must not be retired. `verdict retire` creates a marker and then appends an empty object,
//!   after which the process reads the marker. The driver has read it before the first join.
//! * The process must [use the journal bucket of the live brokers](super::journal_check).
//! * Every member must [read the format that the process writes](super::format_upgrade).

use alloc::vec::Vec;

use super::join_and_leave::MembershipPhase;
use super::op_kind::RetriedOpKind;
use super::outbox::Outbox;
use super::{Membership, MembershipOutput};
use crate::cluster::metadata::entry::MetadataEntry;
use crate::cluster::{BucketOp, BucketOutcome, Incarnation, keys};
use crate::time::Timestamp;

/// What the process knows about the marker of a retired bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum RetirementMarker {
    #[default]
    Absent,
    Unknown,
    /// The read with this id is in flight.
    Reading(u64),
}

#[derive(Clone, Debug, Default)]
pub(super) struct JoinGate {
    /// The `End` entries of the members that the process has sealed, the upgrade of the format and the
    /// `Join` entry, until they are written.
    entries: Vec<MetadataEntry>,
    /// Whether the writer of the metadata has them.
    is_open: bool,
    marker: RetirementMarker,
}

impl JoinGate {
    pub(super) const fn is_holding(&self) -> bool {
        !self.entries.is_empty()
    }

    /// Returns whether it holds the `End` entry of an incarnation.
    pub(super) fn ends(&self, incarnation: Incarnation) -> bool {
        let mut entries = self.entries.iter();
        entries.any(|it| matches!(it, MetadataEntry::End { incarnation: ended, .. } if *ended == incarnation))
    }

    pub(super) const fn read_marker_again(&mut self) {
        self.marker = RetirementMarker::Unknown;
    }

    pub(super) fn on_metadata_object(&mut self, entries: &[MetadataEntry], is_own: bool) {
        if entries.is_empty() {
            self.read_marker_again();
        }
        if is_own {
            self.entries.retain(|entry| !entries.contains(entry));
        }
    }

    /// Withdraws the entries. An `End` entry that the writer already has is still true, so it stays.
    pub(super) fn clear(&mut self, out: &mut Outbox) {
        out.metadata
            .retain(|it| matches!(it, MetadataEntry::End { .. }) || !self.entries.contains(it));
        self.entries.clear();
    }
}

impl Membership {
    /// Writes an entry as soon as the process may join.
    pub(super) fn submit_through_gate(&mut self, entry: MetadataEntry) {
        if self.gate.is_open {
            self.out.metadata.submit(entry.clone());
        }
        // A `Join` entry has no effect while the predecessor is a member.
        let is_end = |it: &MetadataEntry| matches!(it, MetadataEntry::End { .. });
        let entries = &mut self.gate.entries;
        let at = if is_end(&entry) { entries.partition_point(is_end) } else { entries.len() };
        entries.insert(at, entry);
    }

    /// Submits or withdraws the entries. Call this after every metadata object, before the next PUT.
    pub(super) fn update_gate(&mut self, now: Timestamp) {
        self.advance_journal_check(now);
        self.monitor_older_members(now);
        let may_join = self.gate.is_holding()
            && self.journal_check.has_passed(&self.view)
            && self.older_members().next().is_none();
        let gate = &mut self.gate;
        if may_join && gate.marker == RetirementMarker::Unknown {
            let id = self.out.next_number();
            gate.marker = RetirementMarker::Reading(id);
            let read = BucketOp::look_for(keys::RETIRED_KEY.into());
            self.out.retries.push(RetriedOpKind::ReadRetirementMarker(id), read);
        }
        let is_open = may_join && gate.marker == RetirementMarker::Absent;
        if is_open && !gate.is_open {
            gate.entries.iter().for_each(|entry| self.out.metadata.submit(entry.clone()));
        } else if !is_open && gate.is_open {
            self.out.metadata.retain(|entry| !gate.entries.contains(entry));
        }
        gate.is_open = is_open;
    }

    pub(super) fn on_retirement_marker_read(&mut self, id: u64, outcome: &BucketOutcome) {
        if self.gate.marker != RetirementMarker::Reading(id) {
            return;
        }
        if *outcome == BucketOutcome::Absent {
            self.gate.marker = RetirementMarker::Absent;
        } else {
            self.refuse_to_join(
                "the bucket was retired, because its data has moved; configure the new location, \
                 or run `verdict retire --undo`",
            );
        }
    }

    /// Ends the process, unless it is already stopping.
    pub(super) fn refuse_to_join(&mut self, reason: &str) {
        if !self.view.phase.is_leaving() {
            self.view.phase = MembershipPhase::BucketUnusable;
            self.out.outputs.push_back(MembershipOutput::Error(reason.into()));
        }
    }
}
