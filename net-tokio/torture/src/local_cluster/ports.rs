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
const BLOCK_SIZE: usize = 5;

/// The addresses of one broker.
#[derive(Clone, Copy)]
pub(super) struct BrokerPorts {
    /// The address of the proxy through which the other brokers reach this one.
    pub(super) peer_proxy: SocketAddr,
    /// The address of the proxy through which the broker reaches the bucket.
    pub(super) bucket_proxy: SocketAddr,
    pub(super) clients: SocketAddr,
    pub(super) inter_broker: SocketAddr,
    pub(super) http: SocketAddr,
}

impl BrokerPorts {
    /// Allocates a free block. Returns its addresses and the listeners for the two proxies.
    pub(super) async fn allocate() -> io::Result<(Self, [TcpListener; 2])> {
        for first in RANGE.step_by(BLOCK_SIZE) {
            match Self::bind_block(first).await {
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
                taken => return taken,
            }
        }
        Err(io::Error::other(format!("not enough free ports in the range {RANGE:?}")))
    }

    async fn bind_block(first: u16) -> io::Result<(Self, [TcpListener; 2])> {
        let block: [SocketAddr; BLOCK_SIZE] =
            std::array::from_fn(|at| (Ipv4Addr::LOCALHOST, first + at as u16).into());
        let [peer_proxy, bucket_proxy, clients, inter_broker, http] = block;
        let held = [TcpListener::bind(peer_proxy).await?, TcpListener::bind(bucket_proxy).await?];
        for address in [clients, inter_broker, http] {
            TcpListener::bind(address).await?;
        }
        Ok((Self { peer_proxy, bucket_proxy, clients, inter_broker, http }, held))
    }
}
