//! The source of an issuer's keys: a file that is reloaded when it changes, or a URL that is
//! polled. If the source is unavailable, the cached keys stay in use.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use tokio::sync::Notify;
use tokio::time::Instant;

use super::jwk::{JsonWebKeySet, JwksError};
use super::jwt::Jwt;
use crate::config_error::InvalidConfig;
use crate::properties::PropertyScope;
use crate::tls::{self, TrustRoots};

/// The minimum interval between refreshes that are triggered by unknown key ids.
const REFRESH_INTERVAL_MIN: Duration = Duration::from_secs(10);

const URL: &str = "sasl.oauthbearer.jwks.endpoint.url";

/// The cached keys and their location.
#[derive(Debug)]
pub struct JwksSource {
    location: JwksLocation,
    cache: Mutex<JwksCache>,
}

#[derive(Debug, Default)]
struct JwksCache {
    keys: Arc<JsonWebKeySet>,
    /// The modification time of the file when it was last read, even if it was invalid.
    modified_time: Option<SystemTime>,
}

#[derive(Debug)]
enum JwksLocation {
    File(PathBuf),
    JwksEndpoint(JwksEndpoint),
}

#[derive(Debug)]
struct JwksEndpoint {
    url: String,
    roots: TrustRoots,
    refresh: Duration,
    retry: Duration,
    retry_max: Duration,
    /// Notified when a token has an unknown key id.
    refresh_requested: Notify,
}

impl JwksSource {
    /// Creates the source from a listener's properties. `options` are the options of its JAAS
    /// module.
    pub(super) fn read(
        scope: &PropertyScope<'_>,
        options: &PropertyScope<'_>,
    ) -> Result<Self, InvalidConfig> {
        let url = scope.get(URL).ok_or_else(|| {
            scope.invalid(URL, "is not set, but is required to verify token signatures")
        })?;
        let ms = |name: &str, default| {
            let name = format!("sasl.oauthbearer.jwks.endpoint.{name}.ms");
            scope.parsed(&name, default).map(Duration::from_millis)
        };
        let location = if let Some(path) = url.strip_prefix("file:") {
            // Accept both `file:///path` and `file:/path`.
            let path = path.strip_prefix("//").unwrap_or(path);
            JwksLocation::File(PathBuf::from(path))
        } else if url.starts_with("https://") || url.starts_with("http://") {
            if url.starts_with("http:") {
                tracing::warn!(
                    property = URL,
                    "the JWKS endpoint uses unencrypted HTTP, so an attacker on the network path \
                     can authenticate as any user; use an https:// URL"
                );
            }
            JwksLocation::JwksEndpoint(JwksEndpoint {
                url: url.to_owned(),
                roots: TrustRoots::read(options)?,
                refresh: ms("refresh", 3_600_000)?,
                retry: ms("retry.backoff", 100)?,
                retry_max: ms("retry.backoff.max", 10_000)?,
                refresh_requested: Notify::new(),
            })
        } else {
            return Err(scope.invalid(
                URL,
                format!("unsupported URL `{url}`; it must start with https://, http:// or file:"),
            ));
        };
        let mut cache = JwksCache::default();
        if let JwksLocation::File(path) = &location {
            cache.modified_time = modified_time(path);
            let keys = from_file(path);
            cache.keys = keys.map_err(|reason| {
                scope
                    .invalid(URL, format!("cannot load the JWKS file {}: {reason}", path.display()))
            })?;
        }
        Ok(Self { location, cache: Mutex::new(cache) })
    }

    /// Returns whether one of the keys signed the token.
    pub(super) fn verify(&self, token: &Jwt<'_>) -> bool {
        self.read_if_changed();
        let keys = Arc::clone(&self.cache().keys);
        let signed = keys.verify(token);
        if let (None, JwksLocation::JwksEndpoint(address)) = (signed, &self.location) {
            address.refresh_requested.notify_one();
        }
        signed.unwrap_or(false)
    }

    fn read_if_changed(&self) {
        let JwksLocation::File(path) = &self.location else { return };
        let modified = modified_time(path);
        let mut cache = self.cache();
        if modified == cache.modified_time {
            return;
        }
        cache.modified_time = modified;
        match from_file(path) {
            Ok(keys) => cache.keys = keys,
            Err(error) => {
                let path = path.display();
                let reason = error.to_string();
                tracing::error!(%path, reason, "failed to reload the JWKS file; using cached keys");
            }
        }
    }

    /// Reuses the keys of a previous source if it has the same URL.
    pub(crate) fn reuse(&self, previous: &Self) {
        let url = |keys: &Self| match &keys.location {
            JwksLocation::JwksEndpoint(JwksEndpoint { url, .. }) => Some(url.clone()),
            JwksLocation::File(_) => None,
        };
        if url(self).is_some() && url(self) == url(previous) {
            let keys = Arc::clone(&previous.cache().keys);
            self.cache().keys = keys;
        }
    }

    /// Returns whether any keys have been loaded. Until then, every token is rejected.
    pub fn has_keys(&self) -> bool {
        *self.cache().keys != JsonWebKeySet::default()
    }

    /// Returns whether the keys are fetched from a URL.
    pub(crate) fn is_remote(&self) -> bool {
        matches!(self.location, JwksLocation::JwksEndpoint(_))
    }

    /// Refreshes the keys from the URL in an endless loop. Blocks its thread during requests.
    pub async fn fetch(&self) {
        let JwksLocation::JwksEndpoint(address) = &self.location else { return };
        let JwksEndpoint { url, roots, refresh, retry, retry_max, refresh_requested } = address;
        let mut backoff = *retry;
        loop {
            let start = Instant::now();
            let fetched = tls::get(url, roots)
                .map_err(JwksError::Io)
                .and_then(|text| JsonWebKeySet::read(&text));
            match fetched {
                Ok(keys) => {
                    self.cache().keys = Arc::new(keys);
                    backoff = *retry;
                    let requested = async {
                        refresh_requested.notified().await;
                        tokio::time::sleep_until(start + REFRESH_INTERVAL_MIN).await;
                    };
                    tokio::select! {
                        biased;
                        () = requested => {}
                        () = tokio::time::sleep(*refresh) => {}
                    }
                }
                Err(error) => {
                    if backoff == *retry {
                        let reason = error.to_string();
                        if self.has_keys() {
                            tracing::error!(%url, reason, "failed to refresh JWKS; using cached keys");
                        } else {
                            tracing::error!(%url, reason, "failed to fetch JWKS; the broker is not ready until a retry succeeds");
                        }
                    }
                    tokio::time::sleep(backoff).await;
                    // At least 1 ms, so that the backoff grows and the thread does not spin.
                    backoff =
                        (backoff * 2).clamp(Duration::from_millis(1), (*retry_max).max(*retry));
                }
            }
        }
    }

    fn cache(&self) -> MutexGuard<'_, JwksCache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn from_file(path: &Path) -> Result<Arc<JsonWebKeySet>, JwksError> {
    let text = std::fs::read_to_string(path)?;
    JsonWebKeySet::read(&text).map(Arc::new)
}

fn modified_time(path: &Path) -> Option<SystemTime> {
    std::fs::metadata(path).ok()?.modified().ok()
}
