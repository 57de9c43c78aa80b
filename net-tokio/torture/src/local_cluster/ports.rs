//! Allocates loopback ports that stay reserved for a broker while it is down.
//!
//! The ports are below the ephemeral range, so the OS never assigns one to an outgoing connection.
//! They are allocated in blocks. A proxy listens on the first port of a block at all times, which
//! keeps other runs from taking the block.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;

use tokio::net::TcpListener;

const RANGE: Range<u16> = 21_000..22_000;
const ROW: usize = 5;

/// The addresses of one broker.
#[derive(Clone, Copy)]
pub(super) struct Ports {
    /// The address of the proxy through which the other brokers reach this one.
    pub(super) from_others: SocketAddr,
    /// The address of the proxy through which the broker reaches the bucket.
    pub(super) to_bucket: SocketAddr,
    pub(super) clients: SocketAddr,
    pub(super) members: SocketAddr,
    pub(super) http: SocketAddr,
}

impl Ports {
    /// Allocates a free block. Returns its addresses and the listeners for the two proxies.
    pub(super) async fn take() -> io::Result<(Self, [TcpListener; 2])> {
        for first in RANGE.step_by(ROW) {
            match Self::row(first).await {
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
                taken => return taken,
            }
        }
        Err(io::Error::other(format!("not enough free ports in the range {RANGE:?}")))
    }

    async fn row(first: u16) -> io::Result<(Self, [TcpListener; 2])> {
        let row: [SocketAddr; ROW] =
            std::array::from_fn(|at| (Ipv4Addr::LOCALHOST, first + at as u16).into());
        let [from_others, to_bucket, clients, members, http] = row;
        let held = [TcpListener::bind(from_others).await?, TcpListener::bind(to_bucket).await?];
        for address in [clients, members, http] {
            TcpListener::bind(address).await?;
        }
        Ok((Self { from_others, to_bucket, clients, members, http }, held))
    }
}
