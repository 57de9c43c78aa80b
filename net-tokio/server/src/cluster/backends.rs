//! Opens the object store that a bucket URL names: S3, Google Cloud Storage, Azure Blob Storage or
//! a local directory.

use std::sync::Arc;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{ClientConfigKey, Error, ObjectStore, RetryConfig};

/// Effectively disables the HTTP client's own timeout, because the bucket client applies timeouts
/// that allow for large objects.
const CLIENT_TIMEOUT: &str = "1h";

/// The reason why a store cannot be opened.
#[derive(Debug, thiserror::Error)]
pub(super) enum OpenFailure {
    #[error("the URL has no bucket name")]
    MissingBucketName,
    #[error("unsupported scheme {0}://; use s3://, gs://, az:// or abfss://")]
    UnsupportedScheme(String),
    #[error(transparent)]
    CreateDirectory(#[from] std::io::Error),
    #[error(transparent)]
    Store(#[from] Error),
    #[error(transparent)]
    InvalidPrefix(#[from] object_store::path::Error),
}

/// Creates the store for a bucket URL or a directory path. Sends no request.
pub(super) fn open_store(name: &str) -> Result<Arc<dyn ObjectStore>, OpenFailure> {
    let (scheme, rest) = name.split_once("://").unwrap_or(("file", name));
    let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
    // The core does the retrying, because it must know that a repeated conditional PUT may find
    // its own object.
    let retry = RetryConfig { max_retries: 0, ..RetryConfig::default() };
    let url = format!("{scheme}://{bucket}");
    let timeout_key = ClientConfigKey::Timeout;
    let store: object_store::Result<Arc<dyn ObjectStore>> = match scheme {
        _ if bucket.is_empty() && scheme != "file" => {
            return Err(OpenFailure::MissingBucketName);
        }
        "file" => {
            let dir = std::path::Path::new(rest);
            std::fs::create_dir_all(dir)?;
            LocalFileSystem::new_with_prefix(dir).map(|store| Arc::new(store.with_fsync(true)) as _)
        }
        "s3" => AmazonS3Builder::from_env()
            .with_config(AmazonS3ConfigKey::Client(timeout_key), CLIENT_TIMEOUT)
            .with_url(url)
            .with_retry(retry)
            .build()
            .map(|store| Arc::new(store) as _),
        "gs" => GoogleCloudStorageBuilder::from_env()
            .with_config(GoogleConfigKey::Client(timeout_key), CLIENT_TIMEOUT)
            .with_url(url)
            .with_retry(retry)
            .build()
            .map(|store| Arc::new(store) as _),
        "az" | "abfs" | "abfss" => MicrosoftAzureBuilder::from_env()
            .with_config(AzureConfigKey::Client(timeout_key), CLIENT_TIMEOUT)
            .with_url(url)
            .with_retry(retry)
            .build()
            .map(|store| Arc::new(store) as _),
        other => return Err(OpenFailure::UnsupportedScheme(other.to_owned())),
    };
    let store = store?;
    let prefix = prefix.trim_matches('/');
    if scheme == "file" || prefix.is_empty() {
        return Ok(store);
    }
    Ok(Arc::new(PrefixStore::new(store, Path::parse(prefix)?)))
}
