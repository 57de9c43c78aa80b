//! The real disk: a locked data directory and the operations on it.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, IoSlice, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use rustix::buffer::spare_capacity;
use rustix::fs::FallocateFlags;
use rustix::io::Errno;
use verdict_core::io::{FileError, FileOp, FileOutcome, FilePath, FileResult, FileRun};

use super::handle_cache::Handles;
use super::write_back::{WriteBack, WriteOut};
use super::{
    Files, Lights, LockKind, OpenRun, Volume, cache_dir, kafka_dir, kafkas_lock, sync_file_range,
};

/// The file in a data directory that says, by the system's lock on it, that a broker is using it.
pub(super) const LOCK_FILE: &str = ".lock";

/// Buffers per system call; the kernel takes no more.
const IO_VECTORS_MAX: usize = 1_024;

/// Runs that are open for sending at most: each may be a file that only it keeps open, and a slow
/// peer may keep it long.
const OPEN_RUNS_MAX: usize = 256;

/// Why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// Another process has it.
    #[error("the data directory {} is in use by another broker", .0.display())]
    Locked(PathBuf),
    /// It cannot be created, opened or locked.
    #[error("the data directory {} cannot be used: {error}", path.display())]
    Unusable {
        /// The directory.
        path: PathBuf,
        /// What the system said.
        error: io::Error,
    },
}

/// A data directory that is ours until this value is dropped.
#[derive(Debug)]
pub struct DataDir {
    root: PathBuf,
    /// Held: the system releases the lock when the file is closed, also after a kill.
    lock: Arc<File>,
    /// Nothing in it is read after a restart, so nothing is synced.
    is_cache: bool,
}

impl DataDir {
    /// Whether a broker may take the directory. To be asked before [`DataDir::open`]; changes
    /// nothing.
    ///
    /// # Errors
    /// [`DataDirError::Unusable`] when it is Apache Kafka's, or an import into it did not end, or it
    /// is what a member of a cluster may lose.
    pub fn examine(root: &Path) -> Result<(), DataDirError> {
        let unusable = |error| DataDirError::Unusable { path: root.to_owned(), error };
        if cache_dir::is_one(root) {
            return Err(unusable(io::Error::other(
                "it belongs to a member of a cluster, whose records are in its bucket",
            )));
        }
        if root.join(cache_dir::MOVED).exists() {
            return Err(unusable(io::Error::other(format!(
                "its records have moved into a bucket, and what was written since is only there. \
                 `verdict import --bucket` brings all of it back; without the file {} it is served as \
                 it was then",
                cache_dir::MOVED
            ))));
        }
        kafka_dir::check(root).map_err(unusable)
    }

    /// Takes a directory for what may be lost, and empties it: one that is absent, empty, or was
    /// taken so before.
    ///
    /// # Errors
    /// As [`DataDir::open`], and [`DataDirError::Unusable`] when it holds anything else.
    pub fn open_cache(root: &Path) -> Result<Self, DataDirError> {
        let unusable = |error| DataDirError::Unusable { path: root.to_owned(), error };
        if !cache_dir::may_be_emptied(root).map_err(unusable)? {
            return Err(unusable(io::Error::other(
                "it holds something, and a member of a cluster empties its data directory at each \
                 start: name one that is empty or new",
            )));
        }
        let dir = Self::open(root)?;
        cache_dir::begin(root, &dir.lock).map_err(unusable)?;
        Ok(Self { is_cache: true, ..dir })
    }

    /// Creates the directory when it is absent, and locks it.
    ///
    /// # Errors
    /// [`DataDirError::Locked`] when another process has it.
    pub fn open(root: &Path) -> Result<Self, DataDirError> {
        let unusable = |error| DataDirError::Unusable { path: root.to_owned(), error };
        fs::create_dir_all(root).map_err(unusable)?;
        let lock = OpenOptions::new()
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
        let kafkas = || kafkas_lock(&lock, LockKind::Exclusive).map_err(unusable);
        // On NFS both kinds are one, and the first may be what is in the way of the second: that alone keeps
        // everybody out there.
        if kafkas()? || (lock.unlock().is_ok() && kafkas()?) {
            Ok(Self { root: root.to_owned(), lock: Arc::new(lock), is_cache: false })
        } else {
            Err(DataDirError::Locked(root.to_owned()))
        }
    }
}

/// Performs operations below a data directory.
pub struct DiskFiles {
    dir: DataDir,
    handles: Handles,
    /// `None` for a cache, of which nothing has to reach the disk.
    write_back: Option<WriteBack>,
    /// Each [`OpenRun`] holds one.
    open_runs: Arc<()>,
}

impl DiskFiles {
    /// Operations below `dir`, which stays locked as long as this value lives.
    #[must_use]
    pub fn new(dir: DataDir) -> Self {
        let start = || WriteBack::start(dir.root.clone(), write_out(Arc::clone(&dir.lock)));
        let write_back = (!dir.is_cache).then(start);
        Self { dir, handles: Handles::default(), write_back, open_runs: Arc::new(()) }
    }

    /// The place of a path on the disk. Refuses one that would leave the data directory; the core
    /// builds its paths from checked names, so that is a second fence.
    fn place(&self, path: &str) -> io::Result<PathBuf> {
        let inside = path.is_empty()
            || path.split('/').all(|part| !matches!(part, "" | "." | "..") && !part.contains('\0'));
        if inside {
            Ok(self.dir.root.join(path))
        } else {
            Err(io::Error::new(io::ErrorKind::InvalidInput, "a path outside the data directory"))
        }
    }

    fn file(&self, path: &FilePath, create: bool) -> io::Result<Arc<File>> {
        let place = self.place(path.as_str())?;
        self.handles.get(path.as_str(), || {
            OpenOptions::new().read(true).write(true).create(create).truncate(false).open(place)
        })
    }

    fn list(&self, folder: &FilePath) -> io::Result<FileOutcome> {
        let entries = match fs::read_dir(self.place(folder.as_str())?) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(FileOutcome::Names(Vec::new()));
            }
            Err(error) => return Err(error),
        };
        let mut names = Vec::new();
        for entry in entries {
            // A name that is not UTF-8 is none of ours.
            if let Ok(name) = entry?.file_name().into_string() {
                names.push(name);
            }
        }
        names.retain(|name| !(folder.as_str().is_empty() && name == LOCK_FILE));
        names.sort_unstable();
        Ok(FileOutcome::Names(names))
    }

    fn length(&self, path: &FilePath) -> io::Result<FileOutcome> {
        match fs::metadata(self.place(path.as_str())?) {
            Ok(metadata) => Ok(FileOutcome::Length(Some(metadata.len()))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(FileOutcome::Length(None)),
            Err(error) => Err(error),
        }
    }

    fn read(&self, path: &FilePath, position: u64, length: u32) -> io::Result<FileOutcome> {
        let file = self.file(path, false)?;
        // What is asked may be far more than there is; memory follows what there is.
        let there = file.metadata()?.len().saturating_sub(position).min(u64::from(length));
        let there = usize::try_from(there).unwrap_or(usize::MAX);
        let mut bytes = Vec::with_capacity(there);
        while bytes.len() < there {
            let at = position + bytes.len() as u64;
            match rustix::io::pread(&*file, spare_capacity(&mut bytes), at) {
                Ok(0) => break,
                Ok(_) | Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        bytes.truncate(there);
        Ok(FileOutcome::Bytes(bytes.into()))
    }

    fn write(&self, path: &FilePath, at: u64, data: &[Bytes], sync: bool) -> io::Result<()> {
        let file = self.file(path, true)?;
        let end = write_all_vectored_at(&file, data, at)?;
        match &self.write_back {
            Some(_) if sync => file.sync_data()?,
            Some(write_back) => write_back.written(path.as_str(), at..end),
            None => {}
        }
        Ok(())
    }

    fn sync<'p>(&self, paths: impl IntoIterator<Item = &'p FilePath>) -> io::Result<()> {
        let inside = |path: &'p FilePath| self.place(path.as_str()).map(|_| path.as_str());
        let paths: Vec<&str> = paths.into_iter().map(inside).collect::<io::Result<_>>()?;
        self.write_back.as_ref().map_or(Ok(()), |write_back| write_back.sync(&paths))
    }

    /// A path no longer names the file, or the folder, that it did.
    fn forget(&self, path: &FilePath) {
        self.handles.forget(path.as_str());
        if let Some(write_back) = &self.write_back {
            write_back.forget(path.as_str());
        }
    }

    /// A segment that an import linked is Apache Kafka's too: that keeps its bytes.
    fn truncate(&self, path: &FilePath, length: u64) -> io::Result<()> {
        let file = self.file(path, false)?;
        if file.metadata()?.nlink() < 2 {
            return file.set_len(length);
        }
        let place = self.place(path.as_str())?;
        let own = place.with_extension("own");
        let mut copy = File::create(&own)?;
        io::copy(&mut File::open(&place)?.take(length), &mut copy)?;
        copy.set_len(length)?;
        copy.sync_all()?;
        fs::rename(&own, &place)?;
        self.forget(path);
        Ok(())
    }

    fn allocate(&self, path: &FilePath, length: u64) -> io::Result<()> {
        let file = self.file(path, true)?;
        match rustix::fs::fallocate(&*file, FallocateFlags::empty(), 0, length) {
            Ok(()) => Ok(()),
            // The file system cannot reserve; then the length alone has to do.
            Err(Errno::OPNOTSUPP) => {
                if file.metadata()?.len() < length {
                    file.set_len(length)
                } else {
                    Ok(())
                }
            }
            Err(error) => Err(error.into()),
        }
    }

    fn rename(&self, source: &FilePath, target: &FilePath) -> io::Result<()> {
        let renamed = fs::rename(self.place(source.as_str())?, self.place(target.as_str())?);
        self.forget(source);
        self.forget(target);
        renamed
    }

    fn try_perform(&self, op: &FileOp) -> io::Result<FileOutcome> {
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
                // Here a file that is absent is an error.
                self.file(path, false)?;
                self.sync([path])?;
            }
            FileOp::SyncFolder { folder } => {
                File::open(self.place(folder.as_str())?)?.sync_all()?;
            }
            FileOp::SyncAll { files, folders } => self.sync(files.iter().chain(folders))?,
            FileOp::Truncate { path, length } => self.truncate(path, *length)?,
            FileOp::Allocate { path, length } => self.allocate(path, *length)?,
            FileOp::Rename { source, target } => self.rename(source, target)?,
            FileOp::Remove { path } => {
                let removed = absent_is_fine(fs::remove_file(self.place(path.as_str())?));
                // After it: another lane may have opened the file up to then.
                self.forget(path);
                removed?;
            }
            FileOp::CreateFolder { folder } => match fs::create_dir(self.place(folder.as_str())?) {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                    return Err(error);
                }
                _ => {}
            },
            FileOp::RemoveFolder { folder } => {
                let removed = absent_is_fine(fs::remove_dir_all(self.place(folder.as_str())?));
                self.forget(folder);
                removed?;
            }
        }
        Ok(FileOutcome::Done)
    }
}

impl Files for DiskFiles {
    fn perform(&self, op: FileOp) -> FileResult {
        self.try_perform(&op).map_err(|error| {
            let kind = file_error(&error);
            if kind != FileError::NotFound {
                tracing::error!(op = describe(&op), %error, "file operation failed");
            }
            kind
        })
    }

    fn open(&self, run: &FileRun) -> Option<OpenRun> {
        if Arc::strong_count(&self.open_runs) > OPEN_RUNS_MAX {
            return None;
        }
        let path = run.path.as_str();
        // One that is opened here is not kept for others: its removal may be under way.
        let file = match self.handles.open_one(path) {
            Some(file) => file,
            None => Arc::new(File::open(self.place(path).ok()?).ok()?),
        };
        let (position, length) = (run.position, run.length);
        Some(OpenRun { file, position, length, _open: Arc::clone(&self.open_runs) })
    }

    fn lights(&self) -> Option<Arc<Lights>> {
        self.write_back.as_ref().map(|write_back| Arc::clone(write_back.lights()))
    }

    fn volume(&self) -> Option<Volume> {
        let about = rustix::fs::statvfs(&self.dir.root).ok()?;
        Some(Volume {
            total_bytes: about.f_blocks.saturating_mul(about.f_frsize),
            usable_bytes: about.f_bavail.saturating_mul(about.f_frsize),
        })
    }
}

/// How pieces reach the disk that a file is on which nobody writes to.
fn write_out(unchanged: Arc<File>) -> WriteOut {
    // Asked once: later on a refusal could not be told from a write that failed.
    if let Err(error) = sync_file_range::write_out(&unchanged, &(0..1)) {
        tracing::debug!(%error, "files are not written back before their syncs");
        return Box::new(|_, _| Ok(()));
    }
    Box::new(move |file, bytes| {
        sync_file_range::write_out(file, bytes)?;
        // The sync of any file empties the disk's own cache, where the pieces would pile up.
        unchanged.sync_data()
    })
}

/// `pwritev` until everything is written; where that ends.
fn write_all_vectored_at(file: &File, data: &[Bytes], mut at: u64) -> io::Result<u64> {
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

fn absent_is_fine(result: io::Result<()>) -> io::Result<()> {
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

/// The operation for a log line: its kind and place, never its data.
fn describe(op: &FileOp) -> String {
    match op {
        FileOp::List { folder } => format!("list {folder}"),
        FileOp::Length { path } => format!("length of {path}"),
        FileOp::Read { path, position, length } => format!("read {length} at {position} of {path}"),
        FileOp::Write { path, position, sync, .. } => {
            format!("write at {position} of {path}, sync {sync}")
        }
        FileOp::Sync { path } => format!("sync {path}"),
        FileOp::SyncFolder { folder } => format!("sync folder {folder}"),
        FileOp::SyncAll { files, folders } => {
            format!("sync {} files and {} folders", files.len(), folders.len())
        }
        FileOp::Truncate { path, length } => format!("truncate {path} to {length}"),
        FileOp::Allocate { path, length } => format!("allocate {length} for {path}"),
        FileOp::Rename { source, target } => format!("rename {source} to {target}"),
        FileOp::Remove { path } => format!("remove {path}"),
        FileOp::CreateFolder { folder } => format!("create folder {folder}"),
        FileOp::RemoveFolder { folder } => format!("remove folder {folder}"),
    }
}

#[cfg(test)]
mod tests {
    use verdict_core::io::Lane;

    use super::*;

    #[test]
    fn a_second_broker_on_the_same_directory_is_refused() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let first = DataDir::open(dir.path()).expect("the first one");
        assert!(matches!(DataDir::open(dir.path()), Err(DataDirError::Locked(_))));
        drop(first);
        DataDir::open(dir.path()).expect("free again");
    }

    #[test]
    fn a_write_of_more_parts_than_the_kernel_takes_at_once_is_whole() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let files = DiskFiles::new(DataDir::open(dir.path()).expect("a data directory"));
        let data: Vec<Bytes> = (0..3_000_u32).map(|i| i.to_be_bytes().to_vec().into()).collect();
        let path = FilePath::from("parts");
        let write = FileOp::Write {
            path: path.clone(),
            position: 5,
            data: data.clone(),
            sync: true,
            lane: Lane::Data,
        };
        assert_eq!(files.perform(write), Ok(FileOutcome::Done));
        let read = FileOp::Read { path, position: 5, length: u32::MAX };
        assert_eq!(files.perform(read), Ok(FileOutcome::Bytes(data.concat().into())));
    }

    #[test]
    fn a_file_that_has_another_name_is_left_as_it_is_when_ours_is_cut() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let kafkas = dir.path().join("kafkas");
        let files = DiskFiles::new(DataDir::open(&dir.path().join("data")).expect("ours"));
        fs::write(&kafkas, "0123456789").expect("written");
        fs::hard_link(&kafkas, dir.path().join("data/linked")).expect("linked");
        let path = FilePath::from("linked");
        let cut = FileOp::Truncate { path: path.clone(), length: 4 };
        assert_eq!(files.perform(cut), Ok(FileOutcome::Done));
        let read = FileOp::Read { path, position: 0, length: 99 };
        assert_eq!(files.perform(read), Ok(FileOutcome::Bytes(Bytes::from_static(b"0123"))));
        assert_eq!(fs::read(&kafkas).expect("read"), b"0123456789");
    }

    #[test]
    fn a_path_cannot_leave_the_data_directory() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let files = DiskFiles::new(DataDir::open(dir.path()).expect("a data directory"));
        for path in ["../x", "/etc/passwd", "a/../../b", "a//b", "."] {
            let op = FileOp::Length { path: FilePath::from(path) };
            assert_eq!(files.perform(op), Err(FileError::Io), "{path}");
        }
    }

    #[test]
    fn a_full_disk_is_told_apart_from_a_broken_one() {
        assert_eq!(file_error(&Errno::NOSPC.into()), FileError::NoSpace);
        assert_eq!(file_error(&Errno::DQUOT.into()), FileError::NoSpace);
        assert_eq!(file_error(&Errno::NOENT.into()), FileError::NotFound);
        assert_eq!(file_error(&Errno::IO.into()), FileError::Io);
    }
}
