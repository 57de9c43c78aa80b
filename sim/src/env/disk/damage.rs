//! Damages the files of a node that is down: deletes or truncates them, flips bits, or inserts
//! records from other versions.

use verdict_core::io::FilePath;

use super::{SimDisk, edit_records};
use crate::faults::choices::{ChoiceSource, Choices, Label};
use crate::history::PartitionNumber;
use crate::requests::TOPIC;

/// The checkpoint file and its copy.
const CHECKPOINTS: [&str; 2] = ["verdict-checkpoint", "verdict-checkpoint.copy"];

impl SimDisk {
    /// Deletes, truncates or flips a bit in one derived file (a snapshot or an index, which can be
    /// rebuilt from the log), or deletes all snapshots. The node must be down.
    pub(crate) fn damage_derived(
        &mut self,
        deleted: bool,
        choices: &mut ChoiceSource,
    ) -> Option<FilePath> {
        self.write_back();
        self.has_damaged_derived_file = true;
        if choices.below(Label::Damage, 2) == 1 {
            self.lose_snapshots(deleted);
            return Some(FilePath::from("every snapshot"));
        }
        let derived = |path: &FilePath| {
            let kinds = [".index", ".timeindex", ".txnindex", "leader-epoch-checkpoint"];
            kinds.iter().any(|end| path.as_str().ends_with(end))
                || is_derived_snapshot(path, deleted)
        };
        let paths: Vec<FilePath> =
            self.durable.files.keys().filter(|path| derived(path)).cloned().collect();
        let at = choices.below(Label::Damage, paths.len() as u32) as usize;
        let path = paths.get(at)?.clone();
        if choices.below(Label::Damage, 4) == 3 {
            self.durable.files.remove(&path);
            self.cached = self.durable.clone();
            self.drop_unlinked_inodes();
        } else {
            let inode = self.durable.files.get(&path)?;
            self.inodes.get_mut(&inode.0)?.damage(choices);
        }
        Some(path)
    }

    /// Deletes all snapshots that can be rebuilt from the logs. The node must be down.
    pub(crate) fn lose_snapshots(&mut self, deleted: bool) {
        self.write_back();
        self.has_damaged_derived_file = true;
        self.durable.files.retain(|path, _| !is_derived_snapshot(path, deleted));
        self.cached = self.durable.clone();
        self.drop_unlinked_inodes();
    }

    /// Rewrites a superseded transaction log record to a future record type, and a superseded
    /// consumer group record to an obsolete one (the group's topics, as Kafka wrote them before
    /// 4.1). The node must be down.
    pub(crate) fn put_records_of_other_versions(&mut self) {
        self.change_key_type("__transaction_state-", 0, 99);
        self.change_key_type("__consumer_offsets-", 3, 4);
    }

    /// Changes the key type of the first superseded record of type `from` to `to`.
    fn change_key_type(&mut self, dir_prefix: &str, from: i16, to: i16) {
        let mut done = false;
        self.edit(dir_prefix, |record| {
            let is_match = record.key.starts_with(&from.to_be_bytes());
            let now = record.superseded && !done && is_match;
            if now {
                record.key[..2].copy_from_slice(&to.to_be_bytes());
                done = true;
            }
            now
        });
    }

    /// Deletes the checkpoint file, its copy or both (always both if a log has a gap). The node
    /// must be down. Returns whether the last remaining one was deleted: they may also be deleted
    /// one at a time, without a start in between that would recreate them.
    pub(crate) fn lose_checkpoints(&mut self, choices: &mut ChoiceSource) -> bool {
        self.write_back();
        let names = CHECKPOINTS.map(FilePath::from);
        let picked = choices.below(Label::Damage, 4);
        let gone = match if self.has_hole { 2 } else { picked } {
            0 => &names[..1],
            1 => &names[1..],
            _ => &names[..],
        };
        let lost = self.lose(gone);
        lost && names.iter().all(|path| !self.durable.files.contains_key(path))
    }

    /// Returns whether a checkpoint file would survive a power loss.
    pub(crate) fn has_checkpoint(&self) -> bool {
        CHECKPOINTS.iter().any(|name| self.durable.files.contains_key(&FilePath::from(*name)))
    }

    /// Deletes both checkpoint files. The node must be down.
    pub(crate) fn lose_both_checkpoints(&mut self) {
        self.write_back();
        self.lose(&CHECKPOINTS.map(FilePath::from));
    }

    /// Deletes the nth oldest segment of a partition. The node must be down.
    /// Returns whether the segment existed.
    pub(crate) fn lose_segment(&mut self, part: PartitionNumber, nth: usize) -> bool {
        self.write_back();
        self.segments_of(part).get(nth..=nth).map(|segment| self.lose(segment)).is_some()
    }

    /// Deletes the first segment that a compaction has written but not renamed. The node must be
    /// down. Returns whether there was one.
    pub(crate) fn lose_compacted_segment(&mut self, part: PartitionNumber) -> bool {
        self.write_back();
        let dir = format!("{TOPIC}-{part}");
        let is_result =
            |path: &&FilePath| path.is_in(&dir) && path.as_str().ends_with(".log.cleaned");
        let found = self.durable.files.keys().find(is_result).cloned();
        self.lose(found.as_slice())
    }

    /// Flips a bit in the oldest segment of a partition. The node must be down.
    /// Returns whether the segment existed.
    pub(crate) fn rot_segment(
        &mut self,
        part: PartitionNumber,
        choices: &mut ChoiceSource,
    ) -> bool {
        self.write_back();
        let inode = self.segments_of(part).first().and_then(|path| self.durable.files.get(path));
        let contents = inode.and_then(|inode| self.inodes.get_mut(&inode.0));
        contents.map(|contents| contents.flip_bit(choices)).is_some()
    }

    /// Returns whether the simulator has changed records in a segment.
    pub(crate) fn is_edited(&self, path: &str) -> bool {
        self.edited.iter().any(|edited| edited.as_str() == path)
    }

    /// Returns the segments of a partition of the workload topic, oldest first.
    fn segments_of(&self, part: PartitionNumber) -> Vec<FilePath> {
        let dir = format!("{TOPIC}-{part}");
        let is_segment = |path: &&FilePath| path.is_in(&dir) && path.as_str().ends_with(".log");
        self.durable.files.keys().filter(is_segment).cloned().collect()
    }

    /// Deletes durable files and returns whether any of them existed.
    fn lose(&mut self, paths: &[FilePath]) -> bool {
        let mut lost = false;
        for path in paths {
            lost |= self.durable.files.remove(path).is_some();
        }
        self.cached = self.durable.clone();
        self.drop_unlinked_inodes();
        lost
    }

    /// Edits the records of the logs whose directory names start with the given prefix. `edit`
    /// returns whether it changed the record. The node must be down.
    pub(super) fn edit(
        &mut self,
        dir_prefix: &str,
        mut edit: impl FnMut(edit_records::RecordMut<'_>) -> bool,
    ) {
        self.write_back();
        for (path, inode) in &self.durable.files {
            // Recovery may still install the result of a compaction.
            let segment = path.as_str().trim_end_matches(".cleaned");
            if segment.starts_with(dir_prefix)
                && segment.ends_with(".log")
                && let Some(contents) = self.inodes.get_mut(&inode.0)
            {
                contents.change(|bytes| {
                    edit_records::edit_records(bytes, |record| {
                        let is_changed = edit(record);
                        if is_changed && !self.edited.contains(path) {
                            self.edited.push(path.clone());
                        }
                        is_changed
                    });
                });
            }
        }
    }
}

/// Returns whether a file is a snapshot that can be rebuilt from its log. If records were deleted
/// (`deleted`), only the snapshot has the state of the producers that wrote them.
fn is_derived_snapshot(path: &FilePath, deleted: bool) -> bool {
    let path = path.as_str();
    path.ends_with(".snapshot") && (!deleted || path.starts_with("__"))
}
