//! Corrupts the data of a response from the bucket, while the stored object stays intact.

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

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

/// The fault model lets two of five reads agree.
const CORRUPT_READS_MAX: usize = 3;

/// The checksums of the corrupt responses for each object. They differ, because a broker takes two equal
/// reads for the stored bytes.
#[derive(Clone, Debug, Default)]
pub(super) struct CorruptResponses {
    by_key: ChunkMap<String, Vec<u32>>,
    /// The objects whose next response is corrupt too.
    continued: ChunkSet<String>,
}

impl CorruptResponses {
    /// Corrupts the data of a response if the fault fires, and then often that of the next one.
    pub(super) fn apply(&mut self, scheduler: &mut Scheduler<'_>, key: &str, data: &mut Bytes) {
        let is_continued = self.continued.remove(key);
        if !scheduler.fires(Fault::BucketResponseCorrupt) && !is_continued {
            return;
        }
        let earlier = self.by_key.entry(key.to_owned()).or_default();
        let bytes = corrupted(data, scheduler.choices.below(Label::CorruptBits, 1 << 24));
        let checksum = crc32c::crc32c(&bytes);
        if earlier.len() == CORRUPT_READS_MAX || earlier.contains(&checksum) {
            return;
        }
        earlier.push(checksum);
        *data = bytes;
        if scheduler.choices.below(Label::CorruptBits, 2) == 1 {
            self.continued.insert(key.to_owned());
        }
        if scheduler.trace.wants_lines() {
            let text = format!("a response for {key} is corrupt");
            scheduler.trace.line(scheduler.now_us, "world", &text);
        }
    }
}
