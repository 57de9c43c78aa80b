//! The bootstrap address of a test cluster, which forwards each connection to a broker that is ready.
//!
//! Many programs take a single address, and a process that starts after a takeover knows no other.

use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::FaultInjector;

/// The pause after a failure to accept a connection, such as a lack of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(20);

/// Forwards connections to the brokers' listener with this index, until the future is dropped.
pub(super) async fn forward(socket: TcpListener, listener: usize, injector: Arc<FaultInjector>) {
    let mut connections = JoinSet::new();
    loop {
        let Ok((client, _)) = socket.accept().await else {
            tokio::time::sleep(ACCEPT_BACKOFF).await;
            continue;
        };
        while connections.try_join_next().is_some() {}
        let state = injector.state();
        if let Some(broker) = state.brokers.iter().find(|broker| broker.is_ready()) {
            connections.spawn(relay(client, broker.addresses[listener]));
        }
    }
}

/// Copies in both directions. The client sees a failure as a closed connection.
async fn relay(mut client: TcpStream, broker: std::net::SocketAddr) -> std::io::Result<()> {
    let mut broker = TcpStream::connect(broker).await?;
    client.set_nodelay(true)?;
    broker.set_nodelay(true)?;
    tokio::io::copy_bidirectional(&mut client, &mut broker).await.map(drop)
}
