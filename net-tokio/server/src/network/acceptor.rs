//! Binds one socket per listener and accepts connections on it.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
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
        for address in std::iter::once(settings.listen.clone()).chain(additional) {
            let to_serve_error = |error| listen_error(&address, error);
            let (listener, local) = bind(&address).await.map_err(to_serve_error)?;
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

/// Binds an address. If the host is empty, binds all interfaces, dual-stack if IPv6 is available.
///
/// It waits briefly for an address that is in use. A broker that restarts within its process can find
/// its own closed socket still listening, because a child process holds a copy until it calls `exec`.
pub(crate) async fn bind(address: &str) -> io::Result<(TcpListener, SocketAddr)> {
    for _ in 0..BIND_RETRIES {
        match bind_once(address).await {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                tokio::time::sleep(BIND_BACKOFF).await;
            }
            result => return result,
        }
    }
    bind_once(address).await
}

async fn bind_once(address: &str) -> io::Result<(TcpListener, SocketAddr)> {
    let Some(port) = address.strip_prefix(':') else {
        let listener = TcpListener::bind(address).await?;
        runtime::set_backlog(&listener, BACKLOG);
        let local = listener.local_addr()?;
        return Ok((listener, local));
    };
    let listener = match TcpListener::bind(format!("[::]:{port}")).await {
        Err(error) if error.kind() != io::ErrorKind::AddrInUse => {
            TcpListener::bind(format!("0.0.0.0:{port}")).await?
        }
        bound => bound?,
    };
    runtime::set_backlog(&listener, BACKLOG);
    let local = SocketAddr::from((Ipv4Addr::UNSPECIFIED, listener.local_addr()?.port()));
    Ok((listener, local))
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
