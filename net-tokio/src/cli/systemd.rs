//! Tells systemd how far the broker is, for a unit with `Type=notify`; sd_notify(3) has the words.

use std::ffi::OsStr;
use std::io;
use std::net::SocketAddr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr as Address, UnixDatagram};

/// Clients are served at `address`.
pub(crate) fn serving(address: SocketAddr) {
    tell(&format!("READY=1\nSTATUS=Serves clients on {address}"));
}

/// The broker was asked to stop.
pub(crate) fn stopping() {
    tell("STOPPING=1\nSTATUS=Stopping");
}

/// Without `NOTIFY_SOCKET` nobody wants to know.
fn tell(news: &str) {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET") else { return };
    if let Err(error) = send(&socket, news) {
        tracing::warn!(%error, ?socket, "systemd could not be told how far the broker is");
    }
}

fn send(socket: &OsStr, news: &str) -> io::Result<()> {
    let address = match socket.as_bytes() {
        // A name of the kernel's, without a file.
        #[cfg(target_os = "linux")]
        [b'@', name @ ..] => {
            use std::os::linux::net::SocketAddrExt;
            Address::from_abstract_name(name)
        }
        _ => Address::from_pathname(socket),
    }?;
    UnixDatagram::unbound()?.send_to_addr(news.as_bytes(), &address).map(drop)
}
