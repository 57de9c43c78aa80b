//! Ports that stay available to a test broker while it is down.
//!
//! A port that the system assigns for port 0 can go to any other socket once it is closed, and on
//! macOS no second TCP socket may hold it meanwhile. These ports are below the ephemeral ranges of
//! Linux and macOS instead, and a UDP socket with the same number excludes other reservations.

use std::io;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::Range;

use crate::entropy::entropy;

const PORTS: Range<u16> = 22_000..30_000;

/// A free TCP port that is reserved until this value is dropped.
#[derive(Debug)]
#[non_exhaustive]
pub struct ReservedPort {
    number: u16,
    _lock: UdpSocket,
}

impl ReservedPort {
    /// Reserves a port.
    ///
    /// # Errors
    /// Fails if no port is free or a socket cannot be created.
    pub fn new() -> io::Result<Self> {
        // A random start keeps the clients of a finished test away from the next test's broker.
        let start = entropy()? as usize % PORTS.len();
        for number in PORTS.cycle().skip(start).take(PORTS.len()) {
            match Self::reserve(number) {
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
                result => return result,
            }
        }
        Err(io::Error::other(format!("no port in the range {PORTS:?} is free")))
    }

    /// Keeps a port that has another use from being reserved. Returns `None` if it cannot be reserved anyway.
    #[doc(hidden)]
    #[must_use]
    pub fn exclude(number: u16) -> Option<Self> {
        PORTS.contains(&number).then(|| Self::reserve(number).ok())?
    }

    fn reserve(number: u16) -> io::Result<Self> {
        let address = (Ipv4Addr::LOCALHOST, number);
        let lock = UdpSocket::bind(address)?;
        let probe = TcpListener::bind(address)?;
        // A child process that is being started shares the socket, and would keep it listening.
        let _ = rustix::net::shutdown(&probe, rustix::net::Shutdown::Both);
        Ok(Self { number, _lock: lock })
    }

    /// Replaces the port of `HOST:0` with a reserved one. Other addresses stay as they are.
    ///
    /// # Errors
    /// See [`ReservedPort::new`].
    pub fn replace_zero(address: &mut String) -> io::Result<Option<Self>> {
        let Some(host) = address.strip_suffix(":0") else { return Ok(None) };
        let port = Self::new()?;
        *address = format!("{host}:{}", port.number);
        Ok(Some(port))
    }

    /// Returns the port number.
    #[must_use]
    pub const fn number(&self) -> u16 {
        self.number
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_can_be_bound_but_not_reserved_again() {
        let port = ReservedPort::new().unwrap();
        drop(TcpListener::bind((Ipv4Addr::LOCALHOST, port.number())).unwrap());
        let again = ReservedPort::reserve(port.number());
        assert_eq!(again.unwrap_err().kind(), io::ErrorKind::AddrInUse);
    }
}
