//! Binds listening sockets. As in the JVM, `0.0.0.0` and an empty host accept both IPv4 and IPv6.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use tokio::net::TcpListener;

/// The address families that a wildcard address accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Families {
    /// IPv4 and, if it is available, IPv6.
    Both,
    /// Only the family of the address, because another listener has the same port in the other one.
    Own,
}

/// Binds `HOST:PORT`. Returns the listener and its address, in which an empty host is `0.0.0.0`. The
/// listener can report IPv4 peers with IPv4-mapped IPv6 addresses.
///
/// # Errors
/// Fails if the host does not resolve or the address cannot be bound.
pub async fn bind(address: &str, families: Families) -> io::Result<(TcpListener, SocketAddr)> {
    let host = if address.starts_with(':') { "0.0.0.0" } else { "" };
    let address = format!("{host}{address}");
    let wildcard = address.parse().ok().filter(|it: &SocketAddr| it.ip().is_unspecified());
    let listener = match (wildcard, families) {
        (Some(SocketAddr::V4(any)), Families::Both) => match bind_ipv6(any.port(), families) {
            Ok(listener) => {
                let local = (Ipv4Addr::UNSPECIFIED, listener.local_addr()?.port()).into();
                return Ok((listener, local));
            }
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => return Err(error),
            Err(_) => TcpListener::bind(address.as_str()).await?,
        },
        (Some(SocketAddr::V6(any)), _) => bind_ipv6(any.port(), families)?,
        _ => TcpListener::bind(address.as_str()).await?,
    };
    let local = listener.local_addr()?;
    Ok((listener, local))
}

#[cfg(not(madsim))]
fn bind_ipv6(port: u16, families: Families) -> io::Result<TcpListener> {
    let socket = tokio::net::TcpSocket::new_v6()?;
    // The default depends on `net.ipv6.bindv6only`.
    rustix::net::sockopt::set_ipv6_v6only(&socket, families == Families::Own)?;
    // These are the option and the backlog of `TcpListener::bind`.
    socket.set_reuseaddr(true)?;
    socket.bind((std::net::Ipv6Addr::UNSPECIFIED, port).into())?;
    socket.listen(128)
}

/// A simulated network has only IPv4.
#[cfg(madsim)]
fn bind_ipv6(_port: u16, _families: Families) -> io::Result<TcpListener> {
    Err(io::ErrorKind::Unsupported.into())
}
