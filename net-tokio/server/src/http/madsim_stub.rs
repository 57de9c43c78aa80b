//! A stub for `madsim` builds, which have no HTTP endpoint.

use std::sync::Arc;

use tokio::sync::watch;
use verdict_transport::runtime::WorkerHandle;

use crate::error::ServeError;
use crate::network::connection::ConnectionContext;
use crate::network::listener_state::ListenerStates;

/// The client connection details that the console shows.
pub(crate) struct BootstrapInfo {
    pub(crate) bootstrap: String,
    pub(crate) is_plaintext: bool,
    pub(crate) has_authorizer: bool,
    pub(crate) is_public: bool,
    pub(crate) shows_records: bool,
    /// The host names under which users are authenticated and records are shown.
    pub(crate) hosts: Vec<String>,
    pub(crate) inter_broker: Option<crate::cluster::InterBrokerConfig>,
}

/// Always fails, because HTTP is not supported.
#[expect(clippy::unused_async, reason = "must match the signature of the real implementation")]
pub(crate) async fn start(
    address: &str,
    _shared: Arc<ConnectionContext>,
    _ready: watch::Receiver<bool>,
    _listeners: watch::Receiver<ListenerStates>,
    _bootstrap_info: BootstrapInfo,
) -> Result<WorkerHandle, ServeError> {
    let error = std::io::Error::from(std::io::ErrorKind::Unsupported);
    Err(ServeError::Listen { address: address.to_owned(), error })
}
