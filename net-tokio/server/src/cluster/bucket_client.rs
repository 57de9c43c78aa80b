//! The bucket that all members of a cluster share: whatever the crate `object_store` can create
//! objects in, if they are not there yet.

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

/// The slowest that a bucket may be beyond its time for an operation of no size.
const BYTES_PER_SECOND: usize = 256 * 1024;

/// Objects are as large as they are; how long one may take is decided here and not by the client.
const CLIENT_TIMEOUT: &str = "1h";

/// Room made for an object before it comes at most.
const ROOM_BYTES_MAX: u64 = 8 * 1024 * 1024;

/// A bucket, by a name as people write it.
pub struct Bucket {
    name: String,
    store: Arc<dyn ObjectStore>,
    /// How long it may give no sign of life.
    patience: Duration,
}

/// Why it did not do an operation, or did not say that it has.
#[derive(Debug)]
pub enum Trouble {
    /// It said so.
    Refused(Error),
    /// It said nothing.
    Silent,
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused(error) => f.write_str(&in_short(&error.to_string())),
            Self::Silent => f.write_str("it gave no answer in time"),
        }
    }
}

/// What an error says. Stores answer with a page of XML, of which two elements are for people.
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

/// Letters of an error without such elements that are passed on.
const SAID_MAX: usize = 400;

impl Trouble {
    /// Whether it is none that passes: a bucket that never did anything else cannot be used.
    pub fn is_lasting(&self, op: &str) -> bool {
        let Self::Refused(error) = self else { return false };
        match error {
            Error::PermissionDenied { .. }
            | Error::Unauthenticated { .. }
            | Error::NotSupported { .. }
            | Error::NotImplemented { .. }
            | Error::UnknownConfigurationKey { .. }
            | Error::InvalidPath { .. } => true,
            // Of the bucket itself.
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
    /// A bucket by its address, or a folder by its path. What else a store needs is in the
    /// environment, under its makers' names. Nothing is asked of it yet.
    ///
    /// # Errors
    /// What is wrong with the address or the environment, or with the folder.
    pub fn open(name: &str, patience: Duration) -> std::result::Result<Self, String> {
        let refused =
            |error: &dyn fmt::Display| format!("the bucket {name} cannot be used: {error}");
        let (scheme, rest) = name.split_once("://").unwrap_or(("file", name));
        let (bucket, inside) = rest.split_once('/').unwrap_or((rest, ""));
        // It tries again by itself: what a repeated creation meets may be its own object.
        let retry = RetryConfig { max_retries: 0, ..RetryConfig::default() };
        let url = format!("{scheme}://{bucket}");
        let wait = ClientConfigKey::Timeout;
        let store: Result<Arc<dyn ObjectStore>> = match scheme {
            _ if bucket.is_empty() && scheme != "file" => return Err(refused(&"it has no name")),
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
                let reason = format!("{other}:// is none of s3://, gs://, az:// and abfss://");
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

    /// Performs an operation. Whoever drops it does not know whether it was done.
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

    /// The next sign of life.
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
    async fn a_folder_creates_an_object_once_and_lists_what_is_there() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let name = folder.path().join("new/bucket").display().to_string();
        let bucket = Bucket::open(&name, Duration::from_secs(10)).expect("a folder");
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
    fn what_is_no_bucket_is_refused_by_its_name() {
        for name in ["http://x/y", "s3://", "ftp://x"] {
            let refused = Bucket::open(name, Duration::ZERO).err().expect("refused");
            assert!(refused.starts_with(&format!("the bucket {name} cannot be used")), "{refused}");
        }
    }

    #[test]
    fn of_a_page_of_xml_only_the_reason_is_told() {
        let page =
            "403 Forbidden: <?xml?><Error><Code>AccessDenied</Code><Message>No.</Message></Error>";
        assert_eq!(in_short(page), "AccessDenied: No.");
        assert_eq!(in_short("501 Not Implemented: <html><p>Long."), "501 Not Implemented: ");
        assert_eq!(in_short("connection refused"), "connection refused");
    }
}
