//! Reports the broker's state to systemd, for units with `Type=notify`. See sd_notify(3).

use std::ffi::OsStr;
use std::io;
use std::net::SocketAddr;
use std::os::unix::net::UnixDatagram;

use verdict_server::platform::platform;

/// Reports that the broker is serving clients at `address`.
pub(crate) fn notify_ready(address: SocketAddr) {
    notify(&format!("READY=1\nSTATUS=Serving clients on {address}"));
}

/// Reports that the broker is shutting down.
pub(crate) fn notify_stopping() {
    notify("STOPPING=1\nSTATUS=Stopping");
}

/// Sends a notification. Does nothing if `NOTIFY_SOCKET` is not set.
fn notify(message: &str) {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET") else { return };
    if let Err(error) = send(&socket, message) {
        tracing::warn!(%error, ?socket, "failed to notify systemd");
    }
}

fn send(socket: &OsStr, message: &str) -> io::Result<()> {
    let address = platform().unix_address(socket)?;
    UnixDatagram::unbound()?.send_to_addr(message.as_bytes(), &address).map(drop)
}
