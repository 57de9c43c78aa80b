//! The client for the bucket that all brokers of a cluster share. The bucket is a local directory
//! or an object store for which `object_store` supports conditional PUTs.

use std::error::Error as _;
use std::fmt;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures_util::TryStreamExt;
use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt, PutMode, PutPayload, Result};
use tokio::time::timeout;
use verdict_core::cluster::{BucketOp, BucketOutcome, BucketQueue};

use super::backends::{OpenFailure, open_store};

/// The maximum buffer size to preallocate for a GET.
const PREALLOCATE_BYTES_MAX: u64 = 8 * 1024 * 1024;

/// A client for one bucket.
pub struct BucketClient {
    name: String,
    store: Arc<dyn ObjectStore>,
    /// The maximum time that an operation may go without progress.
    idle_timeout: Duration,
}

/// The failure to create a [`BucketClient`].
#[derive(Debug, thiserror::Error)]
#[error("cannot use bucket {name}: {cause}")]
pub struct OpenBucketError {
    name: String,
    cause: Box<OpenFailure>,
}

/// The failure of a bucket operation. The operation may still have taken effect.
#[derive(Debug)]
pub enum BucketError {
    /// The object store returned an error.
    Store(Error),
    /// The operation timed out.
    TimedOut,
}

impl fmt::Display for BucketError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Store(error) => f.write_str(&summarize_error(&error.to_string())),
            Self::TimedOut => f.write_str("the request timed out"),
        }
    }
}

/// Shortens an error message. Object stores return an XML document, of which only `Code` and
/// `Message` are useful.
fn summarize_error(error: &str) -> String {
    let element = |name: &str| {
        let (_, rest) = error.split_once(&format!("<{name}>"))?;
        Some(rest.split_once("</")?.0)
    };
    match (element("Code"), element("Message")) {
        (Some(code), Some(message)) => format!("{code}: {message}"),
        _ => error.split('<').next().unwrap_or_default().chars().take(ERROR_CHARS_MAX).collect(),
    }
}

/// The maximum number of characters to keep of an error without those elements.
const ERROR_CHARS_MAX: usize = 400;

impl BucketError {
    /// Returns whether retrying cannot fix the error, as with missing permissions.
    pub fn is_permanent(&self, op: &str) -> bool {
        let Self::Store(error) = self else { return false };
        match error {
            Error::PermissionDenied { .. }
            | Error::Unauthenticated { .. }
            | Error::NotSupported { .. }
            | Error::NotImplemented { .. }
            | Error::UnknownConfigurationKey { .. }
            | Error::InvalidPath { .. } => true,
            // For a PUT, this means that the bucket itself does not exist.
            Error::NotFound { .. } => op == "create",
            other => {
                let mut cause = other.source();
                while let Some(error) = cause {
                    let io_kind = error.downcast_ref::<std::io::Error>().map(std::io::Error::kind);
                    if matches!(
                        io_kind,
                        Some(
                            ErrorKind::PermissionDenied
                                | ErrorKind::ReadOnlyFilesystem
                                | ErrorKind::NotADirectory
                        )
                    ) {
                        return true;
                    }
                    cause = error.source();
                }
                false
            }
        }
    }
}

impl BucketClient {
    /// Creates a client for a bucket URL or a directory path. Credentials and other options come
    /// from the provider's standard environment variables. Sends no request.
    ///
    /// # Errors
    /// Fails if the URL or the environment is invalid, or the directory cannot be created.
    pub fn open(name: &str, idle_timeout: Duration) -> std::result::Result<Self, OpenBucketError> {
        let store = open_store(name)
            .map_err(|cause| OpenBucketError { name: name.to_owned(), cause: Box::new(cause) })?;
        Ok(Self { name: name.to_owned(), store, idle_timeout })
    }

    /// Returns the bucket's name for use in messages.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Performs an operation. If the future is dropped, the outcome is unknown.
    pub async fn perform(&self, op: BucketOp) -> std::result::Result<BucketOutcome, BucketError> {
        let transfer = Duration::from_millis(BucketQueue::transfer_timeout_ms(op.known_size()));
        self.perform_within(op, self.idle_timeout + transfer).await
    }

    /// Like [`Self::perform`], with the given timeout for a PUT or a ranged GET.
    pub(super) async fn perform_within(
        &self,
        op: BucketOp,
        limit: Duration,
    ) -> std::result::Result<BucketOutcome, BucketError> {
        match op {
            BucketOp::Create { key, data } => {
                let (key, data) = (Path::from(key), PutPayload::from_iter(data));
                let put = self.store.put_opts(&key, data, PutMode::Create.into());
                match timeout(limit, put).await {
                    Ok(Ok(_)) => Ok(BucketOutcome::Done),
                    Ok(Err(Error::AlreadyExists { .. } | Error::Precondition { .. })) => {
                        Ok(BucketOutcome::Exists)
                    }
                    Ok(Err(error)) => Err(BucketError::Store(error)),
                    Err(_) => Err(BucketError::TimedOut),
                }
            }
            BucketOp::Get { key } => match self.get(&Path::from(key)).await {
                Err(BucketError::Store(Error::NotFound { .. })) => Ok(BucketOutcome::Absent),
                read => read,
            },
            BucketOp::Read { key, position, length } => {
                let range = position..position.saturating_add(length.into());
                match self.read(&Path::from(key), range, limit).await {
                    Err(BucketError::Store(Error::NotFound { .. })) => Ok(BucketOutcome::Absent),
                    read => read.map(BucketOutcome::Bytes),
                }
            }
            BucketOp::List { folder: dir } => {
                let mut found = self.store.list(Some(&Path::from(dir)));
                let mut keys = Vec::new();
                while let Some(object) = self.with_timeout(found.try_next()).await? {
                    keys.push(String::from(object.location));
                }
                keys.sort_unstable();
                Ok(BucketOutcome::Keys(keys))
            }
            BucketOp::Delete { key } => {
                match self.with_timeout(self.store.delete(&Path::from(key))).await {
                    Ok(()) | Err(BucketError::Store(Error::NotFound { .. })) => {
                        Ok(BucketOutcome::Done)
                    }
                    Err(trouble) => Err(trouble),
                }
            }
        }
    }

    /// Reads a range, which may lie beyond the end of a truncated object. Object stores reject such
    /// a range with an error that differs between providers, so the size is requested separately.
    async fn read(
        &self,
        key: &Path,
        range: std::ops::Range<u64>,
        limit: Duration,
    ) -> std::result::Result<bytes::Bytes, BucketError> {
        let position = range.start;
        let read = timeout(limit, self.store.get_range(key, range)).await;
        match read.map_err(|_| BucketError::TimedOut)?.map_err(BucketError::Store) {
            Err(BucketError::Store(error)) if !matches!(error, Error::NotFound { .. }) => {
                match self.with_timeout(self.store.head(key)).await {
                    Ok(object) if object.size <= position => Ok(bytes::Bytes::new()),
                    _ => Err(BucketError::Store(error)),
                }
            }
            read => read,
        }
    }

    async fn get(&self, key: &Path) -> std::result::Result<BucketOutcome, BucketError> {
        let object = self.with_timeout(self.store.get(key)).await?;
        let capacity = usize::try_from(object.meta.size.min(PREALLOCATE_BYTES_MAX)).unwrap_or(0);
        let mut bytes = BytesMut::with_capacity(capacity);
        let mut chunks = object.into_stream();
        while let Some(chunk) = self.with_timeout(chunks.try_next()).await? {
            bytes.extend_from_slice(&chunk);
        }
        Ok(BucketOutcome::Bytes(bytes.freeze()))
    }

    /// Awaits one step of an operation, subject to the timeout.
    async fn with_timeout<T>(
        &self,
        step: impl Future<Output = Result<T>>,
    ) -> std::result::Result<T, BucketError> {
        match timeout(self.idle_timeout, step).await {
            Ok(result) => result.map_err(BucketError::Store),
            Err(_) => Err(BucketError::TimedOut),
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn create(key: &str, data: &'static [u8]) -> BucketOp {
        BucketOp::Create { key: key.to_owned(), data: vec![Bytes::from_static(data)] }
    }

    #[tokio::test]
    async fn directory_bucket_supports_conditional_put_get_list_and_delete() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let name = dir.path().join("new/bucket").display().to_string();
        let bucket = BucketClient::open(&name, Duration::from_secs(10))
            .expect("open the directory as a bucket");
        let get = |key: &str| BucketOp::Get { key: key.to_owned() };
        let list = |dir: &str| BucketOp::List { folder: dir.to_owned() };
        let keys =
            |all: &[&str]| BucketOutcome::Keys(all.iter().map(|key| (*key).to_owned()).collect());
        for (op, outcome) in [
            (list("lives/a"), keys(&[])),
            (get("lives/a/2"), BucketOutcome::Absent),
            (create("lives/a/2", b"two"), BucketOutcome::Done),
            (create("lives/a/2", b"other"), BucketOutcome::Exists),
            (create("lives/a/1", b""), BucketOutcome::Done),
            (create("lives/ab/1", b"x"), BucketOutcome::Done),
            (get("lives/a/2"), BucketOutcome::Bytes(Bytes::from_static(b"two"))),
            (get("lives/a/1"), BucketOutcome::Bytes(Bytes::new())),
            (list("lives/a"), keys(&["lives/a/1", "lives/a/2"])),
            (BucketOp::Delete { key: "lives/a/1".to_owned() }, BucketOutcome::Done),
            (BucketOp::Delete { key: "lives/a/1".to_owned() }, BucketOutcome::Done),
            (list("lives/a"), keys(&["lives/a/2"])),
        ] {
            let done = bucket.perform(op.clone()).await;
            assert_eq!(done.ok().as_ref(), Some(&outcome), "{op:?}");
        }
    }

    #[tokio::test]
    async fn read_past_the_end_of_an_object_is_short() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let name = dir.path().display().to_string();
        let bucket = BucketClient::open(&name, Duration::from_secs(10)).expect("open the bucket");
        for (key, data) in [("empty", &b""[..]), ("short", b"abc")] {
            bucket.perform(create(key, data)).await.expect("create the object");
        }
        for (key, position, rest) in
            [("empty", 0, ""), ("short", 1, "bc"), ("short", 3, ""), ("short", 9, "")]
        {
            let read = BucketOp::Read { key: key.to_owned(), position, length: 8 };
            assert_eq!(bucket.perform(read).await.ok(), Some(BucketOutcome::Bytes(rest.into())));
        }
    }

    #[test]
    fn invalid_bucket_url_is_rejected() {
        for name in ["http://x/y", "s3://", "ftp://x"] {
            let open_error =
                BucketClient::open(name, Duration::ZERO).err().expect("rejected").to_string();
            assert!(open_error.starts_with(&format!("cannot use bucket {name}")), "{open_error}");
        }
    }

    #[test]
    fn xml_error_is_reduced_to_code_and_message() {
        let page =
            "403 Forbidden: <?xml?><Error><Code>AccessDenied</Code><Message>No.</Message></Error>";
        assert_eq!(summarize_error(page), "AccessDenied: No.");
        assert_eq!(summarize_error("501 Not Implemented: <html><p>Long."), "501 Not Implemented: ");
        assert_eq!(summarize_error("connection refused"), "connection refused");
    }
}
