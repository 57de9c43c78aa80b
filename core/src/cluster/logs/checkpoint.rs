//! Checkpoints of an incarnation's journal. A checkpoint captures the state below some object
//! number, which keeps the journal short and takeovers cheap.
//!
//! A log with a large enough tail is flushed to remote segments; smaller tails are stored inline in
//! the checkpoint. The content is fixed when the checkpoint begins. The checkpoint object is
//! written last, once every object that it references exists and everything that it covers is
//! committed.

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

/// The maximum number of PUTs in flight.
const FLYING_MAX: usize = 32;

/// A log whose flushed prefix grows when the checkpoint completes.
#[derive(Clone, Debug)]
struct Cut {
    of: Led,
    /// The number of tail batches that were flushed.
    batches: usize,
    /// The new prefix. It lists only the new segments, because the older ones may be merged in the
    /// meantime.
    front: Front,
}

/// A checkpoint that is being written.
#[derive(Clone, Debug)]
pub(crate) struct Checkpoint {
    /// The first journal object number that the checkpoint does not cover.
    pub(crate) covers: u64,
    cuts: Vec<Cut>,
    unwritten: Vec<BucketOp>,
    flying: usize,
    itself: Option<BucketOp>,
    /// Objects that neither this checkpoint nor any later one references.
    unneeded: Vec<(Led, String)>,
}

impl Checkpoint {
    /// Begins a checkpoint of all logs. Logs that are no longer in `led` are recorded unchanged.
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
        // If not all tails fit inline, keep the smallest ones.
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

    /// Flushes the whole tail of a log to new segments and returns the resulting prefix.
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

    /// Returns the next PUT, given that the journal is committed below `committed`.
    pub(crate) fn op(&mut self, committed: u64) -> Option<BucketOp> {
        let op = if self.flying == 0 && self.unwritten.is_empty() {
            self.itself.take_if(|_| committed >= self.covers)
        } else {
            self.unwritten.pop_if(|_| self.flying < FLYING_MAX)
        };
        self.flying += usize::from(op.is_some());
        op
    }

    /// Records a completed PUT. Returns whether it was the checkpoint object itself.
    pub(crate) const fn created(&mut self) -> bool {
        self.flying -= 1;
        self.itself.is_none()
    }

    /// Applies the completed checkpoint to `logs`. Returns the new remote segments and the objects
    /// that are no longer referenced.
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
