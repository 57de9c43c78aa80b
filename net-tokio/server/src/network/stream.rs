//! A connection's byte stream, in plaintext or over TLS.
//!
//! Plaintext I/O goes directly to the socket. Both variants share one type, so that the framing
//! code is compiled only once.

use std::fs::File;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use verdict_transport::tls::Encrypted;

/// A plaintext or TLS stream.
pub(crate) enum ConnectionStream {
    Plain(TcpStream),
    Encrypted(Box<Encrypted>),
}

impl ConnectionStream {
    #[cfg(not(madsim))]
    fn socket(&self) -> &TcpStream {
        match self {
            Self::Plain(stream) => stream,
            Self::Encrypted(stream) => stream.get_ref().0,
        }
    }

    /// Makes the close a reset. franz-go takes an orderly close for a wrong TLS setting, and gives up.
    pub(crate) fn reset_on_close(&self) {
        // This fails only if the peer has already disconnected.
        #[cfg(not(madsim))]
        let _ = self.socket().set_zero_linger();
    }

    /// Sends up to `count` bytes of a file with `sendfile`. Returns `Unsupported` for TLS and on
    /// systems other than Linux.
    pub(crate) async fn send_file(
        &mut self,
        file: &File,
        position: u64,
        count: usize,
    ) -> io::Result<usize> {
        match self {
            Self::Plain(stream) => system::send_file(stream, file, position, count).await,
            Self::Encrypted(_) => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    /// Writes bytes that will be followed immediately by more (`MSG_MORE`), so that they need no
    /// packet of their own.
    pub(crate) async fn send_before_more(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(stream) => system::send_before_more(stream, bytes).await,
            Self::Encrypted(stream) => stream.write(bytes).await,
        }
    }

    /// Returns the written bytes that have not reached the peer, if the system reports them.
    #[cfg(not(madsim))]
    pub(crate) fn unsent_bytes(&self) -> usize {
        let socket = self.socket();
        crate::platform::platform().unsent_bytes(std::os::fd::AsFd::as_fd(socket)).unwrap_or(0)
    }

    #[cfg(madsim)]
    pub(crate) const fn unsent_bytes(&self) -> usize {
        0
    }

    /// Sends a TLS `close_notify`. Does nothing on a plaintext stream, where closing the socket is
    /// sufficient.
    pub(crate) async fn send_close_notify(&mut self) {
        if let Self::Encrypted(stream) = self {
            // The peer may already have disconnected.
            let _ = stream.shutdown().await;
        }
    }
}

impl AsyncRead for ConnectionStream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_read(context, buffer),
            Self::Encrypted(stream) => Pin::new(stream).poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for ConnectionStream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_write(context, bytes),
            Self::Encrypted(stream) => Pin::new(stream).poll_write(context, bytes),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_write_vectored(context, slices),
            Self::Encrypted(stream) => Pin::new(stream).poll_write_vectored(context, slices),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Self::Plain(stream) => stream.is_write_vectored(),
            Self::Encrypted(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_flush(context),
            Self::Encrypted(stream) => Pin::new(stream).poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_shutdown(context),
            Self::Encrypted(stream) => Pin::new(stream).poll_shutdown(context),
        }
    }
}

#[cfg(not(madsim))]
mod system {
    use std::os::fd::AsFd;

    use tokio::io::Interest;

    use super::{File, TcpStream, io};
    use crate::platform::platform;

    pub(super) async fn send_file(
        stream: &mut TcpStream,
        file: &File,
        position: u64,
        count: usize,
    ) -> io::Result<usize> {
        let stream = &*stream;
        let send = || platform().send_file(stream.as_fd(), file, position, count);
        stream.async_io(Interest::WRITABLE, send).await
    }

    pub(super) async fn send_before_more(
        stream: &mut TcpStream,
        bytes: &[u8],
    ) -> io::Result<usize> {
        let stream = &*stream;
        let send = || platform().send_before_more(stream.as_fd(), bytes);
        stream.async_io(Interest::WRITABLE, send).await
    }
}

/// A simulated socket has no file descriptor.
#[cfg(madsim)]
mod system {
    use super::{AsyncWriteExt, File, TcpStream, io};

    pub(super) async fn send_file(
        _: &mut TcpStream,
        _: &File,
        _: u64,
        _: usize,
    ) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(super) async fn send_before_more(
        stream: &mut TcpStream,
        bytes: &[u8],
    ) -> io::Result<usize> {
        stream.write(bytes).await
    }
}
