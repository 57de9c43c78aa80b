//! The metadata of a bucket, for whoever looks on and is no member.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;

use bytes::Bytes;

use crate::cluster::chain::object::{self, Kind};
use crate::cluster::keys::Found;
use crate::cluster::logs::takeover::Takeover;
use crate::cluster::metadata::entry::{self, Entry};
use crate::cluster::metadata::state::{State, Stretch};
use crate::cluster::{BucketOp, BucketOutcome, Leader, Life, keys};
use crate::time::Timestamp;
use crate::types::{PartitionId, TopicName};

/// Follows the metadata.
#[derive(Clone, Debug, Default)]
pub struct Observer {
    state: State,
    /// Lives that have ended since somebody asked for their seals.
    ended: BTreeSet<Life>,
}

impl Observer {
    /// The name of the next object.
    #[must_use]
    pub fn next_key(&self) -> String {
        keys::metadata(self.state.next())
    }

    /// Takes the next object; `false` when it cannot be read.
    pub fn take(&mut self, object: &Bytes) -> bool {
        let Ok((stamp, content)) = object::unpack(object) else { return false };
        let entries = entry::decode(&content).ok().filter(|_| stamp.kind == Kind::Metadata);
        for entry in entries.iter().flatten() {
            if let &Entry::End { life, .. } = entry
                && self.state.lives(life)
            {
                self.ended.insert(life);
            }
        }
        entries.is_some_and(|entries| self.state.apply(stamp.writer, entries).is_ok())
    }

    /// A life that has ended since the last call, and the name of the first seal in its journal.
    pub fn next_ended(
        &mut self,
        look: impl Fn(BucketOp) -> BucketOutcome,
    ) -> Option<(Life, Option<String>)> {
        let life = self.ended.pop_first()?;
        let Found { checkpoint, end } = found(life, &look);
        let seal =
            (checkpoint.unwrap_or(0)..end).map(|number| keys::journal(life, number)).find(|key| {
                look(BucketOp::Get { key: key.clone() })
                    .into_bytes()
                    .is_some_and(|it| object::is_seal(&it))
            });
        Some((life, seal))
    }

    /// The objects of logs that would be needed if all members died now, in a bucket that stands still.
    pub fn pieces(&self, look: impl Fn(BucketOp) -> BucketOutcome) -> BTreeSet<String> {
        let mut wanted = BTreeMap::new();
        for (node, joined) in self.state.members() {
            let life = joined.life;
            let end = found(life, &look).end;
            for (id, placed) in
                self.state.partitions().iter().filter(|(_, it)| it.leader == Some(*node))
            {
                let own = [Stretch { life, epoch: placed.epoch, end }];
                wanted.insert((*id, placed.epoch), [&placed.before[..], &own].concat());
            }
        }
        let (mut takeover, now) = (Takeover::new(wanted), Timestamp::default());
        while let Some((part, op)) = takeover.op(now)
            && takeover.answered(now, part, look(op)).is_ok()
        {}
        let mut names = BTreeSet::new();
        for ((id, _), mut image) in takeover.take() {
            image.drop_dead_pieces(id);
            names.extend(image.names(id));
        }
        names
    }

    /// Every partition, with its topic's name and who leads it.
    pub fn leaders(&self) -> impl Iterator<Item = (&TopicName, PartitionId, Option<Leader>)> {
        self.state.partitions().iter().filter_map(|(id, placed)| {
            let leader = placed.leader.map(|node| Leader { node, epoch: placed.epoch });
            Some((self.state.topic(id.topic_id)?, *id, leader))
        })
    }
}

fn found(life: Life, look: impl Fn(BucketOp) -> BucketOutcome) -> Found {
    match look(BucketOp::List { folder: keys::life(life) }) {
        BucketOutcome::Keys(names) => Found::read(life, &names),
        _ => Found::default(),
    }
}
