//! An S3 server in memory, on loopback. A rule can replace the response to any request.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

pub(crate) struct Request {
    pub method: String,
    /// The path and the query.
    pub target: String,
    /// The headers, with lower-case names.
    pub headers: BTreeMap<String, String>,
    body: Vec<u8>,
}

/// The bytes to send in place of the store's response.
pub(crate) type Response = Vec<u8>;
type Objects = Mutex<BTreeMap<String, Vec<u8>>>;

pub(crate) fn response(status: u16, headers: &str, body: &[u8]) -> Response {
    let head = format!("HTTP/1.1 {status} X\r\nContent-Length: {}\r\n{headers}\r\n", body.len());
    [head.as_bytes(), body].concat()
}

pub(crate) fn error(status: u16, code: &str) -> Response {
    let body = format!("<Error><Code>{code}</Code><Message>Rejected.</Message></Error>");
    response(status, "", body.as_bytes())
}

/// Starts a server and returns its URL.
pub(crate) fn start(rule: impl Fn(&Request) -> Option<Response> + Send + Sync + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}", listener.local_addr().expect("it is bound"));
    let shared = Arc::new((rule, Objects::default()));
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let shared = Arc::clone(&shared);
            std::thread::spawn(move || serve(&stream, &shared.0, &shared.1));
        }
    });
    url
}

fn serve(
    mut stream: &TcpStream,
    rule: &dyn Fn(&Request) -> Option<Response>,
    objects: &Objects,
) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    loop {
        let lines = reader.by_ref().lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let Some(first) = head.first() else { return Ok(()) };
        let mut words = first.split(' ').map(str::to_owned);
        let headers = head.iter().filter_map(|line| line.split_once(": "));
        let headers: BTreeMap<_, _> =
            headers.map(|(name, value)| (name.to_lowercase(), value.to_owned())).collect();
        let mut body = vec![0; headers.get("content-length").map_or(0, |it| number(it))];
        reader.read_exact(&mut body)?;
        let (method, target) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
        let request = Request { method, target, headers, body };
        stream.write_all(&rule(&request).unwrap_or_else(|| apply(request, objects)))?;
    }
}

fn number(text: &str) -> usize {
    text.parse().expect("a number")
}

fn apply(request: Request, objects: &Objects) -> Response {
    const HEADERS: &str = "ETag: \"1\"\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n";
    let mut objects = objects.lock().expect("no thread has panicked");
    if let Some((bucket, query)) = request.target.split_once('?') {
        let prefix = query.split('&').find_map(|it| it.strip_prefix("prefix="));
        let prefix = format!("{bucket}/{}", prefix.unwrap_or_default().replace("%2F", "/"));
        // S3 Express One Zone does not list in ascending order either.
        let found = objects.iter().rev().filter(|(key, _)| key.starts_with(&prefix));
        let entries = found.map(|(key, object)| {
            format!(
                "<Contents><Key>{}</Key><Size>{}</Size>\
                 <LastModified>2026-01-01T00:00:00Z</LastModified></Contents>",
                &key[bucket.len() + 1..],
                object.len()
            )
        });
        let body = format!("<ListBucketResult>{}</ListBucketResult>", entries.collect::<String>());
        return response(200, "", body.as_bytes());
    }
    match (request.method.as_str(), objects.get(&request.target)) {
        ("PUT", Some(_)) => error(412, "PreconditionFailed"),
        ("PUT", None) => {
            objects.insert(request.target, request.body);
            response(200, HEADERS, b"")
        }
        ("DELETE", _) => {
            objects.remove(&request.target);
            response(204, "", b"")
        }
        (_, None) => error(404, "NoSuchKey"),
        (_, Some(object)) => {
            let range = request.headers.get("range");
            let Some((first, last)) = range.and_then(|it| it["bytes=".len()..].split_once('-'))
            else {
                return response(200, HEADERS, object);
            };
            let (first, last, size) = (number(first), number(last), object.len());
            let last = last.min(size - 1);
            let headers = format!("{HEADERS}Content-Range: bytes {first}-{last}/{size}\r\n");
            response(206, &headers, &object[first..=last])
        }
    }
}
