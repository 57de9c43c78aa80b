//! Where an issuer's keys come from: a file that is read again when it changes, or an address that is
//! asked again and again. While neither can be had, the keys of before hold.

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

/// Time between two requests at least, however many tokens name keys that are not known.
const REST_MIN: Duration = Duration::from_secs(10);

const URL: &str = "sasl.oauthbearer.jwks.endpoint.url";

/// The keys, and their place.
#[derive(Debug)]
pub struct Keys {
    place: Place,
    known: Mutex<Known>,
}

#[derive(Debug, Default)]
struct Known {
    keys: Arc<KeySet>,
    /// When the file was written that was read last, whether it could be used or not.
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
    /// Told when a token names a key that is not known.
    is_wanted: Notify,
}

impl Keys {
    /// By the properties of a listener; `options` are those of its JAAS line.
    pub(super) fn read(scope: &Scope<'_>, options: &Scope<'_>) -> Result<Self, Refusal> {
        let url = scope.get(URL).ok_or_else(|| {
            scope.refuse(URL, "is not set, so there are no keys to check tokens with")
        })?;
        let ms = |name: &str, default| {
            let name = format!("sasl.oauthbearer.jwks.endpoint.{name}.ms");
            scope.parsed(&name, default).map(Duration::from_millis)
        };
        let place = if let Some(path) = url.strip_prefix("file:") {
            // Three slashes or one.
            let path = path.strip_prefix("//").unwrap_or(path);
            Place::File(PathBuf::from(path))
        } else if url.starts_with("https://") || url.starts_with("http://") {
            if url.starts_with("http:") {
                tracing::warn!(
                    "{URL} is not encrypted: whoever is on the way to it can log in as anybody"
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
            return Err(scope.refuse(URL, format!("`{url}` begins with neither https: nor file:")));
        };
        let mut known = Known::default();
        if let Place::File(path) = &place {
            known.written = written(path);
            let keys = from_file(path);
            known.keys =
                keys.map_err(|reason| scope.refuse(URL, format!("{}: {reason}", path.display())))?;
        }
        Ok(Self { place, known: Mutex::new(known) })
    }

    /// Whether one of them has signed a token.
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
                tracing::error!("{path}: {reason}; the keys of before hold");
            }
        }
    }

    /// Takes over those of another one, if they come from the same address.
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

    /// Whether they have to be fetched.
    pub(crate) fn are_remote(&self) -> bool {
        matches!(self.place, Place::Address(_))
    }

    /// Fetches them for ever. Blocks its thread.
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
                        tracing::error!("no keys from {url}: {reason}; those of before hold");
                    }
                    tokio::time::sleep(rest).await;
                    // Not zero, so that it grows, and the thread rests.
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
