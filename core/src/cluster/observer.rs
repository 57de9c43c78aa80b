//! Read-only access to the metadata in a bucket, without joining the cluster.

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

/// A reader that follows the metadata chain.
#[derive(Clone, Debug, Default)]
pub struct Observer {
    state: State,
    /// Ended incarnations that `next_ended` has not yet returned.
    ended: BTreeSet<Life>,
}

impl Observer {
    /// Returns the key of the next metadata object.
    #[must_use]
    pub fn next_key(&self) -> String {
        keys::metadata(self.state.next())
    }

    /// Applies the next metadata object. Returns `false` if it cannot be decoded or applied.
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

    /// Returns an ended incarnation that has not been returned before, with the key of the first
    /// seal in its journal.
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

    /// Returns the keys of the log objects that recovery would need if all brokers crashed now. The
    /// bucket must not change during the call.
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

    /// Returns every partition with its topic name and leader.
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
