//! Opens a connection to one host, with libpq's rules for `connect_timeout` and `sslmode`.
//!
//! The client library would try the addresses of a host too, but does not say which one it has used. Its
//! timeout covers only the TCP handshake, and it never repeats an attempt with the other encryption.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::net::lookup_host;
use tokio::time::timeout;
use tokio_postgres::config::SslMode;
use tokio_postgres::error::SqlState;
use tokio_postgres::tls::{MakeTlsConnect, TlsConnect};
use tokio_postgres::{Config, Socket};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::failure::Failure;
use super::password;
use super::session::Session;
use super::url::{DatabaseUrl, Encryption, Host};

/// The settings for connections to one host, with the password that is current.
pub(super) struct Connector<'a> {
    url: &'a DatabaseUrl,
    host: &'a Host,
    tls: &'a MakeRustlsConnect,
    config: Config,
}

impl<'a> Connector<'a> {
    pub(super) fn new(
        url: &'a DatabaseUrl,
        host: &'a Host,
        tls: &'a MakeRustlsConnect,
    ) -> Result<Self, Failure> {
        let mut config = url.config.clone();
        config.host(&host.name).port(host.port);
        if let Some(password) = password::read(url, host)? {
            config.password(password);
        }
        Ok(Self { url, host, tls, config })
    }

    pub(super) async fn open(&self) -> Result<Session, Failure> {
        if self.host.is_socket() {
            return self.open_at(None).await;
        }
        let lookup = lookup_host((self.host.name.as_str(), self.host.port));
        let addresses = self.with_timeout(async { lookup.await.map_err(Failure::Lookup) }).await?;
        self.open_first(addresses).await
    }

    async fn open_first(
        &self,
        addresses: impl Iterator<Item = SocketAddr>,
    ) -> Result<Session, Failure> {
        let mut failure = Failure::Lookup(io::Error::other("the name has no address"));
        for address in addresses {
            match self.open_at(Some(address)).await {
                Ok(session) => return Ok(session),
                // A server's reply says more than an address that is unreachable.
                Err(_) if failure.code().is_some() => {}
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    /// Connects to one address of the host, or to its Unix socket, which never has TLS.
    pub(super) async fn open_at(&self, address: Option<SocketAddr>) -> Result<Session, Failure> {
        let Encryption { first, fallback } = if address.is_some() {
            self.url.encryption
        } else {
            Encryption::only(SslMode::Disable)
        };
        self.with_timeout(async {
            let handshake = Handshake::default();
            let error = match self.attempt(address, first, handshake.clone()).await {
                Ok(session) => return Ok(session),
                Err(error) => error,
            };
            let depends_on_encryption = match handshake.get() {
                Some(HandshakeResult::Failed) => true,
                Some(HandshakeResult::Succeeded) => is_rejected_login(&error),
                // A server without TLS has already had the unencrypted attempt.
                None => first == SslMode::Disable && is_rejected_login(&error),
            };
            let Some(mode) = fallback.filter(|_| depends_on_encryption) else { return Err(error) };
            match self.attempt(address, mode, Handshake::default()).await {
                Ok(session) => Ok(session),
                Err(second) => Err(Failure::BothEncryptions(Box::new([error, second]))),
            }
        })
        .await
    }

    async fn attempt(
        &self,
        address: Option<SocketAddr>,
        mode: SslMode,
        handshake: Handshake,
    ) -> Result<Session, Failure> {
        let mut config = self.config.clone();
        config.ssl_mode(mode);
        if let Some(address) = address {
            config.hostaddr(address.ip());
        }
        let (client, connection) =
            config.connect(ObservedTls { inner: self.tls.clone(), handshake }).await?;
        Ok(Session::new(client, connection, self.host.clone(), address, self.tls.clone()))
    }

    async fn with_timeout<T>(
        &self,
        step: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        match self.url.connect_timeout {
            Some(limit) => timeout(limit, step).await.unwrap_or(Err(Failure::TimedOut)),
            None => step.await,
        }
    }
}

/// Returns whether the other encryption could change the server's reply. Poolers use various codes for that.
fn is_rejected_login(failure: &Failure) -> bool {
    // A second attempt could only succeed by chance, and would send the credentials without TLS for nothing.
    let unrelated = [
        SqlState::CANNOT_CONNECT_NOW,
        SqlState::TOO_MANY_CONNECTIONS,
        SqlState::INVALID_CATALOG_NAME,
        SqlState::INSUFFICIENT_PRIVILEGE,
    ];
    failure.code().is_some_and(|code| !unrelated.contains(code))
}

enum HandshakeResult {
    Succeeded,
    Failed,
}

/// Stays empty if an attempt makes no TLS handshake.
type Handshake = Arc<OnceLock<HandshakeResult>>;

/// A TLS connector that records the result of its handshake, which the library's errors do not show.
struct ObservedTls<T> {
    inner: T,
    handshake: Handshake,
}

impl<T> MakeTlsConnect<Socket> for ObservedTls<T>
where
    T: MakeTlsConnect<Socket, TlsConnect: TlsConnect<Socket, Future: Send + 'static>>,
{
    type Stream = T::Stream;
    type TlsConnect = ObservedTls<T::TlsConnect>;
    type Error = T::Error;

    fn make_tls_connect(&mut self, domain: &str) -> Result<Self::TlsConnect, Self::Error> {
        let inner = self.inner.make_tls_connect(domain)?;
        Ok(ObservedTls { inner, handshake: Arc::clone(&self.handshake) })
    }
}

impl<T: TlsConnect<Socket, Future: Send + 'static>> TlsConnect<Socket> for ObservedTls<T> {
    type Stream = T::Stream;
    type Error = T::Error;
    type Future = BoxFuture<'static, Result<T::Stream, T::Error>>;

    fn connect(self, socket: Socket) -> Self::Future {
        let Self { inner, handshake } = self;
        Box::pin(inner.connect(socket).inspect(move |result| {
            handshake.get_or_init(|| match result {
                Ok(_) => HandshakeResult::Succeeded,
                Err(_) => HandshakeResult::Failed,
            });
        }))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpStream};
    use verdict_transport::tls::{ServerCheck, database_client};

    use super::*;

    /// `AuthenticationOk` and `ReadyForQuery`.
    const WELCOME: &[u8] = b"R\0\0\0\x08\0\0\0\0Z\0\0\0\x05I";

    async fn listen() -> (TcpListener, SocketAddr) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        (listener, address)
    }

    /// Accepts a connection, and replies to its first message.
    async fn reply(listener: &TcpListener, bytes: &[u8]) -> TcpStream {
        let (mut socket, _) = listener.accept().await.unwrap();
        let length = socket.read_u32().await.unwrap() as usize;
        socket.read_exact(&mut vec![0; length - 4]).await.unwrap();
        socket.write_all(bytes).await.unwrap();
        socket
    }

    async fn open(port: u16, options: &str, addresses: &[SocketAddr]) -> Result<Session, Failure> {
        let url = format!("postgres://u@localhost:{port}/db?{options}");
        let url = DatabaseUrl::parse(&url, |_| None).unwrap();
        let tls = MakeRustlsConnect::new(database_client(ServerCheck::None, None).unwrap());
        let connector = Connector::new(&url, &url.hosts[0], &tls)?;
        connector.open_first(addresses.iter().copied()).await
    }

    #[tokio::test]
    async fn address_that_does_not_respond_does_not_hide_the_next() {
        let (listener, address) = listen().await;
        // The name has one address twice, because other loopback addresses do not exist on macOS.
        tokio::spawn(async move {
            let _sockets = (reply(&listener, b"").await, reply(&listener, WELCOME).await);
            std::future::pending::<()>().await;
        });
        open(address.port(), "sslmode=disable", &[address, address]).await.unwrap();
    }

    #[tokio::test]
    async fn only_prefer_continues_without_tls_after_a_failed_handshake() {
        for (mode, connects) in [("prefer", true), ("require", false)] {
            let (listener, address) = listen().await;
            tokio::spawn(async move {
                drop(reply(&listener, b"S").await);
                let _socket = reply(&listener, WELCOME).await;
                std::future::pending::<()>().await;
            });
            let options = format!("sslmode={mode}&connect_timeout=0");
            assert_eq!(
                open(address.port(), &options, &[address]).await.is_ok(),
                connects,
                "{mode}"
            );
        }
    }

    #[tokio::test]
    async fn connection_that_ends_before_the_handshake_is_not_repeated_without_tls() {
        let (listener, address) = listen().await;
        tokio::spawn(async move {
            drop(reply(&listener, b"").await);
            let _socket = reply(&listener, WELCOME).await;
            std::future::pending::<()>().await;
        });
        assert!(
            open(address.port(), "sslmode=prefer&connect_timeout=0", &[address]).await.is_err()
        );
    }
}
