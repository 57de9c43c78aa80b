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
const PIECE_BYTES: usize = 64 * 1024;
const PIECES_MAX: usize = 1_024;
/// The backoff after a failed `accept`, for example when file descriptors have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// The way in which a proxy treats traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// Traffic is forwarded immediately.
    Open,
    /// Requests are forwarded after this delay.
    Slow(Duration),
    /// Traffic is buffered and delivered when the proxy opens again, including requests that have
    /// long timed out.
    Silent,
    /// Requests are forwarded and responses are buffered.
    Unanswered,
    /// Connections are closed.
    Broken,
}

/// A running proxy. Dropping it closes its listener and all its connections.
pub(crate) struct Relay {
    way: watch::Sender<Way>,
    task: JoinHandle<()>,
}

impl Relay {
    pub(super) fn start(listener: TcpListener, to: String) -> Self {
        let (way, watched) = watch::channel(Way::Open);
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                match listener.accept().await {
                    Ok((near, _)) => {
                        drop(connections.spawn(join(near, to.clone(), watched.clone())));
                    }
                    Err(_) => sleep(ACCEPT_PAUSE).await,
                }
                while connections.try_join_next().is_some() {}
            }
        });
        Self { way, task }
    }

    pub(crate) fn set(&self, way: Way) {
        self.way.send_replace(way);
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn join(mut near: TcpStream, to: String, way: watch::Receiver<Way>) -> io::Result<()> {
    let mut far = TcpStream::connect(to).await?;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    let ((from_near, to_near), (from_far, to_far)) = (near.split(), far.split());
    let requests = pass(from_near, to_far, &way, |way| match way {
        Way::Silent | Way::Broken => None,
        Way::Slow(delay) => Some(delay),
        Way::Open | Way::Unanswered => Some(Duration::ZERO),
    });
    let answers = pass(from_far, to_near, &way, |way| {
        matches!(way, Way::Open | Way::Slow(_)).then_some(Duration::ZERO)
    });
    let mut broken = way.clone();
    tokio::select! {
        _ = broken.wait_for(|way| *way == Way::Broken) => Ok(()),
        passed = async { tokio::try_join!(requests, answers) } => passed.map(drop),
    }
}

/// Forwards one direction of a connection. `delay` returns the delay for a mode, or `None` if the
/// mode blocks traffic.
async fn pass(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    way: &watch::Receiver<Way>,
    delay: fn(Way) -> Option<Duration>,
) -> io::Result<()> {
    let (queue, mut queued) = mpsc::channel(PIECES_MAX);
    let read = async move {
        let mut room = BytesMut::with_capacity(PIECE_BYTES);
        // Bytes that were read before an error are still forwarded.
        while from.read_buf(&mut room).await.is_ok_and(|count| count > 0) {
            queue.send((Instant::now(), room.split())).await.map_err(io::Error::other)?;
            room.reserve(PIECE_BYTES);
        }
        Ok(())
    };
    let mut way = way.clone();
    let write = async move {
        while let Some((came, piece)) = queued.recv().await {
            let now = *way.wait_for(|way| delay(*way).is_some()).await.map_err(io::Error::other)?;
            // Skip a zero delay, because even that would sleep until the next timer tick.
            if let Some(delay) = delay(now).filter(|delay| !delay.is_zero()) {
                sleep_until(came + delay).await;
            }
            to.write_all(&piece).await?;
        }
        to.shutdown().await
    };
    tokio::try_join!(read, write).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    const A_WHILE: Duration = Duration::from_millis(50);

    async fn joined() -> (Relay, TcpStream, TcpStream) {
        let front = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let back = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let near = TcpStream::connect(front.local_addr().unwrap()).await.unwrap();
        let relay = Relay::start(front, back.local_addr().unwrap().to_string());
        (relay, near, back.accept().await.unwrap().0)
    }

    #[tokio::test]
    async fn abandoned_request_is_delivered_when_the_proxy_opens() {
        let (relay, mut near, mut far) = joined().await;
        relay.set(Way::Silent);
        near.write_u8(7).await.unwrap();
        drop(near);
        assert!(tokio::time::timeout(A_WHILE, far.read_u8()).await.is_err());
        relay.set(Way::Open);
        assert_eq!(far.read_u8().await.unwrap(), 7);
    }

    #[tokio::test]
    async fn request_is_delivered_while_its_response_is_blocked() {
        let (relay, mut near, mut far) = joined().await;
        relay.set(Way::Unanswered);
        near.write_u8(7).await.unwrap();
        assert_eq!(far.read_u8().await.unwrap(), 7);
        far.write_u8(8).await.unwrap();
        assert!(tokio::time::timeout(A_WHILE, near.read_u8()).await.is_err());
        relay.set(Way::Broken);
        assert!(near.read_u8().await.is_err());
    }

    #[tokio::test]
    async fn slow_mode_delays_requests() {
        let (relay, mut near, mut far) = joined().await;
        relay.set(Way::Slow(A_WHILE));
        let began = Instant::now();
        near.write_u8(7).await.unwrap();
        assert_eq!(far.read_u8().await.unwrap(), 7);
        assert!(began.elapsed() >= A_WHILE);
    }
}
