//! Nobody asks over HTTP in a simulated network.

use std::sync::Arc;

use tokio::sync::watch;
use verdict_transport::runtime::Worker;

use crate::error::ServeError;
use crate::network::connection::Shared;

/// Where clients reach the broker.
pub(crate) struct About {
    pub(crate) bootstrap: String,
    pub(crate) is_open: bool,
}

/// Refuses to listen.
#[expect(clippy::unused_async, reason = "it is as where there is HTTP")]
pub(crate) async fn start(
    address: &str,
    _shared: Arc<Shared>,
    _ready: watch::Receiver<bool>,
    _about: About,
) -> Result<Worker, ServeError> {
    let error = std::io::Error::from(std::io::ErrorKind::Unsupported);
    Err(ServeError::Listen { address: address.to_owned(), error })
}
