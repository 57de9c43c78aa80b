//! A directory in the data directory that looks like a log directory but does not belong to the
//! broker. The broker must not modify or delete it.

use bytes::Bytes;
use verdict_core::io::FilePath;

use super::SimDisk;

const DIR: &str = "bystander-0";
/// The topic whose log directory would have the same name.
pub(crate) const TOPIC: &str = "bystander";
/// The suffix that the directory gets when it is renamed to make way for a topic.
const STRAY_SUFFIX: &str = "-stray";
const FILES: [(&str, &[u8]); 2] = [
    ("00000000000000000000.log", b"no batches, and not the broker's"),
    ("partition.metadata", b"version: 0\ntopic_id: 1zkCElxJSNyeOL5vltgjQg\n"),
];

/// Returns whether a file is in the unknown directory.
pub(super) fn contains(path: &FilePath) -> bool {
    path.as_str().starts_with(DIR)
}

impl SimDisk {
    /// Creates a disk that contains only the unknown directory, durably.
    pub(crate) fn with_unknown_dir() -> Self {
        let mut disk = Self { has_unknown_dir: true, ..Self::default() };
        disk.cached.dirs.insert(DIR.into());
        for (name, bytes) in FILES {
            let path = FilePath::from(format!("{DIR}/{name}"));
            if disk.create(&path).is_ok() {
                disk.write(&path, 0, &[Bytes::from_static(bytes)], usize::MAX);
            }
        }
        disk.write_back();
        disk
    }

    /// Returns a description of any forbidden change to the unknown directory.
    pub(crate) fn unknown_dir_damage(&self) -> Option<String> {
        if !self.has_unknown_dir {
            return None;
        }
        let is_stray =
            |dir: &&FilePath| dir.as_str().starts_with(DIR) && dir.as_str().ends_with(STRAY_SUFFIX);
        let dirs = &self.cached.dirs;
        let stray = dirs.iter().find(is_stray).map(FilePath::as_str);
        let Some(dir) = stray.or_else(|| dirs.contains(DIR).then_some(DIR)) else {
            return Some(format!(
                "the directory {DIR}, which does not belong to the broker, was deleted"
            ));
        };
        let is_intact = |&(name, bytes): &(&str, &[u8])| {
            let path = FilePath::from(format!("{dir}/{name}"));
            self.as_read(&path, 0, u64::MAX) == Some(bytes)
        };
        let damaged = FILES.iter().find(|file| !is_intact(file));
        damaged.map(|(name, _)| {
            format!("{dir}/{name}, which does not belong to the broker, was modified or deleted")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::disk::dir_entries::DirEntryChange;

    fn after(change: DirEntryChange) -> Option<String> {
        let mut disk = SimDisk::with_unknown_dir();
        assert_eq!(disk.unknown_dir_damage(), None);
        disk.change(change);
        disk.unknown_dir_damage()
    }

    #[test]
    fn unknown_dir_may_be_renamed_but_not_deleted() {
        let target = FilePath::from("bystander-0.00ff-stray");
        let source = FilePath::from(DIR);
        assert_eq!(after(DirEntryChange::Rename { source, target }), None);
        assert!(after(DirEntryChange::RemoveDir { folder: DIR.into() }).is_some());
        let path = FilePath::from("bystander-0/partition.metadata");
        assert!(after(DirEntryChange::Remove { path }).is_some());
    }

    #[test]
    fn modified_file_is_detected() {
        let mut disk = SimDisk::with_unknown_dir();
        let path = FilePath::from("bystander-0/partition.metadata");
        disk.write(&path, 9, &[Bytes::from_static(b"x")], usize::MAX);
        let damage = disk.unknown_dir_damage();
        assert_eq!(
            damage.as_deref(),
            Some(
                "bystander-0/partition.metadata, which does not belong to the broker, was modified \
             or deleted"
            )
        );
    }
}
