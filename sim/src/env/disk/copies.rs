//! Finds the intact copies of a batch on a disk, without the broker's readers.

use verdict_core::store::export::JOURNAL_FILES;
use verdict_core::store::import::CHECKPOINT_FILES;

use super::SimDisk;

const FRAME_HEADER_BYTES: usize = 36;
/// The position of a batch's magic byte. The journal has other values before it than a segment.
const MAGIC_POSITION: usize = 16;
/// The distance from the partition index of a journal entry to the magic byte of its batch.
const PARTITION_TO_MAGIC_BYTES: usize = 4 + 8 + 4 + MAGIC_POSITION;

fn field<const N: usize>(bytes: &[u8], position: usize) -> Option<[u8; N]> {
    bytes.get(position..)?.first_chunk().copied()
}

/// A position in the journal.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Turn {
    generation: u64,
    number: u64,
}

impl Turn {
    fn at(bytes: &[u8], position: usize) -> Option<Self> {
        let generation = u64::from_be_bytes(field(bytes, position)?);
        Some(Self { generation, number: u64::from_be_bytes(field(bytes, position + 8)?) })
    }
}

/// Returns the last turn that an intact checkpoint file covers, with the generation in which it was written.
fn covered_turn(checkpoint: &[u8]) -> Option<Turn> {
    let is_intact = field(checkpoint, 6)? == crc32c::crc32c(&checkpoint[10..]).to_be_bytes();
    Turn::at(checkpoint, 10).filter(|_| is_intact)
}

/// Returns the turn and the entries of the frame at the start of `bytes`, if it is intact.
fn intact_frame(bytes: &[u8]) -> Option<(Turn, &[u8])> {
    if !bytes.starts_with(b"VJF1") && !bytes.starts_with(b"VJS2") {
        return None;
    }
    let frame = bytes.get(..FRAME_HEADER_BYTES + u32::from_be_bytes(field(bytes, 4)?) as usize)?;
    if field(frame, 8)? != crc32c::crc32c(&frame[12..]).to_be_bytes() {
        return None;
    }
    Some((Turn::at(frame, 12)?, &frame[FRAME_HEADER_BYTES..]))
}

impl SimDisk {
    /// Returns whether a segment or the journal has an intact copy of a batch of the log in `dir`.
    pub(crate) fn has_copy(&self, dir: &str, batch: &[u8]) -> bool {
        self.has_segment_copy(dir, batch) || self.has_journal_copy(dir, batch)
    }

    pub(crate) fn has_segment_copy(&self, dir: &str, batch: &[u8]) -> bool {
        let files = self.copy_dir(dir).0;
        let mut segments = files.iter().filter(|(name, _)| name.ends_with(".log"));
        segments.any(|(_, bytes)| bytes.windows(batch.len()).any(|window| window == batch))
    }

    /// Returns whether an intact frame after the checkpoint has the batch. An earlier frame is no copy,
    /// because nothing shows any more whether its write had failed. Neither is a later one of an earlier
    /// generation, which a recovery has discarded.
    pub(super) fn has_journal_copy(&self, dir: &str, batch: &[u8]) -> bool {
        let covered =
            CHECKPOINT_FILES.into_iter().filter_map(|it| covered_turn(self.bytes(it))).max();
        let partition = dir.rsplit('-').next().and_then(|index| index.parse::<i32>().ok());
        let (Some(covered), Some(partition)) = (covered, partition) else { return false };
        // The zeros at the end of a segment have no header.
        let Some(rest) = batch.get(MAGIC_POSITION..) else { return false };
        let head = [&partition.to_be_bytes(), &batch[..8]].concat();
        let is_entry = |entry: &[u8]| entry.starts_with(&head) && entry.ends_with(rest);
        JOURNAL_FILES.into_iter().any(|name| {
            let file = self.bytes(name);
            let frames = (0..file.len()).filter_map(|position| intact_frame(&file[position..]));
            frames
                .filter(|(it, _)| it.number > covered.number && it.generation >= covered.generation)
                .any(|(_, entries)| {
                    entries.windows(PARTITION_TO_MAGIC_BYTES + rest.len()).any(is_entry)
                })
        })
    }
}
