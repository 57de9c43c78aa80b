//! Sends a cancel request and, as libpq does, waits until the server closes the connection.
//!
//! The client library closes it at once. PgBouncer then drops the request, and version 1.18 can exit
//! (pgbouncer/pgbouncer#846).

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::TryFutureExt as _;
use futures_util::future::MapOk;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::timeout;
use tokio_postgres::CancelToken;
use tokio_postgres::tls::{ChannelBinding, MakeTlsConnect, TlsConnect, TlsStream};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::url::Host;

/// Longer than the default of PgBouncer's `cancel_wait_timeout`.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(15);

/// A request to end the statement of one connection.
pub(super) struct CancelRequest {
    pub(super) token: CancelToken,
    pub(super) host: Host,
    /// The peer of that connection, unless it uses a Unix socket. After a failover, the name of the host
    /// may lead to another server.
    pub(super) address: Option<SocketAddr>,
    pub(super) tls: MakeRustlsConnect,
}

impl CancelRequest {
    pub(super) async fn send(self) {
        // The protocol has no response, so only the statement's own result shows whether this worked.
        let _ = timeout(CANCEL_TIMEOUT, self.connect_and_send()).await;
    }

    async fn connect_and_send(&self) -> io::Result<()> {
        if let Some(address) = self.address {
            return self.send_on(TcpStream::connect(address).await?).await;
        }
        let path = format!("{}/.s.PGSQL.{}", self.host.name, self.host.port);
        self.send_on(UnixStream::connect(path).await?).await
    }

    async fn send_on<S: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
        &self,
        socket: S,
    ) -> io::Result<()> {
        let tls = MakeTlsConnect::<PassiveClose<S>>::make_tls_connect(
            &mut self.tls.clone(),
            &self.host.name,
        )
        .map_err(io::Error::other)?;
        self.token
            .cancel_query_raw(PassiveClose(socket), PassiveClose(tls))
            .await
            .map_err(io::Error::other)
    }
}

/// A stream whose shutdown only waits for that of the peer, or a connector of such TLS streams.
struct PassiveClose<T>(T);

impl<S: AsyncRead + Unpin> AsyncRead for PassiveClose<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for PassiveClose<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_read(context, &mut ReadBuf::new(&mut [0]))
    }
}

impl<S: TlsStream + Unpin> TlsStream for PassiveClose<S> {
    fn channel_binding(&self) -> ChannelBinding {
        self.0.channel_binding()
    }
}

impl<S, T: TlsConnect<S>> TlsConnect<S> for PassiveClose<T> {
    type Stream = PassiveClose<T::Stream>;
    type Error = T::Error;
    type Future = MapOk<T::Future, fn(T::Stream) -> Self::Stream>;

    fn connect(self, stream: S) -> Self::Future {
        self.0.connect(stream).map_ok(PassiveClose)
    }
}
