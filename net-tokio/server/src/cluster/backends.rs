//! Opens the object store that a bucket URL names: S3, Google Cloud Storage, Azure Blob Storage or
//! a local directory.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::list::PaginatedListStore;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{ClientConfigKey, Error, ObjectStore, RetryConfig};
use verdict_collections::ChunkMap;

use super::address::{BucketAddress, Location, Provider};
use super::credentials::RenewingCredentials;
use super::listing::{Backend, PagedListing};

/// Effectively disables the HTTP client's own timeout, because the bucket client applies timeouts
/// that allow for large objects.
const CLIENT_TIMEOUT: &str = "1h";

/// The reason why a store cannot be opened.
#[derive(Debug, thiserror::Error)]
pub(super) enum OpenFailure {
    #[error("the endpoint {0:?} does not start with https:// or http://")]
    InvalidEndpoint(String),
    #[error(transparent)]
    CreateDirectory(#[from] std::io::Error),
    #[error(transparent)]
    Postgres(#[from] super::postgres::InvalidUrl),
    #[error(transparent)]
    Store(#[from] Error),
    #[error(transparent)]
    InvalidPrefix(#[from] object_store::path::Error),
}

/// Returns the environment variables with lower-case names, as `object_store` parses them. Those
/// that start with `override_prefix` replace the variables without it.
fn variables(override_prefix: Option<&str>) -> Vec<(String, String)> {
    let all = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    let mut all: ChunkMap<String, String> = all.collect();
    let overrides = all.iter().filter_map(|(name, value)| {
        Some((name.strip_prefix(override_prefix?)?.to_owned(), value.clone()))
    });
    let overrides: ChunkMap<String, String> = overrides.collect();
    // These variables would take precedence over an override, or do not fit its key.
    if overrides.keys().any(|name| name.starts_with("AWS_ENDPOINT")) {
        all.remove("AWS_ENDPOINT_URL_S3");
    }
    if overrides.contains_key("AWS_ACCESS_KEY_ID") {
        all.remove("AWS_SESSION_TOKEN");
    }
    let is_for_store =
        |name: &str| ["AWS_", "GOOGLE_", "AZURE_"].iter().any(|it| name.starts_with(it));
    let all = all.into_iter().chain(overrides).filter(|(name, _)| is_for_store(name));
    let normalize = |(name, value): (String, String)| {
        let value = if name.contains("ENDPOINT") { without_login(&value) } else { value };
        (name.to_ascii_lowercase(), value)
    };
    all.map(normalize).collect()
}

/// Returns the URL of an HTTP endpoint without a user and a password. No client sends those, but their
/// errors repeat them.
fn without_login(endpoint: &str) -> String {
    let start = endpoint.find("://").map_or(0, |at| at + 3);
    match endpoint[start..].rsplit_once('@') {
        Some((login, rest)) if login.contains(':') => format!("{}{rest}", &endpoint[..start]),
        _ => endpoint.to_owned(),
    }
}

/// The inputs of a cloud store's builder.
struct CloudConfig<'a> {
    url: String,
    variables: Vec<(String, String)>,
    are_credentials_rejected: &'a Arc<AtomicBool>,
}

impl CloudConfig<'_> {
    /// Returns the options of the provider whose variables start with `prefix`.
    fn options<K: std::str::FromStr>(&self, prefix: &str) -> impl Iterator<Item = (K, &str)> {
        let own = self.variables.iter().filter(move |(name, _)| name.starts_with(prefix));
        own.filter_map(|(name, value)| Some((name.parse().ok()?, value.as_str())))
    }

    /// The core does the retrying, because it must know that a repeated conditional PUT may find
    /// its own object.
    fn retry() -> RetryConfig {
        RetryConfig { max_retries: 0, ..RetryConfig::default() }
    }

    /// Returns whether the bucket is in S3 Express One Zone, whose names have this suffix. The library
    /// then requests a session from Amazon, whatever the endpoint is.
    fn is_s3_express(&self) -> bool {
        let mut endpoints =
            self.variables.iter().filter(|(name, _)| name.starts_with("aws_endpoint"));
        self.url.ends_with("--x-s3")
            && endpoints.all(|(_, url)| {
                url.split('/').nth(2).is_some_and(|host| host.ends_with(".amazonaws.com"))
            })
    }

    fn s3(&self, prefix: Path) -> Result<Backend, OpenFailure> {
        let builder = AmazonS3Builder::new().with_s3_express(self.is_s3_express());
        let mut builder = (self.options("aws_"))
            .fold(builder, |builder, (key, value)| builder.with_config(key, value))
            .with_config(AmazonS3ConfigKey::Client(ClientConfigKey::Timeout), CLIENT_TIMEOUT)
            .with_url(&self.url)
            .with_retry(Self::retry());
        let endpoint = [AmazonS3ConfigKey::S3Endpoint, AmazonS3ConfigKey::Endpoint]
            .iter()
            .find_map(|key| builder.get_config_value(key));
        let has_scheme = |url: &str| {
            ["https://", "http://"].iter().any(|it| url.to_ascii_lowercase().starts_with(it))
        };
        if let Some(endpoint) = endpoint.filter(|url| !has_scheme(url)) {
            return Err(OpenFailure::InvalidEndpoint(endpoint));
        }
        if builder.get_config_value(&AmazonS3ConfigKey::AccessKeyId).is_none() {
            let plain = builder.clone();
            let provider = move || Ok(Arc::clone(plain.clone().build()?.credentials()));
            let credentials = RenewingCredentials::wrap(provider, self.are_credentials_rejected)?;
            builder = builder.with_credentials(credentials);
        }
        Ok(cloud_backend(builder.build()?, prefix, !self.is_s3_express()))
    }

    fn gcs(&self, prefix: Path) -> Result<Backend, OpenFailure> {
        let builder = (self.options("google_"))
            .fold(GoogleCloudStorageBuilder::from_env(), |builder, (key, value)| {
                builder.with_config(key, value)
            })
            .with_config(GoogleConfigKey::Client(ClientConfigKey::Timeout), CLIENT_TIMEOUT)
            .with_url(&self.url)
            .with_retry(Self::retry());
        let plain = builder.clone();
        let provider = move || Ok(Arc::clone(plain.clone().build()?.credentials()));
        let credentials = RenewingCredentials::wrap(provider, self.are_credentials_rejected)?;
        Ok(cloud_backend(builder.with_credentials(credentials).build()?, prefix, true))
    }

    fn azure(&self, prefix: Path) -> Result<Backend, OpenFailure> {
        let builder = (self.options("azure_"))
            .fold(MicrosoftAzureBuilder::from_env(), |builder, (key, value)| {
                builder.with_config(key, value)
            })
            .with_config(AzureConfigKey::Client(ClientConfigKey::Timeout), CLIENT_TIMEOUT)
            .with_url(&self.url)
            .with_retry(Self::retry());
        let plain = builder.clone();
        let provider = move || Ok(Arc::clone(plain.clone().build()?.credentials()));
        let credentials = RenewingCredentials::wrap(provider, self.are_credentials_rejected)?;
        let is_emulator = builder.get_config_value(&AzureConfigKey::UseEmulator);
        let supports_start = is_emulator.is_none_or(|value| value == "false");
        Ok(cloud_backend(builder.with_credentials(credentials).build()?, prefix, supports_start))
    }
}

fn cloud_backend(
    store: impl ObjectStore + PaginatedListStore,
    prefix: Path,
    supports_start: bool,
) -> Backend {
    let store = Arc::new(store);
    let whole: Arc<dyn ObjectStore> = store.clone();
    Backend {
        store: Arc::new(PrefixStore::new(whole, prefix.clone())),
        pages: Some(PagedListing { store, prefix, supports_start }),
    }
}

/// Creates the store for a cloud bucket or a directory. Sends no request.
pub(super) fn open_store(
    address: &BucketAddress,
    variable_prefix: Option<&str>,
    are_credentials_rejected: &Arc<AtomicBool>,
) -> Result<Backend, OpenFailure> {
    match &address.location {
        Location::Directory(root) => {
            crate::storage::private_files::create_root(root)?;
            let store = Arc::new(LocalFileSystem::new_with_prefix(root)?.with_fsync(true));
            Ok(Backend { store, pages: None })
        }
        Location::Cloud { provider, bucket, prefix } => {
            let variables = variables(variable_prefix);
            let config = CloudConfig { url: bucket.clone(), variables, are_credentials_rejected };
            let prefix = Path::parse(prefix)?;
            match provider {
                Provider::Amazon => config.s3(prefix),
                Provider::Google => config.gcs(prefix),
                Provider::Azure => config.azure(prefix),
            }
        }
        Location::Database(_) => unreachable!("a database is no object store"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoint_loses_only_its_login() {
        for endpoint in ["http://u:a/b@c@h:1/x", "http://h:1/x"] {
            assert_eq!(without_login(endpoint), "http://h:1/x");
        }
    }

    #[test]
    fn name_does_not_select_s3_express_at_another_provider() {
        let is_express = |endpoint: Option<&str>| {
            CloudConfig {
                url: "s3://journal--euc1-az1--x-s3".to_owned(),
                variables: endpoint
                    .map(|url| ("aws_endpoint".to_owned(), url.to_owned()))
                    .into_iter()
                    .collect(),
                are_credentials_rejected: &Arc::default(),
            }
            .is_s3_express()
        };
        assert!(is_express(None));
        assert!(!is_express(Some("http://127.0.0.1:9000")));
    }
}
