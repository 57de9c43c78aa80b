//! Applies metadata objects and notifies the broker of the resulting changes.

use alloc::string::ToString;
use alloc::vec::Vec;

use bytes::Bytes;

use super::ahead::Reading;
use super::{Errand, Membership, Said, WATCHED_MAX};
use crate::cluster::chain::object::{self, Kind};
use crate::cluster::chain::watch::Watch;
use crate::cluster::metadata::conflicts;
use crate::cluster::metadata::entry::{self, Entry};
use crate::cluster::metadata::state::News;
use crate::cluster::metadata::writer::Object;
use crate::cluster::{ClusterInput, Leader, Life, Member, NodeId, ProposalId, Told};
use crate::mark;
use crate::time::Timestamp;
use crate::types::PartitionId;

/// The approximate number of objects that can be appended to the metadata chain in one lease.
const TURNS_PER_LEASE: u64 = 60;

impl Membership {
    /// Applies the next object of the metadata chain.
    pub(super) fn take_object(&mut self, now: Timestamp, object: Object) {
        match object {
            Object::Own(writer, entries) => {
                self.take_entries(now, writer, &entry::encode(&entries), true);
            }
            Object::Others(bytes) => match object::unpack(&bytes) {
                Ok((stamp, content)) if stamp.kind == Kind::Metadata => {
                    self.take_entries(now, stamp.writer, &content, false);
                }
                Ok(_) => self.refuse_bucket("unexpected object kind"),
                Err(fault) => self.refuse_bucket(&fault.to_string()),
            },
        }
    }

    pub(super) fn take_entries(
        &mut self,
        now: Timestamp,
        writer: Life,
        content: &Bytes,
        is_own: bool,
    ) {
        let entries = match entry::decode(content) {
            _ if matches!(self.phase, super::Phase::Refused) => return,
            Ok(entries) => entries,
            Err(fault) => return self.refuse_bucket(&fault.to_string()),
        };
        // A bundle is written by the broker that wrote its last object, or by one that finds it
        // missing at startup.
        if let Some(op) = self.volume.add(self.state.next(), writer, content)
            && (is_own || self.ahead.reading == Reading::Objects)
        {
            self.errands.push(Errand::Volume, op);
        }
        if is_own && entries.iter().any(|entry| matches!(entry, Entry::Join { .. })) {
            self.asked = Some(Life(self.state.next()));
        }
        let outdated = if is_own { Vec::new() } else { self.take_outdated(&entries) };
        let members: Vec<_> = self.lives().collect();
        let is_urgent = is_own && entries.iter().any(Entry::is_urgent);
        let news = match self.state.apply(writer, entries) {
            Ok(news) => news,
            Err(other) => return self.refuse_bucket(&other.to_string()),
        };
        if is_urgent {
            self.spread(now);
        }
        if self.journal.is_some() && !self.state.lives(self.writer()) {
            self.fall();
        }
        self.tell(now, news, is_own);
        for takeover in self.takeovers.values_mut() {
            takeover.retain(|of| self.state.is_current(of));
        }
        // Queue the rejections after the changes, so that rejected requests see the updated
        // metadata.
        let refused = outdated.into_iter().map(|id| Said::News(Told::Refused(id)));
        self.said.extend(refused);
        if !self.lives().eq(members) {
            self.members_changed(now);
        }
    }

    fn refuse_bucket(&mut self, why: &str) {
        self.phase = super::Phase::Refused;
        let number = self.state.next();
        let reason =
            alloc::format!("failed to apply metadata object {number} from the bucket: {why}");
        self.said.push_back(Said::Fault(reason));
    }

    /// Returns the live incarnations and whether each is isolated.
    fn lives(&self) -> impl Iterator<Item = (Life, bool)> {
        self.state.members().values().map(|joined| (joined.life, joined.is_aside))
    }

    /// Withdraws and returns this broker's proposals that conflict with entries that another broker
    /// wrote first.
    fn take_outdated(&mut self, theirs: &[Entry]) -> Vec<ProposalId> {
        let mut outdated = Vec::new();
        let mut touched = alloc::collections::BTreeSet::new();
        for entry in theirs {
            if let Entry::Records { records, .. } = entry {
                touched.extend(conflicts::touched(&self.state, records));
            }
        }
        if touched.is_empty() {
            return outdated;
        }
        let state = &self.state;
        self.metadata.keep(|entry| {
            let Entry::Records { proposal, records } = entry else { return true };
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
        let touched = conflicts::touched(&self.state, &records);
        let is_outdated = self.said.iter().any(|said| match said {
            Said::News(Told::Metadata { records, .. }) => {
                !conflicts::touched(&self.state, records).is_disjoint(&touched)
            }
            _ => false,
        });
        if is_outdated {
            mark!(ProposalOutdated);
            self.said.push_back(Said::News(Told::Refused(id)));
        } else {
            self.metadata.wish(Entry::Records { proposal: id.0, records });
        }
    }

    fn tell(&mut self, now: Timestamp, news: Vec<News>, is_own: bool) {
        let (mut leaders, mut changes) = (Vec::new(), Vec::new());
        for one in news {
            match one {
                News::Records { offset, records, proposal } => {
                    let proposal = is_own.then_some(ProposalId(proposal));
                    changes.push(Said::News(Told::Metadata { offset, records, proposal }));
                }
                News::Led(id, leader) => leaders.push((id, leader)),
                News::Assigned(id, nodes) => {
                    self.look_for_home(now, id);
                    self.tell_node(Told::Assigned(id, nodes));
                }
                News::ProducerIds { first, count } if is_own => {
                    self.tell_node(Told::Input(ClusterInput::ProducerIds { first, count }));
                }
                News::ProducerIds { .. } => {}
            }
        }
        // Send the leaders first, so that a request waiting for a topic also sees its leaders. No
        // leaders are sent before the first join, because that event allows the broker to serve.
        if !self.contacts.is_empty() {
            self.tell_leaders(leaders.clone());
        }
        self.said.extend(changes);
        if self.journal.is_some() {
            self.place(now, leaders);
        }
    }

    /// Sends the leaders of all partitions to the broker.
    pub(super) fn tell_all(&mut self, now: Timestamp) {
        let led = self.state.partitions().iter().filter_map(|(id, placed)| {
            placed.leader.map(|node| (*id, Leader { node, epoch: placed.epoch }))
        });
        let leaders: Vec<_> = led.collect();
        self.tell_leaders(leaders.clone());
        self.place(now, leaders);
    }

    fn tell_leaders(&mut self, leaders: Vec<(PartitionId, Leader)>) {
        if !self.state.members().is_empty() {
            self.contacts = self.state.members().values().map(|it| it.member.clone()).collect();
        }
        let members = self.contacts.iter().map(Member::from).collect();
        self.tell_node(Told::Leaders { members, leaders });
    }

    /// Handles a membership change. Each broker monitors its successors in a ring ordered by node
    /// id.
    pub(super) fn members_changed(&mut self, now: Timestamp) {
        self.meet(now);
        if self.journal.is_none() {
            return;
        }
        let (own, lease_ms, members) =
            (self.config.member.id, self.config.lease_ms, self.state.members());
        let ring = members.range(own..).skip(1).chain(members.range(..own));
        let mut known = core::mem::take(&mut self.watches);
        for (at, (_, joined)) in ring.take(WATCHED_MAX).enumerate() {
            let mut watch =
                known.remove(&joined.life).unwrap_or_else(|| Watch::new(joined.life, lease_ms));
            // Later successors are polled less often. They matter only if their first monitor fails
            // too.
            watch.look_ms = lease_ms / if at == 0 { 12 } else { 3 };
            self.watches.insert(joined.life, watch);
        }
        let aside: Vec<NodeId> =
            members.iter().filter(|(_, it)| it.is_aside).map(|(node, _)| *node).collect();
        tracing::info!(brokers = ?members.keys(), isolated = ?aside, "cluster membership changed");
        if aside.contains(&own) {
            mark!(MemberSteppedAside);
            self.handover.balance_by(now);
        }
        // Wait a lease, because a broker that has just joined may not stay. Brokers stagger their
        // handovers, because a partition is unavailable while its `Move` entry loses races for the
        // chain.
        let turn = members.range(..own).count() as u64;
        self.handover.balance_by(now.after_ms(lease_ms + turn * lease_ms / TURNS_PER_LEASE));
        self.tell_node(Told::Aside(aside));
    }
}
