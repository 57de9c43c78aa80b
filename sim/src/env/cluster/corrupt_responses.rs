//! Corrupts the data of a response from the bucket, while the stored object stays intact.

use bytes::Bytes;
use verdict_collections::ChunkSet;

use crate::env::scheduler::Scheduler;
use crate::faults::Fault;
use crate::faults::choices::{Choices, Label};

/// The bytes at the start of a batch that its CRC does not cover.
const UNCHECKED_BYTES: usize = 21;

/// The position of a batch's version, which follows its base offset and leader epoch.
const MAGIC_POSITION: usize = 16;

/// Returns `data` with at least two flipped bits. A batch that has one outside its CRC also has one inside.
pub(crate) fn corrupted(data: &Bytes, draw: u32) -> Bytes {
    let mut bytes = data.to_vec();
    let first = draw as usize / 8 % bytes.len().saturating_sub(UNCHECKED_BYTES).max(1);
    for position in (first..bytes.len()).step_by(UNCHECKED_BYTES) {
        bytes[position] ^= 1 << (draw % 8);
        // The previous bit may precede the batch, in data that a follower skips.
        let may_be_in_header = data[position + 1..].iter().take(MAGIC_POSITION).any(|it| *it == 2);
        if position > first && !may_be_in_header {
            break;
        }
    }
    bytes.into()
}

/// The objects for which a response has been corrupt. That happens once for each, because a broker
/// takes a second bad read for damage.
#[derive(Clone, Debug, Default)]
pub(super) struct CorruptResponses {
    keys: ChunkSet<String>,
}

impl CorruptResponses {
    /// Corrupts the data of a response if the fault fires.
    pub(super) fn apply(&mut self, scheduler: &mut Scheduler<'_>, key: &str, data: &mut Bytes) {
        if !scheduler.fires(Fault::BucketResponseCorrupt) || !self.keys.insert(key.to_owned()) {
            return;
        }
        *data = corrupted(data, scheduler.choices.below(Label::CorruptBits, 1 << 24));
        if scheduler.trace.wants_lines() {
            let text = format!("a response for {key} is corrupt");
            scheduler.trace.line(scheduler.now_us, "world", &text);
        }
    }
}
