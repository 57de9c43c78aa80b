//! Ports on loopback that stay a member's own while it is dead.
//!
//! They lie below those that the system hands out, so no connection gets one by chance. They are taken
//! in rows, and a relay listens on the first of a row all the time, so no other run takes that row.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;

use tokio::net::TcpListener;

const RANGE: Range<u16> = 21_000..22_000;
const ROW: usize = 5;

/// The addresses of one member.
#[derive(Clone, Copy)]
pub(super) struct Ports {
    /// Of the relay by which other members reach it.
    pub(super) from_others: SocketAddr,
    /// Of the relay by which it reaches the bucket.
    pub(super) to_bucket: SocketAddr,
    pub(super) clients: SocketAddr,
    pub(super) members: SocketAddr,
    pub(super) http: SocketAddr,
}

impl Ports {
    /// A free row, and the listeners at `from_others` and `to_bucket`.
    pub(super) async fn take() -> io::Result<(Self, [TcpListener; 2])> {
        for first in RANGE.step_by(ROW) {
            match Self::row(first).await {
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
                taken => return taken,
            }
        }
        Err(io::Error::other(format!("too few of the ports {RANGE:?} are free")))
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
