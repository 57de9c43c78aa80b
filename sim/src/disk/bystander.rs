//! A directory in the data directory that looks like a log directory but does not belong to the
//! broker. The broker must not modify or delete it.

use bytes::Bytes;
use verdict_core::io::FilePath;

use super::SimDisk;

const FOLDER: &str = "bystander-0";
/// The topic whose log directory would have the same name.
pub(crate) const TOPIC: &str = "bystander";
/// The suffix that the directory gets when it is renamed to make way for a topic.
const ASIDE: &str = "-stray";
const FILES: [(&str, &[u8]); 2] = [
    ("00000000000000000000.log", b"no batches, and not the broker's"),
    ("partition.metadata", b"version: 0\ntopic_id: 1zkCElxJSNyeOL5vltgjQg\n"),
];

/// Returns whether a file is in the unknown directory.
pub(super) fn is_in_it(path: &FilePath) -> bool {
    path.as_str().starts_with(FOLDER)
}

impl SimDisk {
    /// Creates a disk that contains only the unknown directory, durably.
    pub(crate) fn with_bystander() -> Self {
        let mut disk = Self { has_bystander: true, ..Self::default() };
        disk.cached.folders.insert(FOLDER.into());
        for (name, bytes) in FILES {
            let path = FilePath::from(format!("{FOLDER}/{name}"));
            if disk.create(&path).is_ok() {
                disk.write(&path, 0, &[Bytes::from_static(bytes)], usize::MAX);
            }
        }
        disk.write_back();
        disk
    }

    /// Returns a description of any forbidden change to the unknown directory.
    pub(crate) fn harm_to_bystander(&self) -> Option<String> {
        if !self.has_bystander {
            return None;
        }
        let is_aside = |folder: &&FilePath| {
            folder.as_str().starts_with(FOLDER) && folder.as_str().ends_with(ASIDE)
        };
        let folders = &self.cached.folders;
        let aside = folders.iter().find(is_aside).map(FilePath::as_str);
        let Some(folder) = aside.or_else(|| folders.contains(FOLDER).then_some(FOLDER)) else {
            return Some(format!(
                "the directory {FOLDER}, which does not belong to the broker, was deleted"
            ));
        };
        let is_there = |&(name, bytes): &(&str, &[u8])| {
            let path = FilePath::from(format!("{folder}/{name}"));
            self.as_read(&path, 0, u64::MAX) == Some(bytes)
        };
        let harmed = FILES.iter().find(|file| !is_there(file));
        harmed.map(|(name, _)| {
            format!("{folder}/{name}, which does not belong to the broker, was modified or deleted")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::names::NameChange;

    fn after(change: NameChange) -> Option<String> {
        let mut disk = SimDisk::with_bystander();
        assert_eq!(disk.harm_to_bystander(), None);
        disk.change(change);
        disk.harm_to_bystander()
    }

    #[test]
    fn unknown_dir_may_be_renamed_but_not_deleted() {
        let target = FilePath::from("bystander-0.00ff-stray");
        let source = FilePath::from(FOLDER);
        assert_eq!(after(NameChange::Rename { source, target }), None);
        assert!(after(NameChange::RemoveFolder { folder: FOLDER.into() }).is_some());
        let path = FilePath::from("bystander-0/partition.metadata");
        assert!(after(NameChange::Remove { path }).is_some());
    }

    #[test]
    fn modified_file_is_detected() {
        let mut disk = SimDisk::with_bystander();
        let path = FilePath::from("bystander-0/partition.metadata");
        disk.write(&path, 9, &[Bytes::from_static(b"x")], usize::MAX);
        let harm = disk.harm_to_bystander();
        assert_eq!(
            harm.as_deref(),
            Some(
                "bystander-0/partition.metadata, which does not belong to the broker, was modified \
             or deleted"
            )
        );
    }
}
