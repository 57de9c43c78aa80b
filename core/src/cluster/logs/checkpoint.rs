//! A checkpoint of a life: what its journal says below some number, so that the journal stays short
//! and whoever takes over reads little.
//!
//! Batches of a log that has enough of them go to pieces; those of others stay in the checkpoint. What
//! it says is fixed when it begins. It is created last, when all that it names is there and all that it
//! covers is committed.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use super::described::Described;
use super::image::{Apart, Front, Image, Led, Logs};
use super::piece::Filling;
use super::rules::Rules;
use crate::cluster::chain::object::{self, Kind, Stamp};
use crate::cluster::{BucketOp, Life, Stored, keys};
use crate::partition::Partition;
use crate::types::PartitionId;

/// Objects on their way at once.
const FLYING_MAX: usize = 32;

/// A log whose front is another once the checkpoint is there.
#[derive(Clone, Debug)]
struct Cut {
    of: Led,
    /// How many batches of its tail went there.
    batches: usize,
    /// With the new pieces alone: the others may be merged meanwhile.
    front: Front,
}

/// A checkpoint that is being written.
#[derive(Clone, Debug)]
pub(crate) struct Checkpoint {
    /// The first number of the journal that it does not cover.
    pub(crate) covers: u64,
    cuts: Vec<Cut>,
    unwritten: Vec<BucketOp>,
    flying: usize,
    itself: Option<BucketOp>,
    /// Objects that it does not name, and no later one will.
    unneeded: Vec<(Led, String)>,
}

impl Checkpoint {
    /// Describes all logs. Those that are not `led` any more stay as they are.
    pub(crate) fn begin(
        (life, covers): (Life, u64),
        logs: &mut Logs,
        led: &BTreeSet<Led>,
        open: &BTreeMap<PartitionId, Partition>,
        rules: &Rules,
    ) -> Self {
        let (cuts, unwritten, unneeded) = (Vec::new(), Vec::new(), Vec::new());
        let mut checkpoint = Self { covers, cuts, unwritten, flying: 0, itself: None, unneeded };
        let (mut described, mut room) = (Described::default(), rules.carried_bytes_max());
        // Where there is no room for all tails the smallest stay.
        let mut all: Vec<_> = logs.iter_mut().map(|(of, it)| (it.tail_bytes(), *of, it)).collect();
        all.sort_by_key(|(bytes, ..)| *bytes);
        for (bytes, of, image) in all {
            if !led.contains(&of) {
                described.put(of, image.log_start, &image.front, &image.tail);
                continue;
            }
            image.drop_dead_pieces(of.0);
            image.carried_bytes += bytes;
            let (log, front) = (open.get(&of.0), &image.front);
            if bytes > room
                || image.carried_bytes >= rules.piece_bytes_min()
                || rules.is_tail_due(image, log)
                || (front.apart.is_none() && front.known.bytes() > rules.known_bytes_max())
            {
                let mut front = checkpoint.cut(of, image, log, rules);
                described.put(of, image.log_start, &front, &[]);
                front.pieces.drain(..image.front.pieces.len());
                checkpoint.cuts.push(Cut { of, batches: image.tail.len(), front });
            } else {
                room -= bytes;
                described.put(of, image.log_start, front, &image.tail);
            }
            checkpoint.unneeded.extend(image.unneeded.drain(..).map(|key| (of, key)));
        }
        let stamp = Stamp { kind: Kind::Checkpoint, writer: life, nonce: 0 };
        let data = object::pack(stamp, described.finish());
        checkpoint.itself = Some(BucketOp::Create { key: keys::checkpoint(life, covers), data });
        checkpoint
    }

    /// The front of a log with all of its tail.
    fn cut(&mut self, of: Led, image: &mut Image, log: Option<&Partition>, rules: &Rules) -> Front {
        image.drop_apart();
        image.carried_bytes = 0;
        let number = image.next_number();
        let Image { log_start, front, tail, .. } = &*image;
        let mut pieces = front.pieces.clone();
        let mut filling = Filling::new(of, number, front.end);
        for (at, batch) in tail.iter().enumerate() {
            filling.add(batch);
            if (at + 1 == tail.len() || filling.bytes() >= rules.piece_bytes_max(log))
                && let Some((piece, op)) = filling.cut().filter(|(it, _)| it.end > *log_start)
            {
                pieces.push(piece);
                self.unwritten.push(op);
            }
        }
        let times = (rules.now_ms, rules.producer_id_expiration_ms);
        let known = front.known.after(of.0, (*log_start, front.end), tail, times);
        let apart = (known.bytes() > rules.known_bytes_max()).then(|| {
            let key = keys::known(of.0, of.1, number);
            let stamp = Stamp { kind: Kind::Known, writer: Life(0), nonce: 0 };
            let data = object::pack(stamp, alloc::vec![known.encode()]);
            let length =
                u32::try_from(data.iter().map(Bytes::len).sum::<usize>()).unwrap_or(u32::MAX);
            self.unwritten.push(BucketOp::Create { key: key.clone(), data });
            Apart { key, position: 0, length }
        });
        Front { pieces, end: image.end(), known, apart, ..*front }
    }

    /// The next object to create, when the journal is committed below this number.
    pub(crate) fn op(&mut self, committed: u64) -> Option<BucketOp> {
        let op = if self.flying == 0 && self.unwritten.is_empty() {
            self.itself.take_if(|_| committed >= self.covers)
        } else {
            self.unwritten.pop_if(|_| self.flying < FLYING_MAX)
        };
        self.flying += usize::from(op.is_some());
        op
    }

    /// An object is there; whether that was the checkpoint itself.
    pub(crate) const fn created(&mut self) -> bool {
        self.flying -= 1;
        self.itself.is_none()
    }

    /// It is there: what has left the journal by it, and the objects that it does without.
    pub(crate) fn finish(self, logs: &mut Logs) -> (Vec<Stored>, Vec<(Led, String)>) {
        let mut stored = Vec::new();
        for Cut { of, batches, mut front } in self.cuts {
            let Some(image) = logs.get_mut(&of) else { continue };
            let segments = front.pieces.iter().map(|piece| piece.elsewhere(of.0)).collect();
            stored.push(Stored { of, segments, end: front.end, aborted: None });
            front.pieces.splice(..0, core::mem::take(&mut image.front.pieces));
            image.front = front;
            image.tail = image.tail.split_off(batches);
        }
        (stored, self.unneeded)
    }
}
