//! Opens TCP connections.

use std::io;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::net::{TcpStream, lookup_host};

/// The head start of each address of a name over the next one, as in RFC 8305.
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Connects to the first address of a name that accepts. One that drops packets does not hide the
/// others.
pub(crate) async fn connect(address: &str) -> io::Result<TcpStream> {
    let mut remaining = lookup_host(address).await?.collect::<Vec<_>>().into_iter();
    let mut attempts = FuturesUnordered::new();
    let mut last_error = io::Error::new(io::ErrorKind::InvalidInput, "the name has no address");
    loop {
        attempts.extend(remaining.next().map(TcpStream::connect));
        let result = if remaining.len() == 0 {
            Ok(attempts.next().await)
        } else {
            tokio::time::timeout(ATTEMPT_DELAY, attempts.next()).await
        };
        match result {
            Ok(Some(Ok(stream))) => {
                stream.set_nodelay(true)?;
                return Ok(stream);
            }
            Ok(Some(Err(error))) => last_error = error,
            Ok(None) => return Err(last_error),
            Err(_) => {}
        }
    }
}

/// Makes the kernel close a connection whose peer acknowledges nothing for `timeout`, as after a
/// power loss or when a firewall has forgotten the connection.
#[cfg(not(madsim))]
pub(crate) fn close_when_dead(stream: &TcpStream, timeout: Duration) -> io::Result<()> {
    use rustix::net::sockopt;

    // These options count whole seconds.
    let interval = Duration::from_secs(timeout.as_secs().clamp(1, 3_600));
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, interval)?;
    sockopt::set_tcp_keepintvl(stream, interval)?;
    sockopt::set_tcp_keepcnt(stream, 2)?;
    #[cfg(target_os = "linux")]
    sockopt::set_tcp_user_timeout(stream, u32::try_from(timeout.as_millis()).unwrap_or(0))?;
    Ok(())
}

#[cfg(madsim)]
pub(crate) fn close_when_dead(_: &TcpStream, _: Duration) -> io::Result<()> {
    Ok(())
}
