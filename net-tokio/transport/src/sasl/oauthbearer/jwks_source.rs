//! The source of an issuer's keys: a file that is reloaded when it changes, or a URL that is
//! polled. If the source is unavailable, the cached keys stay in use.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use tokio::sync::Notify;
use tokio::time::Instant;

use super::jwk::KeySet;
use super::jwt::Token;
use crate::config_error::Refusal;
use crate::properties::Scope;
use crate::tls::{self, Roots};

/// The minimum interval between refreshes that are triggered by unknown key ids.
const REST_MIN: Duration = Duration::from_secs(10);

const URL: &str = "sasl.oauthbearer.jwks.endpoint.url";

/// The cached keys and their location.
#[derive(Debug)]
pub struct Keys {
    place: Place,
    known: Mutex<Known>,
}

#[derive(Debug, Default)]
struct Known {
    keys: Arc<KeySet>,
    /// The modification time of the file when it was last read, even if it was invalid.
    written: Option<SystemTime>,
}

#[derive(Debug)]
enum Place {
    File(PathBuf),
    Address(Address),
}

#[derive(Debug)]
struct Address {
    url: String,
    roots: Roots,
    refresh: Duration,
    retry: Duration,
    retry_max: Duration,
    /// Notified when a token has an unknown key id.
    is_wanted: Notify,
}

impl Keys {
    /// Creates the source from a listener's properties. `options` are the options of its JAAS
    /// module.
    pub(super) fn read(scope: &Scope<'_>, options: &Scope<'_>) -> Result<Self, Refusal> {
        let url = scope.get(URL).ok_or_else(|| {
            scope.refuse(URL, "is not set, but is required to verify token signatures")
        })?;
        let ms = |name: &str, default| {
            let name = format!("sasl.oauthbearer.jwks.endpoint.{name}.ms");
            scope.parsed(&name, default).map(Duration::from_millis)
        };
        let place = if let Some(path) = url.strip_prefix("file:") {
            // Accept both `file:///path` and `file:/path`.
            let path = path.strip_prefix("//").unwrap_or(path);
            Place::File(PathBuf::from(path))
        } else if url.starts_with("https://") || url.starts_with("http://") {
            if url.starts_with("http:") {
                tracing::warn!(
                    property = URL,
                    "the JWKS endpoint uses unencrypted HTTP, so an attacker on the network path \
                     can authenticate as any user; use an https:// URL"
                );
            }
            Place::Address(Address {
                url: url.to_owned(),
                roots: Roots::read(options)?,
                refresh: ms("refresh", 3_600_000)?,
                retry: ms("retry.backoff", 100)?,
                retry_max: ms("retry.backoff.max", 10_000)?,
                is_wanted: Notify::new(),
            })
        } else {
            return Err(scope.refuse(
                URL,
                format!("unsupported URL `{url}`; it must start with https://, http:// or file:"),
            ));
        };
        let mut known = Known::default();
        if let Place::File(path) = &place {
            known.written = written(path);
            let keys = from_file(path);
            known.keys = keys.map_err(|reason| {
                scope.refuse(URL, format!("cannot load the JWKS file {}: {reason}", path.display()))
            })?;
        }
        Ok(Self { place, known: Mutex::new(known) })
    }

    /// Returns whether one of the keys signed the token.
    pub(super) fn have_signed(&self, token: &Token<'_>) -> bool {
        self.read_if_changed();
        let keys = Arc::clone(&self.known().keys);
        let signed = keys.have_signed(token);
        if let (None, Place::Address(address)) = (signed, &self.place) {
            address.is_wanted.notify_one();
        }
        signed.unwrap_or(false)
    }

    fn read_if_changed(&self) {
        let Place::File(path) = &self.place else { return };
        let written = written(path);
        let mut known = self.known();
        if written == known.written {
            return;
        }
        known.written = written;
        match from_file(path) {
            Ok(keys) => known.keys = keys,
            Err(reason) => {
                let path = path.display();
                tracing::error!(%path, reason, "failed to reload the JWKS file; using cached keys");
            }
        }
    }

    /// Reuses the keys of a previous source if it has the same URL.
    pub(crate) fn keep(&self, before: &Self) {
        let url = |keys: &Self| match &keys.place {
            Place::Address(Address { url, .. }) => Some(url.clone()),
            Place::File(_) => None,
        };
        if url(self).is_some() && url(self) == url(before) {
            let keys = Arc::clone(&before.known().keys);
            self.known().keys = keys;
        }
    }

    /// Returns whether the keys are fetched from a URL.
    pub(crate) fn are_remote(&self) -> bool {
        matches!(self.place, Place::Address(_))
    }

    /// Refreshes the keys from the URL in an endless loop. Blocks its thread during requests.
    pub async fn fetch(&self) {
        let Place::Address(address) = &self.place else { return };
        let Address { url, roots, refresh, retry, retry_max, is_wanted } = address;
        let mut rest = *retry;
        loop {
            let began = Instant::now();
            let fetched = tls::get(url, roots).and_then(|text| KeySet::read(&text));
            match fetched {
                Ok(keys) => {
                    self.known().keys = Arc::new(keys);
                    rest = *retry;
                    let soon = async {
                        is_wanted.notified().await;
                        tokio::time::sleep_until(began + REST_MIN).await;
                    };
                    tokio::select! {
                        biased;
                        () = soon => {}
                        () = tokio::time::sleep(*refresh) => {}
                    }
                }
                Err(reason) => {
                    if rest == *retry {
                        tracing::error!(%url, reason, "failed to refresh JWKS; using cached keys");
                    }
                    tokio::time::sleep(rest).await;
                    // At least 1 ms, so that the backoff grows and the thread does not spin.
                    rest = (rest * 2).clamp(Duration::from_millis(1), (*retry_max).max(*retry));
                }
            }
        }
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn from_file(path: &Path) -> Result<Arc<KeySet>, String> {
    let text = std::fs::read_to_string(path).map_err(|error| error.to_string())?;
    KeySet::read(&text).map(Arc::new)
}

fn written(path: &Path) -> Option<SystemTime> {
    std::fs::metadata(path).ok()?.modified().ok()
}
