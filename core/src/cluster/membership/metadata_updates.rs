//! Applies metadata objects and notifies the broker of the resulting changes.

use alloc::string::ToString;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::ChunkSet;

use super::join_and_leave::MembershipPhase;
use super::lease::Leases;
use super::{Membership, MembershipOutput};
use crate::cluster::chain::envelope;
use crate::cluster::metadata::brokers_and_leaders::MetadataDelta;
use crate::cluster::metadata::conflicts;
use crate::cluster::metadata::entry::{self, MetadataEntry};
use crate::cluster::metadata::lookup::VerifiedObject;
use crate::cluster::metadata::writer::MetadataObject;
use crate::cluster::peer_identity::JoinId;
use crate::cluster::{
    BrokerEndpoint, ClusterInput, DepartedBroker, Incarnation, MembershipEvent, NodeId,
    PartitionLeader, ProposalId, keys,
};
use crate::mark;
use crate::metadata::changes_leader_rack;
use crate::time::Timestamp;
use crate::types::PartitionId;

/// The approximate number of objects that can be appended to the metadata chain in one lease.
const METADATA_OBJECTS_PER_LEASE: u64 = 60;

impl Membership {
    /// Applies the next object of the metadata chain.
    pub(super) fn apply_metadata_object(&mut self, now: Timestamp, object: MetadataObject) {
        let number = self.view.state.next();
        match object {
            MetadataObject::Own(bytes, writer, entries) => {
                self.integrity.write_copy(
                    keys::metadata_copy(number),
                    bytes.clone(),
                    &mut self.out,
                );
                self.apply_entries(now, writer, &entry::encode(&entries), true);
                self.record_join(number, &bytes);
            }
            MetadataObject::Fetched(VerifiedObject { bytes, writer, content }, damage) => {
                if let Some(damage) = damage {
                    // This restores a missing object. A corrupt one stays in place, because another
                    // broker could take its number while it is being replaced.
                    self.integrity.write_copy(keys::metadata(number), bytes.clone(), &mut self.out);
                    self.out.notify_broker(MembershipEvent::Damage(damage));
                } else if self.joined_as.is_none() {
                    self.integrity.check_copy_later(number, bytes.clone());
                }
                self.apply_entries(now, writer, &content, false);
                self.record_join(number, &bytes);
            }
            MetadataObject::Lost(damage) => {
                self.view.phase = MembershipPhase::BucketUnusable;
                let reason = alloc::format!(
                    "the cluster metadata in the bucket is damaged: {} {}; restore the object, \
                     or restore the cluster from a backup",
                    damage.file,
                    damage.problem
                );
                self.out.notify_broker(MembershipEvent::Damage(damage));
                self.out.outputs.push_back(MembershipOutput::Error(reason));
            }
        }
    }

    /// Records the object that was just applied, if a broker joined in it.
    fn record_join(&mut self, number: u64, object: &Bytes) {
        if self.joined_as.is_some() && self.view.state.is_live(Incarnation(number)) {
            let (header, _) = envelope::unpack(object).expect("an applied object is valid");
            self.joins.record(JoinId { number, nonce: header.nonce });
        }
    }

    pub(super) fn apply_entries(
        &mut self,
        now: Timestamp,
        writer: Incarnation,
        content: &Bytes,
        is_own: bool,
    ) {
        let entries = match entry::decode(content) {
            _ if matches!(self.view.phase, MembershipPhase::BucketUnusable) => return,
            Ok(entries) => entries,
            Err(error) => return self.fail_on_bad_metadata(&error.to_string()),
        };
        if is_own && entries.iter().any(|entry| matches!(entry, MetadataEntry::Join { .. })) {
            self.joined_as = Some(Incarnation(self.view.state.next()));
        }
        self.gate.on_metadata_object(&entries, is_own);
        self.journal_check.on_metadata_object(&entries, self.joined_as, &self.view, &mut self.out);
        self.reachability.on_metadata_object(writer);
        self.note_replacements(&entries);
        self.note_faults(now, writer, &entries);
        self.note_departures(writer, &entries);
        let outdated = if is_own { Vec::new() } else { self.withdraw_conflicting(&entries) };
        let members: Vec<_> = self.view.incarnations().collect();
        let is_urgent = is_own && entries.iter().any(MetadataEntry::is_urgent);
        let pause_ms = super::pause::requested_pause_ms(&entries);
        let former_format = self.view.state.format();
        let deltas = match self.view.state.apply(writer, entries) {
            Ok(deltas) => deltas,
            Err(other) => return self.fail_on_bad_metadata(&other.to_string()),
        };
        if is_own && (1..self.view.state.format()).contains(&former_format) {
            mark!(BucketFormatUpgraded);
            tracing::info!(former_format, format = self.view.state.format(), "upgraded the bucket");
        }
        self.pause_journal(now, pause_ms);
        if is_urgent {
            self.reachability.propagate_metadata(now, &self.view);
        }
        if self.view.journal.is_some() && !self.view.state.is_live(self.view.writer()) {
            self.end_incarnation();
        }
        self.apply_deltas(now, deltas, is_own);
        for takeover in self.takeovers.values_mut() {
            takeover.retain(|leadership| self.view.state.is_current(leadership));
        }
        self.takeover_queue.retain_current(&self.view.state);
        // Queue the rejections after the changes, so that rejected requests see the updated
        // metadata.
        let rejected = outdated
            .into_iter()
            .map(|id| MembershipOutput::Event(MembershipEvent::ProposalRejected(id)));
        self.out.outputs.extend(rejected);
        if !self.view.incarnations().eq(members) {
            self.members_changed(now);
        }
        if is_own {
            self.write_snapshot_if_due();
        }
    }

    /// Notes what the entries say about faults, which is not part of the cluster's state.
    fn note_faults(&mut self, now: Timestamp, writer: Incarnation, entries: &[MetadataEntry]) {
        let state = &self.view.state;
        for entry in entries {
            if let MetadataEntry::Health(report) = entry {
                self.isolation.reports.insert(writer, report.clone());
                self.reachability.check_now(now);
            }
            let MetadataEntry::End { incarnation, .. } = entry else { continue };
            let Some(node) = state.node_of(*incarnation) else { continue };
            self.out.notify_broker(MembershipEvent::Ended(node));
            if self.reachability.has_pinged(*incarnation) {
                self.startup.on_running_broker_ended();
            }
            // A broker that leaves records its own end, without being a member any more.
            if self.view.journal.is_some() && state.is_live(writer) {
                let registration = state.members()[&node].registration.clone();
                let mut departed = DepartedBroker { registration, at: now };
                if self.reachability.is_unconfirmed(*incarnation) {
                    departed.make_unreachable();
                }
                self.departed.retain(|broker| broker.registration.id != node);
                self.departed.push(departed);
            }
        }
    }

    fn fail_on_bad_metadata(&mut self, why: &str) {
        self.view.phase = MembershipPhase::BucketUnusable;
        let key = keys::metadata(self.view.state.next());
        let reason = alloc::format!("failed to apply metadata object {key} from the bucket: {why}");
        self.out.outputs.push_back(MembershipOutput::Error(reason));
    }

    /// Withdraws and returns this broker's proposals that conflict with entries that another broker
    /// wrote first.
    fn withdraw_conflicting(&mut self, theirs: &[MetadataEntry]) -> Vec<ProposalId> {
        let mut outdated = Vec::new();
        let mut touched = ChunkSet::new();
        for entry in theirs {
            if let MetadataEntry::Records { records, .. } = entry {
                touched.extend(conflicts::touched(&self.view.state, records));
            }
        }
        if touched.is_empty() {
            return outdated;
        }
        let state = &self.view.state;
        self.out.metadata.retain(|entry| {
            let MetadataEntry::Records { proposal, records } = entry else { return true };
            let keeps = conflicts::touched(state, records).is_disjoint(&touched);
            if !keeps {
                mark!(ProposalOutdated);
                outdated.push(ProposalId(*proposal));
            }
            keeps
        });
        outdated
    }

    /// Submits a metadata change from the broker. It is rejected if it conflicts with a change that
    /// the broker has not yet received.
    pub(crate) fn propose(&mut self, id: ProposalId, records: Vec<Bytes>) {
        self.wake();
        let touched = conflicts::touched(&self.view.state, &records);
        let is_outdated = self.out.outputs.iter().any(|output| match output {
            MembershipOutput::Event(MembershipEvent::Metadata { records, .. }) => {
                !conflicts::touched(&self.view.state, records).is_disjoint(&touched)
            }
            _ => false,
        });
        if is_outdated {
            mark!(ProposalOutdated);
            self.out
                .outputs
                .push_back(MembershipOutput::Event(MembershipEvent::ProposalRejected(id)));
        } else {
            self.out.metadata.submit(MetadataEntry::Records { proposal: id.0, records });
        }
    }

    pub(super) fn apply_deltas(
        &mut self,
        now: Timestamp,
        deltas: Vec<MetadataDelta>,
        is_own: bool,
    ) {
        let mut leaders = Vec::new();
        let mut changes = Vec::new();
        for delta in deltas {
            match delta {
                MetadataDelta::Records { offset, records, proposal } => {
                    if self.view.journal.is_some()
                        && records.iter().any(|it| changes_leader_rack(it))
                    {
                        self.view.handover.balance_by(now);
                    }
                    let proposal = is_own.then_some(ProposalId(proposal));
                    changes.push(MembershipOutput::Event(MembershipEvent::Metadata {
                        offset,
                        records,
                        proposal,
                    }));
                }
                MetadataDelta::LeaderChanged(id, leader) => leaders.push((id, leader)),
                MetadataDelta::Assigned(id, nodes) => {
                    self.view.check_preferred_leader(now, id);
                    self.out.notify_broker(MembershipEvent::Assigned(id, nodes));
                }
                MetadataDelta::ProducerIds { first, count } if is_own => {
                    let skipped = count.saturating_sub(super::PRODUCER_IDS).max(0);
                    self.out.notify_broker(MembershipEvent::Input(ClusterInput::ProducerIds {
                        first: first.saturating_add(skipped),
                        count: count - skipped,
                    }));
                }
                MetadataDelta::ProducerIds { .. } => {}
            }
        }
        // Send the leaders first, so that a request waiting for a topic also sees its leaders. No
        // leaders are sent before the first join, because that event allows the broker to serve.
        if !self.brokers.is_empty() {
            self.notify_leaders(leaders.clone());
        }
        self.out.outputs.extend(changes);
        if self.view.journal.is_some() {
            self.start_takeovers(now, leaders);
        }
    }

    /// Sends the leaders of all partitions to the broker.
    pub(super) fn notify_all_leaders(&mut self, now: Timestamp) {
        let led = self.view.state.partitions().iter().filter_map(|(id, placement)| {
            placement.leader.map(|node| (*id, PartitionLeader { node, epoch: placement.epoch }))
        });
        let leaders: Vec<_> = led.collect();
        self.notify_leaders(leaders.clone());
        self.start_takeovers(now, leaders);
    }

    fn notify_leaders(&mut self, leaders: Vec<(PartitionId, PartitionLeader)>) {
        if !self.view.state.members().is_empty() {
            self.brokers =
                self.view.state.members().values().map(|it| it.registration.clone()).collect();
            self.out.notify_broker(MembershipEvent::Racks(self.view.state.racks()));
        }
        self.notify_departed_brokers();
        let members = self.brokers.iter().map(BrokerEndpoint::from).collect();
        self.out.notify_broker(MembershipEvent::Leaders { members, leaders });
    }

    fn notify_departed_brokers(&mut self) {
        let had_any = !self.departed.is_empty();
        self.departed.retain(|broker| {
            broker.is_listed(self.now.at)
                && !self.brokers.iter().any(|live| broker.is_replaced_by(live))
        });
        let departed = self.departed.iter().map(|broker| &broker.registration);
        self.advertised = self.brokers.iter().chain(departed).cloned().collect();
        if had_any {
            self.out.notify_broker(MembershipEvent::Departed(self.departed.clone()));
        }
    }

    /// Handles a membership change.
    pub(super) fn members_changed(&mut self, now: Timestamp) {
        self.view.leases = Leases::new(self.view.config.lease_ms, &self.view.state);
        self.reachability.update_peers(now, &self.view, &mut self.out);
        self.isolation.update_brokers(&self.view);
        if self.view.journal.is_none() {
            return;
        }
        self.view.update_detectors(&mut self.out);
        self.startup.on_members_changed(now, &self.view);
        let own = self.view.config.member.id;
        let lease_ms = self.view.config.lease_ms;
        let members = self.view.state.members();
        let isolated: Vec<NodeId> =
            members.iter().filter(|(_, it)| it.is_isolated).map(|(node, _)| *node).collect();
        tracing::info!(brokers = ?Vec::from_iter(members.keys()), isolated = ?isolated, "cluster membership changed");
        if isolated.contains(&own) {
            mark!(MemberSteppedAside);
            self.view.handover.balance_by(now);
        }
        // Wait a lease, because a broker that has just joined may not stay. Brokers stagger their
        // handovers, because a partition is unavailable while its `Move` entry loses races for the
        // chain.
        let rank = members.range(..own).count() as u64;
        self.view
            .handover
            .balance_by(now.after_ms(lease_ms + rank * lease_ms / METADATA_OBJECTS_PER_LEASE));
        self.out.notify_broker(MembershipEvent::Isolated(isolated));
    }
}
