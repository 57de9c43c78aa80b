//! Reports the broker's state to systemd, for units with `Type=notify`. See sd_notify(3).

use std::ffi::OsStr;
use std::io;
use std::net::SocketAddr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr as Address, UnixDatagram};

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
    let address = match socket.as_bytes() {
        // A socket in the abstract namespace.
        #[cfg(target_os = "linux")]
        [b'@', name @ ..] => {
            use std::os::linux::net::SocketAddrExt;
            Address::from_abstract_name(name)
        }
        _ => Address::from_pathname(socket),
    }?;
    UnixDatagram::unbound()?.send_to_addr(message.as_bytes(), &address).map(drop)
}
