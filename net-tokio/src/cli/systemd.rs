//! Reports the broker's state to systemd, for units with `Type=notify`. See sd_notify(3).

use std::net::SocketAddr;

use sd_notify::NotifyState;

/// Reports that the broker is serving clients at `address`.
pub(crate) fn notify_ready(address: SocketAddr) {
    notify(&[NotifyState::Ready, NotifyState::Status(&format!("Serving clients on {address}"))]);
}

/// Reports that the broker is shutting down.
pub(crate) fn notify_stopping() {
    notify(&[NotifyState::Stopping, NotifyState::Status("Stopping")]);
}

/// Does nothing if `NOTIFY_SOCKET` is not set.
fn notify(state: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(state) {
        tracing::warn!(%error, "failed to notify systemd through NOTIFY_SOCKET");
    }
}
