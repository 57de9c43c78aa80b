//! The client for the bucket that all brokers of a cluster share. The bucket is a local directory
//! or an object store for which `object_store` supports conditional PUTs.

use std::error::Error as _;
use std::fmt;
use std::io::ErrorKind;
use std::path::Path as Folder;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures_util::TryStreamExt;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{
    ClientConfigKey, Error, ObjectStore, ObjectStoreExt, PutMode, PutPayload, Result, RetryConfig,
};
use tokio::time::timeout;
use verdict_core::cluster::{BucketOp, BucketOutcome};

/// The minimum expected transfer rate. It extends the timeout of a PUT in proportion to its size.
const BYTES_PER_SECOND: usize = 256 * 1024;

/// Effectively disables the HTTP client's own timeout, because this module applies timeouts that
/// allow for large objects.
const CLIENT_TIMEOUT: &str = "1h";

/// The maximum buffer size to preallocate for a GET.
const ROOM_BYTES_MAX: u64 = 8 * 1024 * 1024;

/// A client for one bucket.
pub struct Bucket {
    name: String,
    store: Arc<dyn ObjectStore>,
    /// The maximum time that an operation may go without progress.
    patience: Duration,
}

/// The failure of a bucket operation. The operation may still have taken effect.
#[derive(Debug)]
pub enum Trouble {
    /// The object store returned an error.
    Refused(Error),
    /// The operation timed out.
    Silent,
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused(error) => f.write_str(&in_short(&error.to_string())),
            Self::Silent => f.write_str("the request timed out"),
        }
    }
}

/// Shortens an error message. Object stores return an XML document, of which only `Code` and
/// `Message` are useful.
fn in_short(error: &str) -> String {
    let element = |name: &str| {
        let (_, rest) = error.split_once(&format!("<{name}>"))?;
        Some(rest.split_once("</")?.0)
    };
    match (element("Code"), element("Message")) {
        (Some(code), Some(message)) => format!("{code}: {message}"),
        _ => error.split('<').next().unwrap_or_default().chars().take(SAID_MAX).collect(),
    }
}

/// The maximum number of characters to keep of an error without those elements.
const SAID_MAX: usize = 400;

impl Trouble {
    /// Returns whether retrying cannot fix the error, as with missing permissions.
    pub fn is_lasting(&self, op: &str) -> bool {
        let Self::Refused(error) = self else { return false };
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
                    let of_disk = error.downcast_ref::<std::io::Error>().map(std::io::Error::kind);
                    if matches!(
                        of_disk,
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

impl Bucket {
    /// Creates a client for a bucket URL or a directory path. Credentials and other options come
    /// from the provider's standard environment variables. Sends no request.
    ///
    /// # Errors
    /// Fails if the URL or the environment is invalid, or the directory cannot be created.
    pub fn open(name: &str, patience: Duration) -> std::result::Result<Self, String> {
        let refused = |error: &dyn fmt::Display| format!("cannot use bucket {name}: {error}");
        let (scheme, rest) = name.split_once("://").unwrap_or(("file", name));
        let (bucket, inside) = rest.split_once('/').unwrap_or((rest, ""));
        // The core does the retrying, because it must know that a repeated conditional PUT may find
        // its own object.
        let retry = RetryConfig { max_retries: 0, ..RetryConfig::default() };
        let url = format!("{scheme}://{bucket}");
        let wait = ClientConfigKey::Timeout;
        let store: Result<Arc<dyn ObjectStore>> = match scheme {
            _ if bucket.is_empty() && scheme != "file" => {
                return Err(refused(&"the URL has no bucket name"));
            }
            "file" => {
                let folder = Folder::new(rest);
                std::fs::create_dir_all(folder).map_err(|error| refused(&error))?;
                LocalFileSystem::new_with_prefix(folder)
                    .map(|store| Arc::new(store.with_fsync(true)) as _)
            }
            "s3" => AmazonS3Builder::from_env()
                .with_config(AmazonS3ConfigKey::Client(wait), CLIENT_TIMEOUT)
                .with_url(url)
                .with_retry(retry)
                .build()
                .map(|store| Arc::new(store) as _),
            "gs" => GoogleCloudStorageBuilder::from_env()
                .with_config(GoogleConfigKey::Client(wait), CLIENT_TIMEOUT)
                .with_url(url)
                .with_retry(retry)
                .build()
                .map(|store| Arc::new(store) as _),
            "az" | "abfs" | "abfss" => MicrosoftAzureBuilder::from_env()
                .with_config(AzureConfigKey::Client(wait), CLIENT_TIMEOUT)
                .with_url(url)
                .with_retry(retry)
                .build()
                .map(|store| Arc::new(store) as _),
            other => {
                let reason =
                    format!("unsupported scheme {other}://; use s3://, gs://, az:// or abfss://");
                return Err(refused(&reason));
            }
        };
        let store = store.map_err(|error| refused(&error))?;
        let inside = inside.trim_matches('/');
        let store = if scheme == "file" || inside.is_empty() {
            store
        } else {
            let inside = Path::parse(inside).map_err(|error| refused(&error))?;
            Arc::new(PrefixStore::new(store, inside))
        };
        Ok(Self { name: name.to_owned(), store, patience })
    }

    /// Returns the bucket's name for use in messages.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Performs an operation. If the future is dropped, the outcome is unknown.
    pub async fn perform(&self, op: BucketOp) -> std::result::Result<BucketOutcome, Trouble> {
        match op {
            BucketOp::Create { key, data } => {
                let size: usize = data.iter().map(bytes::Bytes::len).sum();
                let time = Duration::from_secs((size / BYTES_PER_SECOND) as u64);
                let (key, data) = (Path::from(key), PutPayload::from_iter(data));
                let put = self.store.put_opts(&key, data, PutMode::Create.into());
                match timeout(self.patience + time, put).await {
                    Ok(Ok(_)) => Ok(BucketOutcome::Done),
                    Ok(Err(Error::AlreadyExists { .. } | Error::Precondition { .. })) => {
                        Ok(BucketOutcome::Exists)
                    }
                    Ok(Err(error)) => Err(Trouble::Refused(error)),
                    Err(_) => Err(Trouble::Silent),
                }
            }
            BucketOp::Get { key } => match self.get(&Path::from(key)).await {
                Err(Trouble::Refused(Error::NotFound { .. })) => Ok(BucketOutcome::Absent),
                read => read,
            },
            BucketOp::Read { key, position, length } => {
                let range = position..position.saturating_add(length.into());
                match self.next(self.store.get_range(&Path::from(key), range)).await {
                    Ok(bytes) => Ok(BucketOutcome::Bytes(bytes)),
                    Err(Trouble::Refused(Error::NotFound { .. })) => Ok(BucketOutcome::Absent),
                    Err(trouble) => Err(trouble),
                }
            }
            BucketOp::List { folder } => {
                let mut found = self.store.list(Some(&Path::from(folder)));
                let mut keys = Vec::new();
                while let Some(object) = self.next(found.try_next()).await? {
                    keys.push(String::from(object.location));
                }
                keys.sort_unstable();
                Ok(BucketOutcome::Keys(keys))
            }
            BucketOp::Delete { key } => {
                match self.next(self.store.delete(&Path::from(key))).await {
                    Ok(()) | Err(Trouble::Refused(Error::NotFound { .. })) => {
                        Ok(BucketOutcome::Done)
                    }
                    Err(trouble) => Err(trouble),
                }
            }
        }
    }

    async fn get(&self, key: &Path) -> std::result::Result<BucketOutcome, Trouble> {
        let object = self.next(self.store.get(key)).await?;
        let room = usize::try_from(object.meta.size.min(ROOM_BYTES_MAX)).unwrap_or(0);
        let mut bytes = BytesMut::with_capacity(room);
        let mut pieces = object.into_stream();
        while let Some(piece) = self.next(pieces.try_next()).await? {
            bytes.extend_from_slice(&piece);
        }
        Ok(BucketOutcome::Bytes(bytes.freeze()))
    }

    /// Awaits one step of an operation, subject to the timeout.
    async fn next<T>(
        &self,
        sign: impl Future<Output = Result<T>>,
    ) -> std::result::Result<T, Trouble> {
        match timeout(self.patience, sign).await {
            Ok(came) => came.map_err(Trouble::Refused),
            Err(_) => Err(Trouble::Silent),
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
        let folder = tempfile::tempdir().expect("a temporary directory");
        let name = folder.path().join("new/bucket").display().to_string();
        let bucket =
            Bucket::open(&name, Duration::from_secs(10)).expect("open the directory as a bucket");
        let get = |key: &str| BucketOp::Get { key: key.to_owned() };
        let list = |folder: &str| BucketOp::List { folder: folder.to_owned() };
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

    #[test]
    fn invalid_bucket_url_is_rejected() {
        for name in ["http://x/y", "s3://", "ftp://x"] {
            let refused = Bucket::open(name, Duration::ZERO).err().expect("refused");
            assert!(refused.starts_with(&format!("cannot use bucket {name}")), "{refused}");
        }
    }

    #[test]
    fn xml_error_is_reduced_to_code_and_message() {
        let page =
            "403 Forbidden: <?xml?><Error><Code>AccessDenied</Code><Message>No.</Message></Error>";
        assert_eq!(in_short(page), "AccessDenied: No.");
        assert_eq!(in_short("501 Not Implemented: <html><p>Long."), "501 Not Implemented: ");
        assert_eq!(in_short("connection refused"), "connection refused");
    }
}
