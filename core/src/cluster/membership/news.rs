//! News of the metadata: what they mean for this member, and what its node is told.

use alloc::collections::BTreeMap;
use alloc::string::ToString;
use alloc::vec::Vec;

use bytes::Bytes;

use super::ahead::Reading;
use super::{Errand, Membership, Said, WATCHED_MAX};
use crate::cluster::chain::object::{self, Kind};
use crate::cluster::chain::watch::Watch;
use crate::cluster::logs::image::{Image, Led};
use crate::cluster::logs::takeover::Takeover;
use crate::cluster::metadata::entry::{self, Entry};
use crate::cluster::metadata::state::News;
use crate::cluster::metadata::writer::Object;
use crate::cluster::{ClusterInput, Earlier, Lead, Leader, Life, Member, NodeId, ProposalId, Told};
use crate::mark;
use crate::time::Timestamp;
use crate::types::PartitionId;

impl Membership {
    /// The next object of the metadata is there.
    pub(super) fn take_object(&mut self, now: Timestamp, object: Object) {
        match object {
            Object::Own(writer, entries) => {
                self.take_entries(now, writer, &entry::encode(&entries), true)
            }
            Object::Others(bytes) => match object::unpack(&bytes) {
                Ok((stamp, content)) if stamp.kind == Kind::Metadata => {
                    self.take_entries(now, stamp.writer, &content, false);
                }
                Ok(_) => self.refuse_bucket("it is of another kind"),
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
        // Who ends a volume writes it, or whoever misses it at a start.
        if let Some(op) = self.volume.add(self.state.next(), writer, content)
            && (is_own || self.ahead.reading == Reading::Objects)
        {
            self.errands.push(Errand::Volume, op);
        }
        if is_own && entries.iter().any(|entry| matches!(entry, Entry::Join { .. })) {
            self.asked = Some(Life(self.state.next()));
        }
        let outdated = if is_own { Vec::new() } else { self.take_outdated(&entries) };
        let members: Vec<Life> = self.lives().collect();
        let news = match self.state.apply(writer, entries) {
            Ok(news) => news,
            Err(other) => return self.refuse_bucket(&other.to_string()),
        };
        self.tell(news, is_own);
        for takeover in self.takeovers.values_mut() {
            takeover.retain(|of| self.state.is_current(of));
        }
        // Whoever is refused looks at what there is by then.
        let refused = outdated.into_iter().map(|id| Said::News(Told::Refused(id)));
        self.said.extend(refused);
        if !self.lives().eq(members) {
            self.members_changed(now);
        }
    }

    fn refuse_bucket(&mut self, why: &str) {
        self.phase = super::Phase::Refused;
        let number = self.state.next();
        let reason = alloc::format!("metadata object {number} of the bucket cannot be used: {why}");
        self.said.push_back(Said::Fault(reason));
    }

    fn lives(&self) -> impl Iterator<Item = Life> {
        self.state.members().values().map(|joined| joined.life)
    }

    /// Somebody else has changed the metadata first. What this member planned about the same is not
    /// to be written any more.
    fn take_outdated(&mut self, theirs: &[Entry]) -> Vec<ProposalId> {
        let mut outdated = Vec::new();
        let mut touched = alloc::collections::BTreeSet::new();
        for entry in theirs {
            if let Entry::Records { records, .. } = entry {
                touched.extend(self.state.touched(records));
            }
        }
        if touched.is_empty() {
            return outdated;
        }
        let state = &self.state;
        self.metadata.keep(|entry| {
            let Entry::Records { proposal, records } = entry else { return true };
            let keeps = state.touched(records).is_disjoint(&touched);
            if !keeps {
                mark!(ProposalOutdated);
                outdated.push(ProposalId(*proposal));
            }
            keeps
        });
        outdated
    }

    /// The node asks for a change. It may not have heard yet what others have changed: what it plans
    /// about the same is outdated then.
    pub(crate) fn propose(&mut self, id: ProposalId, records: Vec<Bytes>) {
        let touched = self.state.touched(&records);
        let is_outdated = self.said.iter().any(|said| match said {
            Said::News(Told::Metadata { records, .. }) => {
                !self.state.touched(records).is_disjoint(&touched)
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

    fn tell(&mut self, news: Vec<News>, is_own: bool) {
        let mut leaders = Vec::new();
        for one in news {
            match one {
                News::Records { offset, records, proposal } => {
                    let proposal = is_own.then_some(ProposalId(proposal));
                    let input = Told::Metadata { offset, records, proposal };
                    self.said.push_back(Said::News(input));
                }
                News::Led(id, leader) => leaders.push((id, leader)),
                News::ProducerIds { first, count } if is_own => {
                    self.said.push_back(Said::News(Told::Input(ClusterInput::ProducerIds {
                        first,
                        count,
                    })));
                }
                News::ProducerIds { .. } => {}
            }
        }
        // The first placement says that the metadata are there.
        if self.journal.is_some() {
            self.place(leaders);
        }
    }

    /// Tells the node who leads what: everything.
    pub(super) fn tell_all(&mut self) {
        let led = self.state.partitions().iter().filter_map(|(id, placed)| {
            placed.leader.map(|node| (*id, Leader { node, epoch: placed.epoch }))
        });
        let leaders = led.collect();
        self.place(leaders);
    }

    fn place(&mut self, leaders: Vec<(PartitionId, Leader)>) {
        let members = self.state.members().values().map(|joined| joined.member.clone());
        self.contacts = members.collect();
        let members = self.contacts.iter().map(Member::from).collect();
        self.said.push_back(Said::News(Told::Leaders { members, leaders: leaders.clone() }));
        let mut wanted = BTreeMap::new();
        for (id, Leader { node, epoch }) in leaders {
            if node != self.config.member.id || !self.state.is_current((id, epoch)) {
                continue;
            }
            let before = self.state.partitions()[&id].before.clone();
            if before.is_empty() {
                self.begin_to_lead((id, epoch), Image::default());
            } else {
                wanted.insert((id, epoch), before);
            }
        }
        if !wanted.is_empty() {
            self.upkeep.is_rootless = true;
            let number = self.next_number();
            self.takeovers.insert(number, Takeover::new(wanted));
        }
    }

    /// Goes on with the logs that are on their way here.
    pub(super) fn take_over(&mut self, now: Timestamp) {
        let mut taken = Vec::new();
        self.takeovers.retain(|number, takeover| {
            while let Some((part, op)) = takeover.op(now) {
                self.errands.push(Errand::Takeover(*number, part), op);
            }
            taken.extend(takeover.take());
            !takeover.is_over()
        });
        for (of, image) in taken {
            // By then what its last leader had on the way has arrived.
            self.upkeep.unlisted.push_back((now.after_ms(2 * self.config.lease_ms), of));
            self.begin_to_lead(of, image);
        }
    }

    /// A log is there: from now on this life says what becomes of it.
    fn begin_to_lead(&mut self, (id, epoch): Led, image: Image) {
        let Image { log_start, front, tail, .. } = &image;
        let earlier = (front.end > 0).then(|| Earlier {
            segments: front.pieces.iter().map(|piece| piece.elsewhere(id)).collect(),
            end: front.end,
            holes_end: front.holes_end,
            known: front.known.clone(),
        });
        let lead = Lead { partition: id, epoch, log_start: *log_start, batches: tail.clone() };
        self.logs.insert((id, epoch), image);
        // What is being handed on already is not served first.
        if self.leads((id, epoch)) {
            self.tell_node(Told::Lead(lead, earlier));
        }
    }

    /// Others are there, or not any more: each member watches those that follow it, in a ring.
    pub(super) fn members_changed(&mut self, now: Timestamp) {
        let Some(life) = self.journal.as_ref().map(super::Journal::life) else { return };
        if !self.state.lives(life) {
            return self.fall();
        }
        let own = self.config.member.id;
        let lives = |range: &mut dyn Iterator<
            Item = (&NodeId, &crate::cluster::metadata::state::Joined),
        >| { range.map(|(_, joined)| joined.life).collect::<Vec<_>>() };
        let members = self.state.members();
        let behind = lives(&mut members.range(own + 1..));
        let in_front = lives(&mut members.range(..own));
        let watched = behind.into_iter().chain(in_front).take(WATCHED_MAX);
        let mut watches = core::mem::take(&mut self.watches);
        let lease_ms = self.config.lease_ms;
        let watch = |life| {
            let known = watches.remove(&life);
            (life, known.unwrap_or_else(|| Watch::new(life, lease_ms)))
        };
        self.watches = watched.map(watch).collect::<BTreeMap<_, _>>();
        self.balance_at = Some(now.after_ms(lease_ms));
    }
}
