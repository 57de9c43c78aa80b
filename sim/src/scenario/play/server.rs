//! Serves the page and one session over HTTP, on a loopback address.
//!
//! Each connection carries one request and has its own thread, because browsers open connections
//! that they never use. The session stays on the thread that created the server.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::mpsc::{self, Sender};
use std::thread;
use std::time::Duration;

use super::PlayError;
use super::session::Session;
use crate::world::BrokerProfile;

const PAGE: &str = include_str!("page/play.html");
const STYLE: &str = include_str!("page/play.css");
const SCRIPT: &str = include_str!("page/play.js");

/// The maximum size of a request. Browsers send the cookies of all other local servers.
const MAX_REQUEST_BYTES: usize = 64 * 1024;
const MAX_CONNECTIONS: usize = 64;
const IO_TIMEOUT: Duration = Duration::from_secs(10);

/// The server of `verdict-sim play`.
pub struct PlayServer {
    listener: TcpListener,
    address: SocketAddr,
    session: Session,
    profile: Option<BrokerProfile>,
}

struct HttpRequest {
    method: String,
    path: String,
    body: String,
}

struct HttpResponse {
    status: &'static str,
    media_type: &'static str,
    body: String,
}

impl HttpResponse {
    fn ok(media_type: &'static str, body: impl Into<String>) -> Self {
        Self { status: "200 OK", media_type, body: body.into() }
    }

    fn error(status: &'static str, cause: impl Into<String>) -> Self {
        Self { status, media_type: "text/plain", body: cause.into() }
    }
}

/// A request, and the channel for its response.
type Exchange = (HttpRequest, Sender<HttpResponse>);

impl PlayServer {
    /// Starts a session and binds the address. `scenario` is the text of a scenario file, or `None`
    /// for the built-in world.
    ///
    /// # Errors
    ///
    /// Fails if the scenario cannot be played, or if the address is not a free loopback address.
    pub fn bind(address: SocketAddr, scenario: Option<String>) -> Result<Self, PlayError> {
        Self::bind_with(address, scenario, None)
    }

    /// Like [`Self::bind`], but gives the brokers of the scenario and of the menu's entries a profile.
    ///
    /// # Errors
    ///
    /// Fails like [`Self::bind`].
    pub fn bind_with(
        address: SocketAddr,
        scenario: Option<String>,
        profile: Option<BrokerProfile>,
    ) -> Result<Self, PlayError> {
        if !address.ip().is_loopback() {
            return Err(PlayError::NotLoopback(address));
        }
        let mut session = Session::new(scenario.as_deref(), profile)?;
        session.run_housekeeping();
        let failed = |source| PlayError::Listen { address, source };
        let listener = TcpListener::bind(address).map_err(failed)?;
        Ok(Self { address: listener.local_addr().map_err(failed)?, listener, session, profile })
    }

    /// Returns the behaviour of the brokers, like [`crate::scenario::Scenario::broker`].
    #[must_use]
    pub fn broker(&self) -> String {
        self.session.broker()
    }

    /// Returns the URL of the page.
    #[must_use]
    pub fn url(&self) -> String {
        format!("http://{}/", self.address)
    }

    /// Serves requests until the listener fails, and returns that error. Call it on the thread
    /// that called [`Self::bind`].
    #[must_use]
    pub fn serve(self) -> io::Error {
        let Self { listener, address, mut session, profile } = self;
        let (sender, exchanges) = mpsc::channel();
        let acceptor = thread::spawn(move || accept(&listener, address, &sender));
        for (request, reply) in exchanges {
            let response = route(&mut session, profile, &request)
                .unwrap_or_else(|error| HttpResponse::error("409 Conflict", error.to_string()));
            // The connection's thread waits for the response, so the channel is open.
            let _ = reply.send(response);
        }
        acceptor.join().unwrap_or_else(|_| io::Error::other("the acceptor panicked"))
    }
}

fn route(
    session: &mut Session,
    profile: Option<BrokerProfile>,
    request: &HttpRequest,
) -> Result<HttpResponse, PlayError> {
    match (request.method.as_str(), request.path.as_str()) {
        ("GET", "/") => return Ok(HttpResponse::ok("text/html", PAGE)),
        ("GET", "/play.css") => return Ok(HttpResponse::ok("text/css", STYLE)),
        ("GET", "/play.js") => return Ok(HttpResponse::ok("text/javascript", SCRIPT)),
        ("GET", path @ ("/timeline" | "/timeline?embedded")) => {
            return Ok(HttpResponse::ok("text/html", session.timeline_page(path != "/timeline")));
        }
        ("GET", "/scenario.toml") => return Ok(HttpResponse::ok("text/plain", session.save()?)),
        ("GET", "/state") => {}
        ("POST", "/step") => {
            session.step(&request.body)?;
            session.run_housekeeping();
        }
        ("POST", "/open") => *session = Session::of_menu(&request.body, profile)?,
        ("POST", "/undo") => session.undo()?,
        ("POST", "/rewind") => {
            let invalid = |_| PlayError::Step("expected the number of steps to keep".to_owned());
            session.rewind(request.body.parse().map_err(invalid)?)?;
        }
        _ => return Ok(HttpResponse::error("404 Not Found", "unknown method or path")),
    }
    Ok(HttpResponse::ok("application/json", session.state().to_string()))
}

fn accept(listener: &TcpListener, address: SocketAddr, sender: &Sender<Exchange>) -> io::Error {
    // Each connection holds a reference, so the reference count limits their number.
    let sender = Arc::new(sender.clone());
    loop {
        let stream = match listener.accept() {
            Ok((stream, _)) => stream,
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => continue,
            Err(error) => return error,
        };
        if Arc::strong_count(&sender) <= MAX_CONNECTIONS {
            let sender = Arc::clone(&sender);
            // An I/O error means that the browser has closed the connection.
            thread::spawn(move || serve_connection(stream, address, &sender).ok());
        }
    }
}

fn serve_connection(
    mut stream: TcpStream,
    address: SocketAddr,
    sender: &Sender<Exchange>,
) -> io::Result<()> {
    stream.set_read_timeout(Some(IO_TIMEOUT))?;
    stream.set_write_timeout(Some(IO_TIMEOUT))?;
    let (mut received, mut buffer) = (Vec::new(), [0; 4096]);
    let response = loop {
        let count = stream.read(&mut buffer)?;
        if count == 0 {
            return Ok(());
        }
        received.extend_from_slice(&buffer[..count]);
        match parse_request(&received, address) {
            Ok(None) => {}
            Ok(Some(request)) => {
                let (reply, response) = mpsc::channel();
                sender.send((request, reply)).map_err(|_| io::ErrorKind::BrokenPipe)?;
                break response.recv().map_err(io::Error::other)?;
            }
            Err(rejection) => break rejection,
        }
    };
    let HttpResponse { status, media_type, body } = response;
    let head = format!(
        "HTTP/1.1 {status}\r\nContent-Type: {media_type}; charset=utf-8\r\n\
         Content-Length: {}\r\nConnection: close\r\nCache-Control: no-store\r\n\
         X-Content-Type-Options: nosniff\r\nX-Frame-Options: SAMEORIGIN\r\n\
         Cross-Origin-Resource-Policy: same-origin\r\n\r\n",
        body.len()
    );
    stream.write_all((head + &body).as_bytes())
}

/// Parses and authorizes a request. Returns `None` if it is incomplete.
fn parse_request(bytes: &[u8], address: SocketAddr) -> Result<Option<HttpRequest>, HttpResponse> {
    let too_large = || HttpResponse::error("413 Content Too Large", "the request exceeds 64 KiB");
    let invalid = |cause: String| HttpResponse::error("400 Bad Request", cause);
    let mut headers = [httparse::EMPTY_HEADER; 64];
    let mut head = httparse::Request::new(&mut headers);
    let head_length = match head.parse(bytes).map_err(|error| invalid(error.to_string()))? {
        httparse::Status::Complete(length) => length,
        httparse::Status::Partial if bytes.len() > MAX_REQUEST_BYTES => return Err(too_large()),
        httparse::Status::Partial => return Ok(None),
    };
    let header = |name: &str| {
        let found = head.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name));
        found.map(|header| String::from_utf8_lossy(header.value))
    };
    // A foreign Host indicates DNS rebinding, and a foreign Origin a request from another site.
    let host = header("Host").filter(|host| is_own_host(host, address));
    let is_allowed = host.is_some_and(|host| {
        header("Origin").is_none_or(|origin| origin == format!("http://{host}"))
    });
    if !is_allowed {
        let cause = format!("the Host or Origin header does not match http://{address}");
        return Err(HttpResponse::error("403 Forbidden", cause));
    }
    let body_length: usize = header("Content-Length")
        .map_or(Ok(0), |length| length.parse())
        .map_err(|_| invalid("invalid Content-Length".to_owned()))?;
    if body_length.saturating_add(head_length) > MAX_REQUEST_BYTES {
        return Err(too_large());
    }
    Ok(bytes.get(head_length..head_length + body_length).map(|body| HttpRequest {
        method: head.method.unwrap_or_default().to_owned(),
        path: head.path.unwrap_or_default().to_owned(),
        body: String::from_utf8_lossy(body).into_owned(),
    }))
}

fn is_own_host(host: &str, address: SocketAddr) -> bool {
    let own = [address.to_string(), format!("localhost:{}", address.port())];
    // Browsers omit the default port.
    own.iter().any(|own| own == host || own.strip_suffix(":80") == Some(host))
}
