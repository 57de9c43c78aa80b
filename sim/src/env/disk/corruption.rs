//! Corrupts a batch. If that was its only copy, it later puts the original bytes back, as an operator
//! with a backup would.

use verdict_core::batch::BatchHeader;
use verdict_core::io::FilePath;

use super::{SimDisk, unknown_dir};
use crate::faults::choices::{ChoiceSource, Choices, Label};

/// Added to the version of a record to make it one that no release can read.
const UNKNOWN_VERSION: u8 = 99;
/// The position of the first byte of a batch that its CRC covers.
const CRC_START: usize = 21;

/// A change that can be undone.
#[derive(Clone, Debug)]
pub(super) enum Corruption {
    /// A flipped bit. `corrupt` is the affected batch, which begins at `start`.
    Bit {
        inode: u32,
        position: usize,
        mask: u8,
        start: usize,
        corrupt: Vec<u8>,
        /// The segment, if the broker must restore the batch from the journal.
        restorable: Option<FilePath>,
    },
    /// The records of the offsets log have an unknown version.
    OffsetRecords,
}

impl SimDisk {
    /// Flips a bit in records outside of `topic`, or makes the offsets log unreadable. The node must be down.
    pub(crate) fn rot_except(
        &mut self,
        topic: Option<&str>,
        choices: &mut ChoiceSource,
    ) -> Option<FilePath> {
        self.write_back();
        if choices.below(Label::Damage, 3) == 2 {
            self.change_offset_versions(|version| version.saturating_add(UNKNOWN_VERSION));
            self.corruption = Some(Corruption::OffsetRecords);
            return Some(FilePath::from("__consumer_offsets"));
        }
        let is_segment =
            |path: &&FilePath| path.as_str().ends_with(".log") && !unknown_dir::contains(path);
        let paths: Vec<&FilePath> = self.durable.files.keys().filter(is_segment).collect();
        let path = (*paths.get(choices.below(Label::Damage, paths.len() as u32) as usize)?).clone();
        if topic.is_some_and(|topic| path.as_str().starts_with(topic)) {
            return None;
        }
        let mut corrupt = self.bytes(path.as_str()).to_vec();
        let mut position = choices.below(Label::Damage, corrupt.len() as u32) as usize;
        let mask = 1 << choices.below(Label::Damage, 8);
        let batch = batch_around(&corrupt, position)?;
        // No checksum covers the base offset and the leader epoch. Shadow damage flips those too.
        if matches!(position - batch.start, 0..8 | 12..16) {
            position += CRC_START;
        }
        corrupt.truncate(batch.end);
        let dir = path.as_str().split('/').next().unwrap_or_default();
        let restorable = self.has_journal_copy(dir, &corrupt[batch.start..]).then(|| path.clone());
        *corrupt.get_mut(position)? ^= mask;
        let inode = self.durable.files.get(&path)?.0;
        self.inodes.get_mut(&inode)?.change(|bytes| bytes[position] ^= mask);
        let corrupt = corrupt.split_off(batch.start);
        self.corruption = Some(Corruption::Bit {
            inode,
            position,
            mask,
            start: batch.start,
            corrupt,
            restorable,
        });
        Some(path)
    }

    /// Returns whether [`Self::rot_except`] has changed the only copy of something, and it has not been put back.
    pub(crate) const fn is_corrupt(&self) -> bool {
        !matches!(self.corruption, None | Some(Corruption::Bit { restorable: Some(_), .. }))
    }

    /// Notes that a second fault has made the journal's copy useless. Returns the corrupt segment, unless
    /// the broker has restored the batch already. The node must be down.
    pub(crate) fn lose_journal_copy(&mut self) -> Option<FilePath> {
        let Some(Corruption::Bit { restorable: Some(path), start, corrupt, .. }) = &self.corruption
        else {
            return None;
        };
        if !self.bytes(path.as_str()).get(*start..)?.starts_with(corrupt) {
            return None;
        }
        let Some(Corruption::Bit { restorable, .. }) = &mut self.corruption else { return None };
        restorable.take()
    }

    /// Undoes [`Self::rot_except`], unless the node has replaced those bytes. The node must be down.
    pub(crate) fn undo_corruption(&mut self) {
        match self.corruption.take() {
            Some(Corruption::Bit { inode, position, mask, start, corrupt, .. }) => {
                self.write_back();
                let Some(contents) = self.inodes.get_mut(&inode) else { return };
                contents.change(|bytes| {
                    // Another fault may have edited an earlier batch.
                    if bytes.get(start..).is_some_and(|rest| rest.starts_with(&corrupt)) {
                        bytes[position] ^= mask;
                    }
                });
            }
            Some(Corruption::OffsetRecords) => {
                self.change_offset_versions(|version| version % UNKNOWN_VERSION);
            }
            None => {}
        }
    }

    fn change_offset_versions(&mut self, change: impl Fn(u8) -> u8) {
        self.edit("__consumer_offsets-", |record| {
            let Some(version) = record.value.get_mut(1) else { return false };
            core::mem::replace(version, change(*version)) != *version
        });
    }
}

/// Returns the bytes of the batch that contains a position of a segment.
fn batch_around(segment: &[u8], position: usize) -> Option<core::ops::Range<usize>> {
    let mut start = 0;
    loop {
        let end = start + BatchHeader::decode(segment.get(start..)?)?.size().max(1);
        if position < end {
            return Some(start..end);
        }
        start = end;
    }
}
