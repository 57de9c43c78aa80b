//! A blocking plaintext or TLS socket. Either kind can be cloned, so that one thread writes while
//! another reads.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection};

/// The size of the buffer for encrypted input.
const RAW_BYTES: usize = 64 * 1024;

/// A plaintext or TLS socket.
pub(super) enum BlockingSocket {
    Plain(TcpStream),
    Tls(Encrypted),
}

/// A TLS socket. The session lock is never held while blocking on the socket.
pub(super) struct Encrypted {
    stream: TcpStream,
    session: Arc<Mutex<ClientConnection>>,
    /// The received bytes that the session has not consumed are `raw[start..end]`.
    raw: Vec<u8>,
    start: usize,
    end: usize,
    /// The buffer for encrypted output.
    out: Vec<u8>,
}

impl BlockingSocket {
    /// Performs the TLS handshake on a connection.
    pub(super) fn encrypt(
        mut stream: TcpStream,
        host: String,
        config: &Arc<ClientConfig>,
    ) -> io::Result<Self> {
        let name = ServerName::try_from(host).map_err(io::Error::other)?;
        let session = ClientConnection::new(Arc::clone(config), name);
        let mut session = session.map_err(io::Error::other)?;
        while session.is_handshaking() {
            session.complete_io(&mut stream)?;
        }
        Ok(Self::Tls(Encrypted::new(stream, Arc::new(Mutex::new(session)))))
    }

    pub(super) fn try_clone(&self) -> io::Result<Self> {
        Ok(match self {
            Self::Plain(stream) => Self::Plain(stream.try_clone()?),
            Self::Tls(Encrypted { stream, session, .. }) => {
                Self::Tls(Encrypted::new(stream.try_clone()?, Arc::clone(session)))
            }
        })
    }
}

impl Read for BlockingSocket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(stream) => stream.read(buffer),
            Self::Tls(socket) => socket.read(buffer),
        }
    }
}

impl Write for BlockingSocket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(stream) => stream.write(bytes),
            Self::Tls(socket) => socket.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Encrypted {
    fn new(stream: TcpStream, session: Arc<Mutex<ClientConnection>>) -> Self {
        Self { stream, session, raw: vec![0; RAW_BYTES], start: 0, end: 0, out: Vec::new() }
    }

    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let mut session = lock(&self.session);
            match session.reader().read(buffer) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                read => return read,
            }
            if self.start < self.end {
                // The session consumes only as much as it can buffer after decryption.
                self.start += session.read_tls(&mut &self.raw[self.start..self.end])?;
                session.process_new_packets().map_err(io::Error::other)?;
                continue;
            }
            drop(session);
            (self.start, self.end) = (0, self.stream.read(&mut self.raw)?);
            if self.end == 0 {
                return Ok(0);
            }
        }
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.out.clear();
        let mut session = lock(&self.session);
        let count = session.writer().write(bytes)?;
        while session.wants_write() {
            session.write_tls(&mut self.out)?;
        }
        drop(session);
        self.stream.write_all(&self.out)?;
        Ok(count)
    }
}

fn lock(session: &Mutex<ClientConnection>) -> MutexGuard<'_, ClientConnection> {
    session.lock().unwrap_or_else(PoisonError::into_inner)
}
