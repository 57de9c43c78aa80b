//! Creates the objects of a bucket that is a directory, and keeps an NFS client from hiding them.
//!
//! An object is written to a temporary file and then linked to its name. `object_store` does that
//! too, but leaves the file behind if the process is killed. It also reuses the names, so a paused
//! writer whose file was removed could publish the incomplete file of another.

use std::fs::{self, File};
use std::io::{self, BufWriter, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use verdict_core::cluster::BucketOutcome;
use verdict_transport::entropy::entropy;

use crate::storage::private_files;

/// The start of a temporary file's name. `object_store` lists no name that ends in `#` and digits.
const TEMPORARY_PREFIX: &str = "upload#";
/// An idle broker writes this many objects in a few minutes.
const WRITES_PER_CLEANUP: u64 = 100;
const LOCK_DELAY_MAX: Duration = Duration::from_secs(60);

pub(super) struct DirectoryWriter {
    root: PathBuf,
    writes: AtomicU64,
    /// Held until a new directory is durable, so that no other write finishes in it earlier.
    creating: Mutex<()>,
}

impl DirectoryWriter {
    pub(super) fn new(root: &Path) -> Arc<Self> {
        Arc::new(Self { root: root.into(), writes: AtomicU64::new(0), creating: Mutex::default() })
    }

    /// Creates an object durably, unless it exists.
    pub(super) async fn create(
        self: Arc<Self>,
        key: String,
        data: Vec<Bytes>,
    ) -> io::Result<BucketOutcome> {
        tokio::task::spawn_blocking(move || self.write(&key, &data)).await?
    }

    /// Makes the next lookups in a directory see what other machines have created there.
    pub(super) async fn revalidate(self: Arc<Self>, dir: PathBuf) -> io::Result<()> {
        match tokio::task::spawn_blocking(move || self.open_directory(&dir).map(drop)).await? {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }

    /// Opens a directory of the bucket. An NFS client remembers for up to a minute that a name is absent,
    /// unless the directory of that name is opened (nfs(5), close-to-open consistency). That also applies
    /// to the name of this directory.
    fn open_directory(&self, dir: &Path) -> io::Result<File> {
        let path = self.root.join(dir);
        match (File::open(&path), dir.parent()) {
            (Err(error), Some(parent)) if error.kind() == ErrorKind::NotFound => {
                self.open_directory(parent)?;
                File::open(&path)
            }
            (result, _) => result,
        }
    }

    fn write(&self, key: &str, data: &[Bytes]) -> io::Result<BucketOutcome> {
        if self.writes.fetch_add(1, Ordering::Relaxed).is_multiple_of(WRITES_PER_CLEANUP)
            && let Err(error) = self.remove_abandoned()
        {
            tracing::warn!(%error, "failed to remove the temporary files of the bucket");
        }
        let temporary = self.root.join(format!("{TEMPORARY_PREFIX}{}", entropy()?));
        let file = private_files::options().write(true).create_new(true).open(&temporary)?;
        let _ = file.try_lock();
        let result = write_synced(&file, data).and_then(|()| self.link(&temporary, Path::new(key)));
        // The next cleanup removes the file otherwise.
        let _ = fs::remove_file(temporary);
        result
    }

    fn link(&self, temporary: &Path, key: &Path) -> io::Result<BucketOutcome> {
        let parent = key.parent().expect("a key is not empty");
        self.ensure_directory(parent)?;
        let outcome = match fs::hard_link(temporary, self.root.join(key)) {
            Ok(()) => BucketOutcome::Done,
            Err(error) if error.kind() == ErrorKind::AlreadyExists => BucketOutcome::Exists,
            Err(error) => return Err(error),
        };
        self.open_directory(parent)?.sync_all()?;
        Ok(outcome)
    }

    fn ensure_directory(&self, dir: &Path) -> io::Result<()> {
        let _creating = self.creating.lock().unwrap_or_else(PoisonError::into_inner);
        if self.root.join(dir).is_dir() {
            return Ok(());
        }
        private_files::create_dir_all(&self.root.join(dir))?;
        dir.ancestors().skip(1).try_for_each(|parent| self.open_directory(parent)?.sync_all())
    }

    /// Removes the temporary files whose writers have ended.
    fn remove_abandoned(&self) -> io::Result<()> {
        for entry in fs::read_dir(&self.root)? {
            let entry = entry?;
            if entry.file_name().to_string_lossy().starts_with(TEMPORARY_PREFIX)
                && let Ok(file) = File::options().write(true).open(entry.path())
                && !may_be_locked_soon(&file)
                && !matches!(file.try_lock(), Err(fs::TryLockError::WouldBlock))
                && let Err(error) = fs::remove_file(entry.path())
                && error.kind() != ErrorKind::NotFound
            {
                return Err(error);
            }
        }
        Ok(())
    }
}

/// Returns whether a temporary file may be so new that its writer has not locked it yet. If that takes
/// longer, the write fails and is repeated.
fn may_be_locked_soon(file: &File) -> bool {
    let Ok(metadata) = file.metadata() else { return false };
    let age = metadata.modified().ok().and_then(|at| at.elapsed().ok()).unwrap_or_default();
    metadata.len() == 0 && age < LOCK_DELAY_MAX
}

fn write_synced(file: &File, data: &[Bytes]) -> io::Result<()> {
    let mut writer = BufWriter::with_capacity(64 << 10, file);
    data.iter().try_for_each(|part| writer.write_all(part))?;
    writer.flush()?;
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_write_removes_only_the_files_of_ended_writers() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("upload#1"), "abandoned").unwrap();
        let in_use = File::create(dir.path().join("upload#2")).unwrap();
        in_use.lock().unwrap();
        let writer = DirectoryWriter::new(dir.path());
        assert_eq!(writer.write("a/b", &["data".into()]).unwrap(), BucketOutcome::Done);
        let mut names: Vec<_> =
            fs::read_dir(dir.path()).unwrap().map(|it| it.unwrap().file_name()).collect();
        names.sort();
        assert_eq!(names, ["a", "upload#2"]);
    }

    /// Opening a directory is what makes an NFS client forget the absent names in it.
    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn lookups_open_the_nearest_directory_that_exists() {
        use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
        use verdict_core::cluster::BucketOp;

        let dir = tempfile::tempdir().unwrap();
        let bucket = crate::cluster::BucketClient::open(dir.path().to_str().unwrap()).unwrap();
        let time = Duration::from_secs(60);
        let create = BucketOp::Create { key: "lives/1".into(), data: Vec::new() };
        bucket.perform(create, time).await.unwrap();
        let lives = &dir.path().join("lives");
        for op in [
            BucketOp::Get { key: "lives/2".into() },
            BucketOp::Read { key: "lives/2/journal/0".into(), position: 0, length: 1 },
            BucketOp::List { folder: "lives/2".into() },
            BucketOp::Delete { key: "lives/2".into() },
        ] {
            let events = inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC).unwrap();
            inotify::add_watch(&events, lives, WatchFlags::OPEN).unwrap();
            bucket.perform(op.clone(), time).await.unwrap();
            assert!(rustix::io::read(&events, &mut [0; 1024]).is_ok(), "{op:?}");
        }
    }

    #[test]
    fn cleanup_keeps_a_new_file_that_is_not_locked_yet() {
        let dir = tempfile::tempdir().unwrap();
        let [new, old] = ["upload#1", "upload#2"].map(|name| dir.path().join(name));
        let file = File::create(&new).unwrap();
        // The test may take any time.
        let later = file.metadata().unwrap().modified().unwrap() + Duration::from_secs(86_400);
        file.set_modified(later).unwrap();
        File::create(&old).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        DirectoryWriter::new(dir.path()).remove_abandoned().unwrap();
        assert_eq!([new.exists(), old.exists()], [true, false]);
    }
}
