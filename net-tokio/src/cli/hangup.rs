//! SIGHUP, for commands that must clean up when their terminal is closed.

use tokio::signal::unix::{SignalKind, signal};

/// Installs a handler, and returns a future that completes when the signal arrives.
pub(super) fn listen() -> impl Future<Output = ()> + Send + 'static {
    // A handler would undo `nohup`.
    let is_ignored = verdict_server::platform::platform().ignores_hangup();
    let hangup = if is_ignored { None } else { signal(SignalKind::hangup()).ok() };
    async move {
        match hangup {
            Some(mut hangup) => drop(hangup.recv().await),
            None => std::future::pending().await,
        }
    }
}
