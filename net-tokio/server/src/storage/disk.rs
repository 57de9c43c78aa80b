//! The data directory on a real disk: locking and file operations.

use std::fs::{self, File, TryLockError};
use std::io::{self, IoSlice, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use rustix::buffer::spare_capacity;
use rustix::io::Errno;
use verdict_core::io::{FileError, FileOp, FileOutcome, FilePath, FileRegion, FileResult, IoQueue};
use verdict_core::store::export::JOURNAL_FILES;

use super::dir_names::DirNames;
use super::direct_journal::DirectJournal;
use super::handle_cache::HandleCache;
use super::prefetch::Prefetcher;
use super::write_back::{WriteBack, WriteOut};
use super::{
    FileSystem, IoHints, LockKind, OpenRegion, VolumeUsage, cache_dir, kafka_dir, private_files,
    try_kafka_lock,
};
use crate::config::resources;
use crate::platform::{HAS_INDEPENDENT_LOCKS, platform};

/// The file that a broker locks while it uses the data directory.
pub(super) const LOCK_FILE: &str = ".lock";

/// The kernel's limit on the number of buffers per system call (`IOV_MAX`).
const IO_VECTORS_MAX: usize = 1_024;

/// An error that prevents the use of a data directory.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// Another process holds the lock.
    #[error("the data directory {} is in use by another broker", .0.display())]
    Locked(PathBuf),
    /// The directory cannot be created, opened or locked, or has unsuitable contents.
    #[error("cannot use the data directory {}: {error}", path.display())]
    Unusable {
        /// The directory.
        path: PathBuf,
        /// The cause.
        error: io::Error,
    },
}

/// A data directory that stays locked until this value is dropped.
#[derive(Debug)]
pub struct DataDir {
    root: PathBuf,
    /// The operating system releases the lock when the file is closed, even if the process is
    /// killed.
    lock: Arc<LockFile>,
    names: DirNames,
    /// Whether the directory is a cache. A cache is not read after a restart, so it is never
    /// synced.
    is_cache: bool,
}

#[derive(Debug)]
struct LockFile(File);

impl Drop for LockFile {
    fn drop(&mut self) {
        // Closing is not enough while a child process that is being started shares the descriptor.
        let _ = self.0.unlock();
    }
}

impl DataDir {
    /// Checks whether a standalone broker may use the directory, without modifying it. Call this
    /// before [`DataDir::open`].
    ///
    /// # Errors
    /// [`DataDirError::Unusable`] if the directory belongs to Apache Kafka, holds an unfinished
    /// import, is the cache of a clustered broker, or was exported to a bucket.
    pub fn examine(root: &Path) -> Result<(), DataDirError> {
        let unusable = |error| DataDirError::Unusable { path: root.to_owned(), error };
        if cache_dir::is_cache_dir(root) {
            return Err(unusable(io::Error::other(
                "it is the cache directory of a clustered broker, whose records are in its \
                     bucket",
            )));
        }
        if root.join(cache_dir::MOVED_MARKER_FILE).exists() {
            return Err(unusable(io::Error::other(format!(
                "its records were moved to a bucket, and newer records exist only there; \
                     run `verdict import --bucket` to download all of them, or delete the file \
                     {} to serve the data as of the move",
                cache_dir::MOVED_MARKER_FILE
            ))));
        }
        kafka_dir::check(root).map_err(unusable)
    }

    /// Opens a directory as a cache and empties it. The directory must be missing, empty or already
    /// a cache.
    ///
    /// # Errors
    /// As for [`DataDir::open`], and [`DataDirError::Unusable`] if the directory has other
    /// contents.
    pub fn open_cache(root: &Path) -> Result<Self, DataDirError> {
        let unusable = |error| DataDirError::Unusable { path: root.to_owned(), error };
        if !cache_dir::may_be_emptied(root).map_err(unusable)? {
            return Err(unusable(io::Error::other(
                "it is not empty, and a clustered broker deletes the contents of its data \
                     directory at each start; use a new or empty directory",
            )));
        }
        let dir = Self::open(root)?;
        cache_dir::mark_and_clear(root, &dir.lock.0).map_err(unusable)?;
        Ok(Self { is_cache: true, names: DirNames::read(root).map_err(unusable)?, ..dir })
    }

    /// Creates the directory if it does not exist, and locks it.
    ///
    /// # Errors
    /// [`DataDirError::Locked`] if another process holds the lock.
    pub fn open(root: &Path) -> Result<Self, DataDirError> {
        let unusable = |error| DataDirError::Unusable { path: root.to_owned(), error };
        create_dir_durably(root).map_err(unusable)?;
        let lock = private_files::options()
            .create(true)
            .truncate(false)
            .write(true)
            .open(root.join(LOCK_FILE))
            .map_err(unusable)?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(DataDirError::Locked(root.to_owned())),
            Err(TryLockError::Error(error)) => return Err(unusable(error)),
        }
        let kafka = || try_kafka_lock(&lock, LockKind::Exclusive).map_err(unusable);
        // On NFS, `flock` is implemented with `fcntl` locks, so the first lock can block the
        // second. In that case release the first, because the `fcntl` lock alone excludes both
        // kinds there.
        if !HAS_INDEPENDENT_LOCKS || kafka()? || (lock.unlock().is_ok() && kafka()?) {
            let names = DirNames::read(root).map_err(unusable)?;
            Ok(Self {
                root: root.to_owned(),
                lock: Arc::new(LockFile(lock)),
                names,
                is_cache: false,
            })
        } else {
            Err(DataDirError::Locked(root.to_owned()))
        }
    }
}

/// Performs file operations within a data directory.
pub struct DiskFiles {
    dir: DataDir,
    handles: HandleCache,
    journal: Mutex<DirectJournal>,
    /// `None` for a cache directory, which needs no durability.
    write_back: Option<WriteBack>,
    /// Each [`OpenRegion`] holds a clone.
    open_regions: Arc<()>,
    /// Each region may hold its own file descriptor, and a slow peer can hold it for a long time.
    open_regions_max: usize,
    prefetcher: Arc<Prefetcher>,
    /// A full disk fails every retry, and the store reports it, so only the first failure is logged.
    has_logged_no_space: AtomicBool,
}

impl DiskFiles {
    /// Creates a file system for `dir`, which stays locked until this value is dropped.
    #[must_use]
    pub fn new(dir: DataDir) -> Self {
        let start = || WriteBack::start(dir.root.clone(), write_out(Arc::clone(&dir.lock)));
        let write_back = (!dir.is_cache).then(start);
        let hints = write_back.as_ref().map(|it| Arc::clone(it.io_hints()));
        Self {
            dir,
            prefetcher: Arc::new(Prefetcher::new(hints)),
            handles: HandleCache::new(resources::cached_files_max()),
            journal: Mutex::default(),
            write_back,
            open_regions: Arc::new(()),
            open_regions_max: resources::open_regions_max(),
            has_logged_no_space: AtomicBool::new(false),
        }
    }

    /// Resolves a path against the data directory. Rejects a path that would escape it. This is
    /// defence in depth, because the core builds its paths from validated names.
    fn resolve(&self, path: &str) -> io::Result<PathBuf> {
        let inside = path.is_empty()
            || path.split('/').all(|part| !matches!(part, "" | "." | "..") && !part.contains('\0'));
        if inside {
            Ok(self.dir.root.join(path))
        } else {
            Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                "the path is outside the data directory",
            ))
        }
    }

    fn file(&self, path: &FilePath, create: bool) -> io::Result<Arc<File>> {
        let full_path = self.resolve(path.as_str())?;
        self.handles.get(path.as_str(), || {
            private_files::options()
                .read(true)
                .write(true)
                .create(create)
                .truncate(false)
                .open(full_path)
        })
    }

    fn list(&self, folder: &FilePath) -> io::Result<FileOutcome> {
        let entries = match fs::read_dir(self.resolve(folder.as_str())?) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(FileOutcome::Names(Vec::new()));
            }
            Err(error) => return Err(error),
        };
        let mut names = Vec::new();
        for entry in entries {
            // The broker never creates names that are not valid UTF-8.
            if let Ok(name) = entry?.file_name().into_string() {
                names.push(name);
            }
        }
        names.retain(|name| !(folder.as_str().is_empty() && name == LOCK_FILE));
        names.sort_unstable();
        Ok(FileOutcome::Names(names))
    }

    fn length(&self, path: &FilePath) -> io::Result<FileOutcome> {
        match fs::metadata(self.resolve(path.as_str())?) {
            Ok(metadata) => Ok(FileOutcome::Length(Some(metadata.len()))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(FileOutcome::Length(None)),
            Err(error) => Err(error),
        }
    }

    fn read(&self, path: &FilePath, position: u64, length: u32) -> io::Result<FileOutcome> {
        let mut file = self.file(path, false)?;
        let mut metadata = file.metadata()?;
        // An operator may have replaced a damaged file, and the open handle is still that of the old one.
        if metadata.nlink() == 0 && self.resolve(path.as_str())?.exists() {
            self.handles.forget(path.as_str());
            file = self.file(path, false)?;
            metadata = file.metadata()?;
        }
        // The requested length may far exceed the file, so allocate only for the bytes that exist.
        let available = metadata.len().saturating_sub(position).min(u64::from(length));
        let available = usize::try_from(available).unwrap_or(usize::MAX);
        let mut bytes = Vec::with_capacity(available);
        while bytes.len() < available {
            let at = position + bytes.len() as u64;
            match rustix::io::pread(&*file, spare_capacity(&mut bytes), at) {
                Ok(0) => break,
                Ok(_) | Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        bytes.truncate(available);
        Ok(FileOutcome::Bytes(bytes.into()))
    }

    fn write(&self, path: &FilePath, at: u64, data: &[Bytes], sync: bool) -> io::Result<()> {
        let file = self.file(path, true)?;
        let end = write_all_vectored_at(&file, data, at)?;
        match &self.write_back {
            Some(_) if sync => file.sync_data()?,
            Some(write_back) => write_back.record_write(path.as_str(), at..end),
            None => {}
        }
        Ok(())
    }

    fn sync<'p>(&self, paths: impl IntoIterator<Item = &'p FilePath>) -> io::Result<()> {
        let inside = |path: &'p FilePath| self.resolve(path.as_str()).map(|_| path.as_str());
        let paths: Vec<&str> = paths.into_iter().map(inside).collect::<io::Result<_>>()?;
        self.write_back.as_ref().map_or(Ok(()), |write_back| write_back.sync(&paths))
    }

    /// Drops the cached state of a file or directory that was removed, renamed or replaced.
    fn forget(&self, path: &FilePath) {
        self.handles.forget(path.as_str());
        if let Some(write_back) = &self.write_back {
            write_back.forget(path.as_str());
        }
    }

    /// Truncates a file. A segment that an import hard-linked is shared with Apache Kafka, so it is
    /// replaced with a truncated copy instead.
    fn truncate(&self, path: &FilePath, length: u64) -> io::Result<()> {
        let file = self.file(path, false)?;
        if file.metadata()?.nlink() < 2 {
            return file.set_len(length);
        }
        let full_path = self.resolve(path.as_str())?;
        let copy_path = full_path.with_extension("own");
        let mut copy = private_files::create(&copy_path)?;
        io::copy(&mut File::open(&full_path)?.take(length), &mut copy)?;
        copy.set_len(length)?;
        copy.sync_all()?;
        fs::rename(&copy_path, &full_path)?;
        self.forget(path);
        Ok(())
    }

    fn allocate(&self, path: &FilePath, length: u64) -> io::Result<()> {
        platform().allocate(&*self.file(path, true)?, length)
    }

    fn rename(&self, source: &FilePath, target: &FilePath) -> io::Result<()> {
        let renamed = fs::rename(self.resolve(source.as_str())?, self.resolve(target.as_str())?);
        self.forget(source);
        self.forget(target);
        renamed
    }

    /// Performs an operation with direct I/O if it is a synced append to the journal, and returns
    /// whether it did.
    fn try_direct_write(&self, op: &FileOp) -> io::Result<bool> {
        let is_journal = |path: &FilePath| JOURNAL_FILES.contains(&path.as_str());
        match op {
            FileOp::Write { path, position, data, sync: true, lane: IoQueue::Journal }
                if is_journal(path) && !self.dir.is_cache =>
            {
                return self.journal().write(&self.dir.root, path.as_str(), *position, data);
            }
            FileOp::Write { path, .. }
            | FileOp::Truncate { path, .. }
            | FileOp::Remove { path }
                if is_journal(path) =>
            {
                self.journal().close();
            }
            FileOp::Rename { source, target } if is_journal(source) || is_journal(target) => {
                self.journal().close();
            }
            _ => {}
        }
        Ok(false)
    }

    fn journal(&self) -> MutexGuard<'_, DirectJournal> {
        self.journal.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn try_perform(&self, op: &FileOp) -> io::Result<FileOutcome> {
        if self.try_direct_write(op)? {
            return Ok(FileOutcome::Done);
        }
        match op {
            FileOp::List { folder } => return self.list(folder),
            FileOp::Length { path } => return self.length(path),
            FileOp::Read { path, position, length } => return self.read(path, *position, *length),
            FileOp::Write { path, position, data, sync, .. } => {
                self.write(path, *position, data, *sync)?;
            }
            FileOp::Sync { .. } | FileOp::SyncFolder { .. } | FileOp::SyncAll { .. }
                if self.dir.is_cache => {}
            FileOp::Sync { path } => {
                // Unlike `SyncAll`, this operation fails if the file does not exist.
                self.file(path, false)?;
                self.sync([path])?;
            }
            FileOp::SyncFolder { folder } => {
                File::open(self.resolve(folder.as_str())?)?.sync_all()?;
            }
            FileOp::SyncAll { files, folders } => self.sync(files.iter().chain(folders))?,
            FileOp::Truncate { path, length } => self.truncate(path, *length)?,
            FileOp::Allocate { path, length } => self.allocate(path, *length)?,
            FileOp::Rename { source, target } => self.rename(source, target)?,
            FileOp::Remove { path } => {
                let removed = ignore_not_found(fs::remove_file(self.resolve(path.as_str())?));
                // Forget the handle only after the removal, because another I/O worker may open the
                // file until then.
                self.forget(path);
                removed?;
            }
            FileOp::CreateFolder { folder } => {
                match private_files::create_dir(&self.resolve(folder.as_str())?) {
                    Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                        return Err(error);
                    }
                    _ => {}
                }
            }
            FileOp::RemoveFolder { folder } => {
                let removed = ignore_not_found(fs::remove_dir_all(self.resolve(folder.as_str())?));
                self.forget(folder);
                removed?;
            }
        }
        Ok(FileOutcome::Done)
    }

    fn perform_on_disk(&self, op: &FileOp) -> FileResult {
        self.try_perform(op).map_err(|error| {
            let kind = file_error(&error);
            let is_repeated = kind == FileError::NoSpace
                && self.has_logged_no_space.swap(true, Ordering::Relaxed);
            if kind != FileError::NotFound && !is_repeated {
                tracing::error!(op = describe(op), %error, "file operation failed");
            }
            kind
        })
    }
}

impl FileSystem for DiskFiles {
    fn perform(&self, op: FileOp) -> FileResult {
        self.dir.names.perform(op, |op| self.perform_on_disk(op))
    }

    fn lock_id(&self) -> Option<String> {
        let lock = self.dir.lock.0.metadata().ok()?;
        Some(format!("{}-{}", lock.dev(), lock.ino()))
    }

    fn open(&self, region: &FileRegion) -> Option<OpenRegion> {
        let path = self.dir.names.translate(&region.path);
        let path = path.as_str();
        // Do not cache a handle that is opened here, because the file may be being removed
        // concurrently.
        let file = match self.handles.get_cached(path) {
            Some(file) => file,
            None => Arc::new(File::open(self.resolve(path).ok()?).ok()?),
        };
        let position = region.position;
        let length = region.length;
        let prefetcher = Arc::clone(&self.prefetcher);
        Some(OpenRegion {
            file,
            position,
            length,
            prefetcher,
            _open: Arc::clone(&self.open_regions),
        })
    }

    fn free_regions(&self) -> usize {
        self.open_regions_max.saturating_sub(Arc::strong_count(&self.open_regions) - 1)
    }

    fn lights(&self) -> Option<Arc<IoHints>> {
        self.write_back.as_ref().map(|write_back| Arc::clone(write_back.io_hints()))
    }

    fn volume(&self) -> Option<VolumeUsage> {
        let stats = rustix::fs::statvfs(&self.dir.root).ok()?;
        Some(VolumeUsage {
            total_bytes: stats.f_blocks.saturating_mul(stats.f_frsize),
            usable_bytes: stats.f_bavail.saturating_mul(stats.f_frsize),
        })
    }
}

/// Returns the function that writes back one chunk. `unchanged` is a file on the same disk that is
/// never written.
fn write_out(unchanged: Arc<LockFile>) -> WriteOut {
    // Probe for support once. Later, a lack of support could not be distinguished from a failed
    // write.
    if let Err(error) = platform().write_out(&unchanged.0, &(0..1)) {
        tracing::debug!(
            %error,
            "sync_file_range is not available; background write-back is disabled"
        );
        return Box::new(|_, _| Ok(()));
    }
    Box::new(move |file, bytes| {
        platform().write_out(file, bytes)?;
        // Syncing any file flushes the disk's write cache, in which the chunks would otherwise
        // accumulate.
        unchanged.0.sync_data()
    })
}

/// Calls `pwritev` until all data is written, and returns the end position.
pub(super) fn write_all_vectored_at(file: &File, data: &[Bytes], mut at: u64) -> io::Result<u64> {
    let mut slices: Vec<IoSlice<'_>> =
        data.iter().filter(|part| !part.is_empty()).map(|part| IoSlice::new(part)).collect();
    let mut rest = &mut slices[..];
    while !rest.is_empty() {
        let window = &rest[..rest.len().min(IO_VECTORS_MAX)];
        match rustix::io::pwritev(file, window, at) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => {
                at += written as u64;
                IoSlice::advance_slices(&mut rest, written);
            }
            Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(at)
}

/// Creates a directory and its missing ancestors, and syncs the parent of each new one.
fn create_dir_durably(root: &Path) -> io::Result<()> {
    let root = std::path::absolute(root)?;
    let new: Vec<&Path> = root.ancestors().take_while(|dir| !dir.exists()).collect();
    private_files::create_root(&root)?;
    new.iter().filter_map(|dir| dir.parent()).try_for_each(|parent| File::open(parent)?.sync_all())
}

fn ignore_not_found(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

fn file_error(error: &io::Error) -> FileError {
    match error.kind() {
        io::ErrorKind::NotFound => FileError::NotFound,
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => FileError::NoSpace,
        _ => FileError::Io,
    }
}

/// Describes an operation for a log line, without its data.
fn describe(op: &FileOp) -> String {
    match op {
        FileOp::List { folder } => format!("list {folder}"),
        FileOp::Length { path } => format!("get length of {path}"),
        FileOp::Read { path, position, length } => {
            format!("read {length} bytes at position {position} of {path}")
        }
        FileOp::Write { path, position, sync, .. } => {
            format!("write at position {position} of {path} (sync: {sync})")
        }
        FileOp::Sync { path } => format!("sync {path}"),
        FileOp::SyncFolder { folder } => format!("sync directory {folder}"),
        FileOp::SyncAll { files, folders } => {
            format!("sync {} files and {} directories", files.len(), folders.len())
        }
        FileOp::Truncate { path, length } => format!("truncate {path} to {length} bytes"),
        FileOp::Allocate { path, length } => format!("allocate {length} bytes for {path}"),
        FileOp::Rename { source, target } => format!("rename {source} to {target}"),
        FileOp::Remove { path } => format!("remove {path}"),
        FileOp::CreateFolder { folder } => format!("create directory {folder}"),
        FileOp::RemoveFolder { folder } => format!("remove directory {folder}"),
    }
}

#[cfg(test)]
mod tests {
    use verdict_core::io::IoQueue;

    use super::*;

    #[test]
    fn second_broker_cannot_lock_the_data_directory() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let first = DataDir::open(dir.path()).expect("first lock");
        assert!(matches!(DataDir::open(dir.path()), Err(DataDirError::Locked(_))));
        drop(first);
        DataDir::open(dir.path()).expect("the lock was released");
    }

    #[test]
    fn write_with_more_buffers_than_iov_max_is_complete() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let files = DiskFiles::new(DataDir::open(dir.path()).expect("open the data directory"));
        let data: Vec<Bytes> = (0..3_000_u32).map(|i| i.to_be_bytes().to_vec().into()).collect();
        let path = FilePath::from("parts");
        let write = FileOp::Write {
            path: path.clone(),
            position: 5,
            data: data.clone(),
            sync: true,
            lane: IoQueue::Data,
        };
        assert_eq!(files.perform(write), Ok(FileOutcome::Done));
        let read = FileOp::Read { path, position: 5, length: u32::MAX };
        assert_eq!(files.perform(read), Ok(FileOutcome::Bytes(data.concat().into())));
    }

    #[test]
    fn journal_append_keeps_what_another_kind_of_write_has_changed() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let files = DiskFiles::new(DataDir::open(dir.path()).expect("open the data directory"));
        let path = FilePath::from(JOURNAL_FILES[0]);
        files.perform(FileOp::Allocate { path: path.clone(), length: 8_192 }).expect("allocate");
        for (position, text, lane) in
            [(0, "aaa", IoQueue::Journal), (1, "b", IoQueue::Data), (3, "c", IoQueue::Journal)]
        {
            let (path, data) = (path.clone(), vec![Bytes::from(text)]);
            files.perform(FileOp::Write { path, position, data, sync: true, lane }).expect("write");
        }
        let read = FileOp::Read { path, position: 0, length: 4 };
        assert_eq!(files.perform(read), Ok(FileOutcome::Bytes("abac".into())));
    }

    #[test]
    fn truncating_a_hard_linked_file_preserves_the_other_link() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let kafka = dir.path().join("kafkas");
        let files = DiskFiles::new(DataDir::open(&dir.path().join("data")).expect("ours"));
        fs::write(&kafka, "0123456789").expect("written");
        fs::hard_link(&kafka, dir.path().join("data/linked")).expect("linked");
        let path = FilePath::from("linked");
        let truncate = FileOp::Truncate { path: path.clone(), length: 4 };
        assert_eq!(files.perform(truncate), Ok(FileOutcome::Done));
        let read = FileOp::Read { path, position: 0, length: 99 };
        assert_eq!(files.perform(read), Ok(FileOutcome::Bytes(Bytes::from_static(b"0123"))));
        assert_eq!(fs::read(&kafka).expect("read"), b"0123456789");
    }

    #[test]
    fn file_that_an_operator_has_replaced_is_opened_again() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let files = DiskFiles::new(DataDir::open(dir.path()).expect("open the data directory"));
        for text in ["damaged", "intact"] {
            fs::write(dir.path().join("copy"), text).expect("write the copy");
            fs::rename(dir.path().join("copy"), dir.path().join("segment")).expect("rename");
            let read = FileOp::Read { path: FilePath::from("segment"), position: 0, length: 99 };
            assert_eq!(files.perform(read), Ok(FileOutcome::Bytes(text.into())));
        }
    }

    #[test]
    fn path_outside_the_data_directory_is_rejected() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let files = DiskFiles::new(DataDir::open(dir.path()).expect("open the data directory"));
        for path in ["../x", "/etc/passwd", "a/../../b", "a//b", "."] {
            let op = FileOp::Length { path: FilePath::from(path) };
            assert_eq!(files.perform(op), Err(FileError::Io), "{path}");
        }
    }

    #[test]
    fn disk_full_is_distinguished_from_other_io_errors() {
        assert_eq!(file_error(&Errno::NOSPC.into()), FileError::NoSpace);
        assert_eq!(file_error(&Errno::DQUOT.into()), FileError::NoSpace);
        assert_eq!(file_error(&Errno::NOENT.into()), FileError::NotFound);
        assert_eq!(file_error(&Errno::IO.into()), FileError::Io);
    }
}
