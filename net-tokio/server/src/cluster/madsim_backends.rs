//! Replaces the cloud and file backends in `madsim` builds, where the test provides the store.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use object_store::ObjectStore;
use verdict_collections::ChunkMap;

use super::address::BucketAddress;
use super::listing::Backend;

thread_local! {
    /// The stores by bucket URL. madsim runs each simulation on its own thread, so concurrent
    /// simulations do not share a store.
    static STORES: RefCell<ChunkMap<String, Arc<dyn ObjectStore>>> = RefCell::default();
}

/// The reason why a store cannot be opened.
#[derive(Debug, thiserror::Error)]
#[error("no store is registered for this URL in the simulation")]
pub(super) struct OpenFailure;

/// Makes the brokers of the current simulation use `store` if their `verdict.bucket` is `url`.
pub fn register_store(url: &str, store: Arc<dyn ObjectStore>) {
    STORES.with_borrow_mut(|stores| stores.insert(url.to_owned(), store));
}

/// Returns the store that is registered for a bucket URL.
pub(super) fn open_store(
    address: &BucketAddress,
    _variable_prefix: Option<&str>,
    _are_credentials_rejected: &Arc<AtomicBool>,
) -> Result<Backend, OpenFailure> {
    let store = STORES
        .with_borrow(|stores| stores.get(&address.to_string()).cloned())
        .ok_or(OpenFailure)?;
    Ok(Backend { store, pages: None })
}
