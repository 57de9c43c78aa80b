//! Renews temporary credentials in the background.
//!
//! The providers of `object_store` renew credentials within a request. All requests then wait for
//! the provider, and fail with it although the previous credentials are still valid. A slow provider
//! would cost the broker its lease.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::future::BoxFuture;
use object_store::{CredentialProvider, Error, Result};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::bucket_error::{NO_CREDENTIALS, full_text};

/// The minimum interval between two calls of the provider. The provider has its own cache, and
/// sends a request only in the last minutes before the credentials expire.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The same interval while the store rejects the credentials.
const REJECTED_CHECK_INTERVAL: Duration = Duration::from_millis(200);
const PROVIDER_TIMEOUT: Duration = Duration::from_secs(10);
/// After this time without a request, the cached credentials may have expired unnoticed.
const IDLE_TIME_MAX: Duration = Duration::from_secs(60);
const LOG_INTERVAL: Duration = Duration::from_secs(10);

pub(super) type Provider<T> = Arc<dyn CredentialProvider<Credential = T>>;

/// Serves the most recent credentials of a provider without waiting for it.
pub(super) struct RenewingCredentials<T>(Arc<Shared<T>>);

struct Shared<T> {
    /// Creates a provider with an empty cache.
    new_provider: Box<dyn Fn() -> Result<Provider<T>> + Send + Sync>,
    /// Set when the store rejects credentials, which the provider may still consider valid.
    is_rejected: Arc<AtomicBool>,
    state: Mutex<RenewalState<T>>,
    /// `None` until the provider has responded. An error never replaces credentials.
    current: watch::Sender<Option<std::result::Result<Arc<T>, String>>>,
}

struct RenewalState<T> {
    /// `None` while a renewal is in progress.
    provider: Option<Provider<T>>,
    checked_at: Option<Instant>,
    logged_at: Option<Instant>,
}

impl<T: Send + Sync + 'static> RenewingCredentials<T> {
    pub(super) fn wrap(
        new_provider: impl Fn() -> Result<Provider<T>> + Send + Sync + 'static,
        is_rejected: &Arc<AtomicBool>,
    ) -> Result<Provider<T>> {
        let state =
            RenewalState { provider: Some(new_provider()?), checked_at: None, logged_at: None };
        Ok(Arc::new(Self(Arc::new(Shared {
            new_provider: Box::new(new_provider),
            is_rejected: Arc::clone(is_rejected),
            state: Mutex::new(state),
            current: watch::Sender::new(None),
        }))))
    }

    fn start_renewal_if_due(&self) {
        let mut state = self.0.state.lock().unwrap_or_else(PoisonError::into_inner);
        let age = state.checked_at.map_or(Duration::MAX, |at| at.elapsed());
        let is_rejected = self.0.is_rejected.load(Ordering::Relaxed);
        let is_due = age >= if is_rejected { REJECTED_CHECK_INTERVAL } else { CHECK_INTERVAL };
        let Some(provider) = state.provider.take_if(|_| is_due) else { return };
        if age >= IDLE_TIME_MAX {
            self.0.current.send_replace(None);
        }
        // A separate task is not cancelled with the request that started it.
        tokio::spawn(Arc::clone(&self.0).renew(provider));
    }
}

impl<T> Shared<T> {
    async fn renew(self: Arc<Self>, mut provider: Provider<T>) {
        if self.is_rejected.swap(false, Ordering::Relaxed) {
            provider = (self.new_provider)().unwrap_or(provider);
        }
        let result = match timeout(PROVIDER_TIMEOUT, provider.get_credential()).await {
            Ok(result) => result.map_err(|error| full_text(&error)),
            Err(_) => Err("the provider did not respond".to_owned()),
        };
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        (state.provider, state.checked_at) = (Some(provider), Some(Instant::now()));
        let has_credentials = matches!(*self.current.borrow(), Some(Ok(_)));
        match result {
            Err(error) if has_credentials => {
                if state.logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
                    state.logged_at = Some(Instant::now());
                    tracing::warn!(
                        error,
                        "failed to renew bucket credentials; using the previous ones"
                    );
                }
            }
            result => drop(self.current.send_replace(Some(result))),
        }
    }
}

impl<T: Send + Sync + 'static> CredentialProvider for RenewingCredentials<T> {
    type Credential = T;

    // The signature that `async_trait` generates.
    fn get_credential<'this, 'future>(&'this self) -> BoxFuture<'future, Result<Arc<T>>>
    where
        'this: 'future,
        Self: 'future,
    {
        Box::pin(async {
            self.start_renewal_if_due();
            let mut updates = self.0.current.subscribe();
            let current = updates.wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
            let current = current.expect("the sender outlives this call");
            current.map_err(|cause| Error::Generic {
                store: "credentials",
                source: format!("{NO_CREDENTIALS}: {cause}").into(),
            })
        })
    }
}

impl<T> fmt::Debug for RenewingCredentials<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RenewingCredentials")
    }
}
