//! Keeps partitions apart on a file system that ignores case, as that of macOS does by default.
//!
//! If `Orders-0` exists, the partition `orders-0` gets the directory `orders-0+1`. No topic name
//! contains `+`. The suffix is recognized on every file system, so a data directory can be moved.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use verdict_core::io::{FileOp, FileOutcome, FilePath, FileResult};
use verdict_core::store::export::JOURNAL_FILES;

/// The tools and direct I/O open this directory and the journal files without a translation.
const METADATA_DIR: &str = "__cluster_metadata-0";

/// Translates the names at the top level of a data directory into their names on disk.
#[derive(Debug)]
#[non_exhaustive]
pub struct DirNames {
    root: PathBuf,
    /// `None` if no name needs a translation.
    table: Option<Mutex<NameTable>>,
}

#[derive(Debug, Default)]
struct NameTable {
    ignores_case: bool,
    on_disk: BTreeMap<String, String>,
    /// The values of `on_disk` in lower case.
    taken: BTreeSet<String>,
}

impl DirNames {
    /// Reads the names in a directory, which must contain at least one file.
    ///
    /// # Errors
    /// Fails if the directory cannot be listed.
    pub fn read(root: &Path) -> io::Result<Self> {
        let mut names = BTreeSet::new();
        for entry in std::fs::read_dir(root)? {
            names.extend(entry?.file_name().into_string());
        }
        let mut spellings = names.iter().map(|name| name.to_ascii_uppercase());
        let unlisted = spellings.find(|name| !names.contains(name));
        let ignores_case = unlisted.is_some_and(|name| root.join(name).symlink_metadata().is_ok());
        Ok(Self::new(root, &names, ignores_case))
    }

    fn new(root: &Path, names: &BTreeSet<String>, ignores_case: bool) -> Self {
        let root = root.to_owned();
        if !ignores_case && names.iter().all(|name| without_suffix(name) == name) {
            return Self { root, table: None };
        }
        let mut table = NameTable { ignores_case, ..NameTable::default() };
        for name in names.iter().map(String::as_str).chain(JOURNAL_FILES).chain([METADATA_DIR]) {
            table.taken.insert(name.to_ascii_lowercase());
            table.on_disk.entry(without_suffix(name).to_owned()).or_insert_with(|| name.to_owned());
        }
        Self { root, table: Some(Mutex::new(table)) }
    }

    /// Returns the full path of a file or directory in the data directory.
    #[must_use]
    pub fn full_path(&self, path: &str) -> PathBuf {
        self.root.join(self.translate(&path.into()).as_str())
    }

    pub(super) fn translate(&self, path: &FilePath) -> FilePath {
        let Some(mut table) = self.table() else { return path.clone() };
        let path = path.as_str();
        let (name, rest) = path.split_at(path.find('/').unwrap_or(path.len()));
        (table.name_on_disk(name) + rest).as_str().into()
    }

    /// Passes an operation to `perform` with the names on disk, and translates the result back.
    ///
    /// # Errors
    /// Returns the error of `perform`.
    pub fn perform(
        &self,
        mut op: FileOp,
        perform: impl FnOnce(&FileOp) -> FileResult,
    ) -> FileResult {
        if self.table.is_none() {
            return perform(&op);
        }
        for path in paths_mut(&mut op) {
            *path = self.translate(path);
        }
        let mut outcome = perform(&op)?;
        match (&op, &mut outcome) {
            (FileOp::List { folder }, FileOutcome::Names(names)) if folder.as_str().is_empty() => {
                names.iter_mut().for_each(|name| name.truncate(without_suffix(name).len()));
                names.sort_unstable();
                names.dedup();
            }
            (FileOp::RemoveFolder { folder }, _) => {
                let mut table = self.table().expect("the table was checked above");
                table.on_disk.remove(without_suffix(folder.as_str()));
                table.taken.remove(&folder.as_str().to_ascii_lowercase());
            }
            _ => {}
        }
        Ok(outcome)
    }

    fn table(&self) -> Option<MutexGuard<'_, NameTable>> {
        Some(self.table.as_ref()?.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl NameTable {
    /// The first use reserves the name, even if it creates nothing. Otherwise the removal of a
    /// missing directory could race with the creation of one in another spelling.
    fn name_on_disk(&mut self, name: &str) -> String {
        if let Some(known) = self.on_disk.get(name) {
            return known.clone();
        }
        let mut candidate = name.to_owned();
        if self.ignores_case {
            let mut suffix = 0;
            while !self.taken.insert(candidate.to_ascii_lowercase()) {
                suffix += 1;
                candidate = format!("{name}+{suffix}");
            }
            self.on_disk.insert(name.to_owned(), candidate.clone());
        }
        candidate
    }
}

fn without_suffix(name: &str) -> &str {
    match name.rsplit_once('+') {
        Some((base, suffix)) if base.contains('-') && suffix.parse::<u32>().is_ok() => base,
        _ => name,
    }
}

fn paths_mut(op: &mut FileOp) -> Vec<&mut FilePath> {
    match op {
        FileOp::List { folder: path }
        | FileOp::SyncFolder { folder: path }
        | FileOp::CreateFolder { folder: path }
        | FileOp::RemoveFolder { folder: path }
        | FileOp::Length { path }
        | FileOp::Read { path, .. }
        | FileOp::Write { path, .. }
        | FileOp::Sync { path }
        | FileOp::Truncate { path, .. }
        | FileOp::Allocate { path, .. }
        | FileOp::Remove { path } => vec![path],
        FileOp::Rename { source, target } => vec![source, target],
        FileOp::SyncAll { files, folders } => files.iter_mut().chain(folders).collect(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::{Config, RngSeed};

    use super::*;

    const NAMES: [&str; 4] = ["orders-0", "Orders-0", "ORDERS-0", "Journal-0"];

    /// Performs an operation on a directory that ignores but preserves case.
    fn perform(disk: &mut BTreeSet<String>, op: &FileOp) -> FileResult {
        let is_same = |name: &String| name.eq_ignore_ascii_case(op.path());
        match op {
            FileOp::CreateFolder { .. } if disk.iter().any(is_same) => {}
            FileOp::CreateFolder { .. } => disk.extend([op.path().to_owned()]),
            FileOp::RemoveFolder { .. } => disk.retain(|name| !is_same(name)),
            _ => return Ok(FileOutcome::Names(disk.iter().cloned().collect())),
        }
        Ok(FileOutcome::Done)
    }

    proptest! {
        #![proptest_config(Config { rng_seed: RngSeed::Fixed(1), ..Config::default() })]

        #[test]
        fn names_that_differ_in_case_never_share_a_directory(
            steps in prop::collection::vec((0..NAMES.len(), any::<bool>(), any::<bool>()), 1..20),
        ) {
            let mut disk = BTreeSet::from([JOURNAL_FILES[0].to_owned()]);
            let mut expected = disk.clone();
            let mut names = DirNames::new(Path::new(""), &disk, true);
            for (name, creates, restarts) in steps {
                let folder = FilePath::from(NAMES[name]);
                let op = if creates {
                    expected.insert(NAMES[name].to_owned());
                    FileOp::CreateFolder { folder }
                } else {
                    expected.remove(NAMES[name]);
                    FileOp::RemoveFolder { folder }
                };
                names.perform(op, |op| perform(&mut disk, op)).unwrap();
                if restarts {
                    names = DirNames::new(Path::new(""), &disk, true);
                }
                let list = FileOp::List { folder: "".into() };
                let listed = names.perform(list, |op| perform(&mut disk, op));
                prop_assert_eq!(listed, Ok(FileOutcome::Names(expected.iter().cloned().collect())));
            }
        }
    }

    #[test]
    fn suffix_is_recognized_on_any_file_system() {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir(root.path().join("orders-0+1")).unwrap();
        let names = DirNames::read(root.path()).unwrap();
        assert_eq!(names.full_path("orders-0/0.log"), root.path().join("orders-0+1/0.log"));
        assert_eq!(names.full_path("orders-1"), root.path().join("orders-1"));
    }
}
