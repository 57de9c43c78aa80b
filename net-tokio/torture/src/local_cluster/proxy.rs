//! A relay on loopback that passes bytes on: at once, late, or not at all.

use std::io;
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, sleep, sleep_until};

/// What is read at a time, and how much of that may be on its way: enough that a delay does not bound
/// the throughput.
const PIECE_BYTES: usize = 64 * 1024;
const PIECES_MAX: usize = 1_024;
/// Rest after a connection that could not be accepted, for want of files perhaps.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// What becomes of bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// They pass.
    Open,
    /// Requests pass after this time.
    Slow(Duration),
    /// They are held, and arrive when the way opens: also requests that were given up long ago.
    Silent,
    /// Requests pass and answers are held.
    Unanswered,
    /// Connections are closed.
    Broken,
}

/// It ends, with its connections, when it is dropped.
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

/// One direction. `delay` says how long bytes take, or that they are held.
async fn pass(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    way: &watch::Receiver<Way>,
    delay: fn(Way) -> Option<Duration>,
) -> io::Result<()> {
    let (queue, mut queued) = mpsc::channel(PIECES_MAX);
    let read = async move {
        let mut room = BytesMut::with_capacity(PIECE_BYTES);
        // What came before an error is passed on all the same.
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
            // Even a sleep of no time lasts until the timer's next tick.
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
    async fn a_request_that_was_given_up_arrives_when_the_way_opens() {
        let (relay, mut near, mut far) = joined().await;
        relay.set(Way::Silent);
        near.write_u8(7).await.unwrap();
        drop(near);
        assert!(tokio::time::timeout(A_WHILE, far.read_u8()).await.is_err());
        relay.set(Way::Open);
        assert_eq!(far.read_u8().await.unwrap(), 7);
    }

    #[tokio::test]
    async fn a_request_is_carried_out_and_its_answer_lost() {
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
    async fn a_slow_way_takes_its_time() {
        let (relay, mut near, mut far) = joined().await;
        relay.set(Way::Slow(A_WHILE));
        let began = Instant::now();
        near.write_u8(7).await.unwrap();
        assert_eq!(far.read_u8().await.unwrap(), 7);
        assert!(began.elapsed() >= A_WHILE);
    }
}
