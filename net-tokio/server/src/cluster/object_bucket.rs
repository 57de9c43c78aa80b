//! Sends requests to one object store.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use futures_util::TryStreamExt;
use object_store::path::Path;
use object_store::{
    Error, GetOptions, GetRange, GetResultPayload, ObjectStoreExt, PutMode, PutPayload,
};
use verdict_core::cluster::{BucketOp, BucketOutcome, ObjectVersion};

use super::address::BucketAddress;
use super::backends::{OpenFailure, open_store};
use super::bucket_error::{BucketError, FailureKind, is_absent};
use super::listing::Backend;
use super::rejected_puts::{RejectedPuts, Rejection};
use super::request::{Progress, ProgressFn};

/// The bytes that are read from a local file between two reports of progress.
const FILE_READ_BYTES: u64 = 1 << 20;

/// One bucket of an object store, or a directory.
pub(super) struct ObjectBucket {
    /// The URL or the path.
    name: String,
    backend: Backend,
    rejected_puts: Mutex<RejectedPuts>,
    #[cfg(not(madsim))]
    directory: Option<Arc<super::directory_writer::DirectoryWriter>>,
    #[cfg(not(madsim))]
    directory_threads: Box<super::directory_threads::DirectoryThreads>,
    /// Makes the credential provider discard its cache.
    are_credentials_rejected: Arc<AtomicBool>,
}

impl ObjectBucket {
    pub(super) fn open(
        address: &BucketAddress,
        variable_prefix: Option<&str>,
    ) -> Result<Self, OpenFailure> {
        let are_credentials_rejected = Arc::default();
        let backend = open_store(address, variable_prefix, &are_credentials_rejected)?;
        Ok(Self {
            #[cfg(not(madsim))]
            directory: address.directory().map(super::directory_writer::DirectoryWriter::new),
            are_credentials_rejected,
            ..Self::new(address.to_string(), backend)
        })
    }

    pub(super) fn new(name: String, backend: Backend) -> Self {
        Self {
            name,
            backend,
            rejected_puts: Mutex::default(),
            #[cfg(not(madsim))]
            directory: None,
            #[cfg(not(madsim))]
            directory_threads: Box::new(super::directory_threads::DirectoryThreads::new()),
            are_credentials_rejected: Arc::default(),
        }
    }

    /// See [`Store::request`](super::store::Store::request).
    pub(super) async fn request(
        &self,
        prefix: &str,
        op: &BucketOp,
        progress: ProgressFn<'_>,
    ) -> Result<BucketOutcome, BucketError> {
        let key = Path::from(format!("{prefix}{}", op.key()));
        #[cfg(not(madsim))]
        let _thread = match self.directory {
            Some(_) => self.directory_threads.acquire(op).await,
            None => None,
        };
        if matches!(op, BucketOp::Get { .. } | BucketOp::Read { .. } | BucketOp::Delete { .. }) {
            let method = if matches!(op, BucketOp::Delete { .. }) { "DELETE" } else { "GET" };
            self.revalidate(method, key.as_ref().rsplit_once('/').map_or("", |it| it.0)).await?;
        }
        match *op {
            BucketOp::Create { ref data, .. } => {
                #[cfg(not(madsim))]
                if let Some(directory) = &self.directory {
                    let created = Arc::clone(directory).create(key.into(), data.clone()).await;
                    return created.map_err(|error| self.failure("PUT", &file_error(error)));
                }
                let data = PutPayload::from_iter(data.iter().cloned());
                match self.backend.store.put_opts(&key, data, PutMode::Create.into()).await {
                    Ok(_) => {
                        self.rejected_puts().on_exists(key.as_ref());
                        Ok(BucketOutcome::Done)
                    }
                    Err(error @ (Error::AlreadyExists { .. } | Error::Precondition { .. })) => {
                        self.on_put_rejected(&key, &error).await
                    }
                    Err(error) => Err(self.failure("PUT", &error)),
                }
            }
            BucketOp::Get { .. } => self.read(&key, None, progress).await,
            BucketOp::Read { position, length, .. } => {
                let range = position..position.saturating_add(length.into());
                self.read(&key, Some(range), progress).await
            }
            BucketOp::List { ref folder } => {
                self.list(prefix, folder, None, progress).await.map(BucketOutcome::Keys)
            }
            BucketOp::Delete { .. } => match self.backend.store.delete(&key).await {
                Err(error) if !is_absent(&error) => Err(self.failure("DELETE", &error)),
                _ => Ok(BucketOutcome::Done),
            },
        }
    }

    /// Keeps a cache of the file system from hiding the objects in `dir`, if the bucket is a directory.
    async fn revalidate(&self, method: &str, dir: &str) -> Result<(), BucketError> {
        #[cfg(not(madsim))]
        if let Some(directory) = &self.directory {
            let result = Arc::clone(directory).revalidate(dir.into()).await;
            return result.map_err(|error| self.failure(method, &file_error(error)));
        }
        Ok(())
    }

    fn rejected_puts(&self) -> MutexGuard<'_, RejectedPuts> {
        self.rejected_puts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the outcome of a PUT that the store has rejected with status 409 or 412.
    async fn on_put_rejected(
        &self,
        key: &Path,
        error: &Error,
    ) -> Result<BucketOutcome, BucketError> {
        let rejection = self.rejected_puts().on_rejected(key.as_ref());
        if rejection == Rejection::Ordinary {
            return Ok(BucketOutcome::Exists);
        }
        match self.backend.store.head(key).await {
            Err(lookup) if is_absent(&lookup) => {
                let mut failure = self.failure("PUT", error);
                if rejection == Rejection::Persistent {
                    failure.kind = FailureKind::Permanent(
                        "the object does not exist, so check the bucket's access control and \
                         retention policies",
                    );
                }
                return Err(failure);
            }
            Err(_) => {}
            Ok(_) => self.rejected_puts().on_exists(key.as_ref()),
        }
        Ok(BucketOutcome::Exists)
    }

    /// The keys are sorted here, because directories and S3 Express One Zone list in no particular order.
    pub(super) async fn list(
        &self,
        prefix: &str,
        folder: &str,
        start: Option<&str>,
        progress: ProgressFn<'_>,
    ) -> Result<Vec<String>, BucketError> {
        let path = |key: &str| Path::from(format!("{prefix}{key}"));
        let start = start.map(path);
        self.revalidate("LIST", path(folder).as_ref()).await?;
        let found =
            self.backend.list(&path(folder), start.as_ref(), || progress(Progress::Listed)).await;
        let found = found.map_err(|error| self.failure("LIST", &error))?;
        let keys = found.iter().filter_map(|key| key.as_ref().strip_prefix(prefix));
        let mut keys: Vec<String> = keys.map(str::to_owned).collect();
        keys.sort_unstable();
        Ok(keys)
    }

    /// Reads an object or a range, which may lie beyond the end of a truncated object. Object
    /// stores reject such a range with an error that differs between providers, so the size is
    /// requested separately.
    async fn read(
        &self,
        key: &Path,
        range: Option<std::ops::Range<u64>>,
        progress: ProgressFn<'_>,
    ) -> Result<BucketOutcome, BucketError> {
        let position = range.as_ref().map(|range| range.start);
        let failure = match self.stream(key, range, progress).await {
            Ok(()) => return Ok(BucketOutcome::Bytes(Bytes::new())),
            Err(error) if is_absent(&error) => return Ok(BucketOutcome::Absent),
            Err(error) => self.failure("GET", &error),
        };
        if let (Some(position), None | Some(400 | 416)) = (position, failure.status)
            && self.backend.store.head(key).await.is_ok_and(|object| object.size <= position)
        {
            return Ok(BucketOutcome::Bytes(Bytes::new()));
        }
        Err(failure)
    }

    async fn stream(
        &self,
        key: &Path,
        range: Option<std::ops::Range<u64>>,
        progress: ProgressFn<'_>,
    ) -> object_store::Result<()> {
        let mut options = GetOptions { range: range.map(GetRange::from), ..GetOptions::default() };
        loop {
            let mut object = self.backend.store.get_opts(key, options.clone()).await?;
            let tag = object.meta.e_tag.clone();
            let version =
                ObjectVersion::new(object.meta.size, tag.as_deref().unwrap_or("").as_bytes());
            if matches!(object.payload, GetResultPayload::Stream(_)) {
                let mut chunks = object.into_stream();
                while let Some(chunk) = chunks.try_next().await? {
                    progress(Progress::Data(version, chunk));
                }
                return Ok(());
            }
            // The stream of a file would switch threads for every 8 KiB.
            let end = object.range.end;
            let rest = end.min(object.range.start + FILE_READ_BYTES)..end;
            object.range.end = rest.start;
            progress(Progress::Data(version, read_bytes(object).await?));
            if rest.is_empty() {
                return Ok(());
            }
            (options.range, options.if_match) = (Some(rest.into()), tag);
        }
    }

    fn failure(&self, method: &str, error: &Error) -> BucketError {
        let failure = BucketError::from_store(&self.name, method, error);
        if failure.kind == FailureKind::CredentialsExpired {
            self.are_credentials_rejected.store(true, Ordering::Relaxed);
        }
        failure
    }
}

fn file_error(error: std::io::Error) -> Error {
    Error::Generic { store: "LocalFileSystem", source: error.into() }
}

/// Like `GetResult::bytes`, but allocates the buffer for a file on the calling thread. The allocator gives a
/// freed buffer back to the thread that allocated it, so each thread of the blocking pool would keep megabytes.
async fn read_bytes(object: object_store::GetResult) -> object_store::Result<Bytes> {
    #[cfg(not(madsim))]
    if let GetResultPayload::File(file, _) = object.payload {
        use std::os::unix::fs::FileExt;

        let position = object.range.start;
        let mut buffer = vec![0; (object.range.end - position) as usize];
        let read = move || file.read_exact_at(&mut buffer, position).map(|()| buffer.into());
        let result = verdict_transport::runtime::compute(read).await;
        return result
            .unwrap_or_else(|| Err(std::io::ErrorKind::Interrupted.into()))
            .map_err(file_error);
    }
    object.bytes().await
}
