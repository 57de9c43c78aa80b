//! The sockets that clients come in by: one for each listener.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use verdict_transport::{listeners, runtime};

use crate::config::Settings;
use crate::error::ServeError;
use crate::network::connection_quotas::{Admission, Permit};

/// Rest after a failed accept, which is mostly a lack of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Connections that may wait to be accepted. After a restart all clients come at once, and one that finds
/// the queue full tries again a second later.
const BACKLOG: i32 = 4_096;

/// All listeners of a life.
pub(crate) struct Doors {
    /// Where each listens, the first of [`Settings::listen`], the others of [`Settings::further`].
    pub(crate) locals: Vec<SocketAddr>,
    incoming: mpsc::Receiver<Incoming>,
    /// One for each door; they end with `incoming`.
    tasks: Vec<JoinHandle<()>>,
}

/// A connection that was accepted.
pub(crate) struct Incoming {
    pub(crate) stream: TcpStream,
    pub(crate) peer: SocketAddr,
    /// The place of its door in [`Doors::locals`].
    pub(crate) door: usize,
    /// One of the connections that its listener may have.
    pub(crate) permit: Permit,
}

impl Doors {
    /// Listens everywhere, or nowhere.
    pub(crate) async fn open(
        settings: &Settings,
        admission: &Arc<Admission>,
    ) -> Result<Self, ServeError> {
        let further =
            settings.further.iter().map(|listener| listeners::to_listen(&listener.listen));
        let (mut listeners, mut locals) = (Vec::new(), Vec::new());
        for address in std::iter::once(settings.listen.clone()).chain(further) {
            let refused = |error| listen_error(&address, error);
            let (listener, local) = bind(&address).await.map_err(refused)?;
            locals.push(local);
            listeners.push(listener);
        }
        // Each door can hold one accepted connection; others wait in the system's queue.
        let (sender, incoming) = mpsc::channel(listeners.len());
        let accept = |(door, listener): (usize, TcpListener)| {
            tokio::spawn(accept(listener, door, Arc::clone(admission), sender.clone()))
        };
        let tasks = listeners.into_iter().enumerate().map(accept).collect();
        Ok(Self { locals, incoming, tasks })
    }

    /// The next connection. May be dropped half way.
    pub(crate) async fn next(&mut self) -> Incoming {
        self.incoming.recv().await.expect("doors accept until they are shut")
    }

    /// Listens no longer.
    pub(crate) async fn shut(self) {
        drop(self.incoming);
        for task in self.tasks {
            task.await.unwrap_or(());
        }
    }
}

/// Listens on an address; without a host on all of the machine, of both kinds if it has both.
async fn bind(address: &str) -> io::Result<(TcpListener, SocketAddr)> {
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
    door: usize,
    admission: Arc<Admission>,
    incoming: mpsc::Sender<Incoming>,
) {
    loop {
        let next = async {
            let permit = admission.at_door(door).await;
            let accepted = listener.accept().await;
            if accepted.is_ok() {
                // As in Apache Kafka those who come too fast wait here, and others behind them.
                tokio::time::sleep(admission.came(door)).await;
            }
            (accepted, permit)
        };
        let (accepted, permit) = tokio::select! {
            biased;
            () = incoming.closed() => return,
            next = next => next,
        };
        match accepted {
            Ok((stream, mut peer)) => {
                // Where both kinds are served, IPv4 clients come with addresses of the other one.
                peer.set_ip(peer.ip().to_canonical());
                if incoming.send(Incoming { stream, peer, door, permit }).await.is_err() {
                    return;
                }
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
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
    use super::*;

    #[tokio::test]
    async fn hundreds_of_clients_that_come_at_once_find_room_in_the_queue() {
        let allowed = std::fs::read_to_string("/proc/sys/net/core/somaxconn").unwrap();
        let (_listener, local) = bind("127.0.0.1:0").await.unwrap();
        for client in 0..allowed.trim().parse::<u32>().unwrap().min(300) {
            let connected = std::net::TcpStream::connect_timeout(&local, Duration::from_secs(10));
            assert!(connected.is_ok(), "client {client}: {connected:?}");
        }
    }
}
