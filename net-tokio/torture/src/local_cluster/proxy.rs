//! A TCP proxy on loopback that forwards, delays or blocks traffic.

use std::io;
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, sleep, sleep_until};

/// The size of a read buffer and the number of buffers in flight. They are large enough that a
/// delay does not limit throughput.
const BUFFER_BYTES: usize = 64 * 1024;
const BUFFERS_MAX: usize = 1_024;
/// The backoff after a failed `accept`, for example when file descriptors have run out.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// The way in which a proxy treats traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProxyMode {
    /// Traffic is forwarded immediately.
    Open,
    /// Requests are forwarded after this delay.
    Slow(Duration),
    /// Traffic is buffered and delivered when the proxy opens again, including requests that have
    /// long timed out.
    Blocked,
    /// Requests are forwarded and responses are buffered.
    ResponsesBlocked,
    /// Connections are closed.
    Broken,
}

/// A running proxy. Dropping it closes its listener and all its connections.
pub(crate) struct TcpProxy {
    mode: watch::Sender<ProxyMode>,
    task: JoinHandle<()>,
}

impl TcpProxy {
    pub(super) fn start(listener: TcpListener, to: String) -> Self {
        let (mode, watched) = watch::channel(ProxyMode::Open);
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                match listener.accept().await {
                    Ok((client, _)) => {
                        drop(connections.spawn(proxy_connection(
                            client,
                            to.clone(),
                            watched.clone(),
                        )));
                    }
                    Err(_) => sleep(ACCEPT_BACKOFF).await,
                }
                while connections.try_join_next().is_some() {}
            }
        });
        Self { mode, task }
    }

    pub(crate) fn set_mode(&self, mode: ProxyMode) {
        self.mode.send_replace(mode);
    }
}

impl Drop for TcpProxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn proxy_connection(
    mut client: TcpStream,
    to: String,
    mode: watch::Receiver<ProxyMode>,
) -> io::Result<()> {
    let mut server = TcpStream::connect(to).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let ((from_client, to_client), (from_server, to_server)) = (client.split(), server.split());
    let requests = forward(from_client, to_server, &mode, |mode| match mode {
        ProxyMode::Blocked | ProxyMode::Broken => None,
        ProxyMode::Slow(delay) => Some(delay),
        ProxyMode::Open | ProxyMode::ResponsesBlocked => Some(Duration::ZERO),
    });
    let responses = forward(from_server, to_client, &mode, |mode| {
        matches!(mode, ProxyMode::Open | ProxyMode::Slow(_)).then_some(Duration::ZERO)
    });
    let mut broken = mode.clone();
    tokio::select! {
        _ = broken.wait_for(|mode| *mode == ProxyMode::Broken) => Ok(()),
        passed = async { tokio::try_join!(requests, responses) } => passed.map(drop),
    }
}

/// Forwards one direction of a connection. `delay` returns the delay for a mode, or `None` if the
/// mode blocks traffic.
async fn forward(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    mode: &watch::Receiver<ProxyMode>,
    delay: fn(ProxyMode) -> Option<Duration>,
) -> io::Result<()> {
    let (queue, mut queued) = mpsc::channel(BUFFERS_MAX);
    let read = async move {
        let mut buffer = BytesMut::with_capacity(BUFFER_BYTES);
        // Bytes that were read before an error are still forwarded.
        while from.read_buf(&mut buffer).await.is_ok_and(|count| count > 0) {
            queue.send((Instant::now(), buffer.split())).await.map_err(io::Error::other)?;
            buffer.reserve(BUFFER_BYTES);
        }
        Ok(())
    };
    let mut mode = mode.clone();
    let write = async move {
        while let Some((received_at, bytes)) = queued.recv().await {
            let now =
                *mode.wait_for(|mode| delay(*mode).is_some()).await.map_err(io::Error::other)?;
            // Skip a zero delay, because even that would sleep until the next timer tick.
            if let Some(delay) = delay(now).filter(|delay| !delay.is_zero()) {
                sleep_until(received_at + delay).await;
            }
            to.write_all(&bytes).await?;
        }
        to.shutdown().await
    };
    tokio::try_join!(read, write).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DELAY: Duration = Duration::from_millis(50);

    async fn connected() -> (TcpProxy, TcpStream, TcpStream) {
        let front = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let back = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(front.local_addr().unwrap()).await.unwrap();
        let proxy = TcpProxy::start(front, back.local_addr().unwrap().to_string());
        (proxy, client, back.accept().await.unwrap().0)
    }

    #[tokio::test]
    async fn abandoned_request_is_delivered_when_the_proxy_opens() {
        let (proxy, mut client, mut server) = connected().await;
        proxy.set_mode(ProxyMode::Blocked);
        client.write_u8(7).await.unwrap();
        drop(client);
        assert!(tokio::time::timeout(DELAY, server.read_u8()).await.is_err());
        proxy.set_mode(ProxyMode::Open);
        assert_eq!(server.read_u8().await.unwrap(), 7);
    }

    #[tokio::test]
    async fn request_is_delivered_while_its_response_is_blocked() {
        let (proxy, mut client, mut server) = connected().await;
        proxy.set_mode(ProxyMode::ResponsesBlocked);
        client.write_u8(7).await.unwrap();
        assert_eq!(server.read_u8().await.unwrap(), 7);
        server.write_u8(8).await.unwrap();
        assert!(tokio::time::timeout(DELAY, client.read_u8()).await.is_err());
        proxy.set_mode(ProxyMode::Broken);
        assert!(client.read_u8().await.is_err());
    }

    #[tokio::test]
    async fn slow_mode_delays_requests() {
        let (proxy, mut client, mut server) = connected().await;
        proxy.set_mode(ProxyMode::Slow(DELAY));
        let started = Instant::now();
        client.write_u8(7).await.unwrap();
        assert_eq!(server.read_u8().await.unwrap(), 7);
        assert!(started.elapsed() >= DELAY);
    }
}
