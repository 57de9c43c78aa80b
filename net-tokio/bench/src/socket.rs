//! The bytes of a bench's connection, plain or encrypted. Both kinds can be split into a half that
//! writes and one that reads, on threads of their own.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection};

/// What is taken from the socket at once.
const RAW_BYTES: usize = 64 * 1024;

/// One of the two.
pub(super) enum Wire {
    Plain(TcpStream),
    Encrypted(Encrypted),
}

/// An encrypted one. Nobody holds the session while it waits for the socket.
pub(super) struct Encrypted {
    stream: TcpStream,
    session: Arc<Mutex<ClientConnection>>,
    /// What has come and the session has not taken is `raw[start..end]`.
    raw: Vec<u8>,
    start: usize,
    end: usize,
    /// What is to be sent next.
    out: Vec<u8>,
}

impl Wire {
    /// Makes a connection an encrypted one.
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
        Ok(Self::Encrypted(Encrypted::over(stream, Arc::new(Mutex::new(session)))))
    }

    pub(super) fn try_clone(&self) -> io::Result<Self> {
        Ok(match self {
            Self::Plain(stream) => Self::Plain(stream.try_clone()?),
            Self::Encrypted(Encrypted { stream, session, .. }) => {
                Self::Encrypted(Encrypted::over(stream.try_clone()?, Arc::clone(session)))
            }
        })
    }
}

impl Read for Wire {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(stream) => stream.read(buffer),
            Self::Encrypted(wire) => wire.read(buffer),
        }
    }
}

impl Write for Wire {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(stream) => stream.write(bytes),
            Self::Encrypted(wire) => wire.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Encrypted {
    fn over(stream: TcpStream, session: Arc<Mutex<ClientConnection>>) -> Self {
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
                // It takes no more than what it has room for once that is decrypted.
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
