//! Binds one socket per listener and accepts connections on it.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use verdict_transport::listen_socket::{self, Families};
use verdict_transport::{listeners, runtime};

use crate::config::ServerConfig;
use crate::error::ServeError;
use crate::network::connection_quotas::{ConnectionQuotas, SlotPermit};

/// The backoff after a failed accept, which is usually caused by a lack of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

const BIND_BACKOFF: Duration = Duration::from_millis(20);
const BIND_RETRIES: u32 = 100;

/// The listen backlog. After a restart all clients connect at once, and a client that finds the
/// backlog full retries only a second later.
const BACKLOG: i32 = 4_096;

/// Accepts connections on all listeners of a server.
pub(crate) struct Acceptor {
    /// The bound addresses: [`ServerConfig::listen`] first, followed by [`ServerConfig::further`].
    pub(crate) local_addresses: Vec<SocketAddr>,
    incoming: mpsc::Receiver<AcceptedConnection>,
    /// One accept task per listener. The tasks end when `incoming` is dropped.
    tasks: Vec<JoinHandle<()>>,
}

/// An accepted connection.
pub(crate) struct AcceptedConnection {
    pub(crate) stream: TcpStream,
    pub(crate) peer: SocketAddr,
    /// The index of the listener in [`Acceptor::local_addresses`].
    pub(crate) listener_index: usize,
    /// The permit that counts against the listener's connection limit.
    pub(crate) permit: SlotPermit,
    /// The permit that counts against the broker's.
    pub(crate) broker_permit: SlotPermit,
}

impl Acceptor {
    /// Binds all listeners. If one fails, none stays bound.
    pub(crate) async fn open(
        settings: &ServerConfig,
        quotas: &Arc<ConnectionQuotas>,
    ) -> Result<Self, ServeError> {
        let additional =
            settings.further.iter().map(|listener| listeners::bind_address(&listener.listen));
        let mut listeners = Vec::new();
        let mut local_addresses = Vec::new();
        let addresses: Vec<_> =
            std::iter::once(settings.listen.clone()).chain(additional).collect();
        for address in &addresses {
            let bound = bind_families(address, families_of(address, &addresses)).await;
            let (listener, local) = bound.map_err(|error| listen_error(address, error))?;
            local_addresses.push(local);
            listeners.push(listener);
        }
        // The channel holds one accepted connection per listener. Others wait in the listen
        // backlog.
        let (sender, incoming) = mpsc::channel(listeners.len());
        let accept = |(listener_index, listener): (usize, TcpListener)| {
            tokio::spawn(accept(listener, listener_index, Arc::clone(quotas), sender.clone()))
        };
        let tasks = listeners.into_iter().enumerate().map(accept).collect();
        Ok(Self { local_addresses, incoming, tasks })
    }

    /// Waits for the next connection. Cancel safe.
    pub(crate) async fn next(&mut self) -> AcceptedConnection {
        self.incoming.recv().await.expect("accept tasks run until the acceptor is closed")
    }

    /// Closes all listeners.
    pub(crate) async fn close(self) {
        drop(self.incoming);
        for task in self.tasks {
            // Only the end of the task matters. A panic has already been reported.
            let _ = task.await;
        }
    }
}

/// Returns the families that the listener at `address`, which is one of `all`, may take. Only an IPv4 and
/// an IPv6 listener can have the same port.
fn families_of(address: &str, all: &[String]) -> Families {
    let port = |address: &str| address.rsplit_once(':')?.1.parse().ok().filter(|it: &u16| *it != 0);
    let sharing =
        all.iter().filter_map(|other| port(other)).filter(|it| Some(*it) == port(address));
    if sharing.count() > 1 { Families::Own } else { Families::Both }
}

/// Binds an address whose port no other listener shares.
pub(crate) async fn bind(address: &str) -> io::Result<(TcpListener, SocketAddr)> {
    bind_families(address, Families::Both).await
}

/// Waits briefly for an address that is in use. A broker that restarts within its process can find its
/// own closed socket still listening, because a child process holds a copy until it calls `exec`.
async fn bind_families(address: &str, families: Families) -> io::Result<(TcpListener, SocketAddr)> {
    let mut retries = 0..BIND_RETRIES;
    loop {
        match listen_socket::bind(address, families).await {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && retries.next().is_some() => {
                tokio::time::sleep(BIND_BACKOFF).await;
            }
            result => {
                return result.inspect(|(listener, _)| runtime::set_backlog(listener, BACKLOG));
            }
        }
    }
}

async fn accept(
    listener: TcpListener,
    listener_index: usize,
    quotas: Arc<ConnectionQuotas>,
    incoming: mpsc::Sender<AcceptedConnection>,
) {
    loop {
        let next = async {
            let permit = quotas.acquire_listener_permit(listener_index).await;
            let (stream, mut peer) = listener.accept().await?;
            // As in Apache Kafka, exceeding the connection creation rate pauses the listener.
            tokio::time::sleep(quotas.record_connection(listener_index)).await;
            let broker_permit = quotas.acquire_permit_for(listener_index).await;
            // A dual-stack socket reports IPv4 clients with IPv4-mapped IPv6 addresses.
            peer.set_ip(peer.ip().to_canonical());
            io::Result::Ok(AcceptedConnection {
                stream,
                peer,
                listener_index,
                permit,
                broker_permit,
            })
        };
        let accepted = tokio::select! {
            biased;
            () = incoming.closed() => return,
            next = next => next,
        };
        match accepted {
            Ok(connection) => {
                if incoming.send(connection).await.is_err() {
                    return;
                }
            }
            Err(error) => {
                tracing::warn!(%error, "failed to accept a connection");
                tokio::time::sleep(ACCEPT_BACKOFF).await;
            }
        }
    }
}

fn listen_error(address: &str, error: io::Error) -> ServeError {
    match error.kind() {
        io::ErrorKind::AddrInUse => ServeError::AddressInUse(address.to_owned()),
        _ => ServeError::Listen { address: address.to_owned(), error },
    }
}

#[cfg(test)]
#[cfg(all(target_os = "linux", not(madsim)))]
mod tests {
    use verdict_transport::reserved_port::ReservedPort;

    use super::*;

    #[tokio::test]
    async fn bind_waits_until_a_copy_of_the_previous_socket_is_closed() {
        let port = ReservedPort::new().unwrap();
        let address = format!("127.0.0.1:{}", port.number());
        let (copy, _) = bind(&address).await.unwrap();
        let (bound, ()) = tokio::join!(biased; bind(&address), async { drop(copy) });
        assert_eq!(bound.unwrap().1.port(), port.number());
    }

    #[tokio::test]
    async fn backlog_holds_hundreds_of_simultaneous_connections() {
        let allowed = std::fs::read_to_string("/proc/sys/net/core/somaxconn").unwrap();
        let (_listener, local) = bind("127.0.0.1:0").await.unwrap();
        for client in 0..allowed.trim().parse::<u32>().unwrap().min(300) {
            let connected = std::net::TcpStream::connect_timeout(&local, Duration::from_secs(10));
            assert!(connected.is_ok(), "client {client}: {connected:?}");
        }
    }
}
