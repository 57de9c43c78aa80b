//! A test broker with an HTTP endpoint, and a minimal HTTP client.

use std::io::{Read, Write};
use std::net::TcpStream;

use verdict_testkit::test_broker::TestBroker;

/// An HTTP response.
pub(crate) struct HttpResponse {
    pub(crate) status: u16,
    pub(crate) head: String,
    pub(crate) body: String,
}

/// Starts a broker, and returns it with the address of its HTTP endpoint.
pub(crate) fn broker() -> (TestBroker, String) {
    broker_with(&[])
}

/// Like [`broker`], with further broker properties.
pub(crate) fn broker_with(properties: &[(&str, &str)]) -> (TestBroker, String) {
    let address = super::reserved_address();
    let broker =
        TestBroker::start_with(&[properties, &[("verdict.http.listen", &address)]].concat());
    (broker, address)
}

/// Sends a GET request.
pub(crate) fn get(address: &str, path: &str) -> HttpResponse {
    let mut stream = TcpStream::connect(address).expect("the broker is listening");
    let request = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).expect("the write succeeds");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("a UTF-8 response");
    let (head, body) = response.split_once("\r\n\r\n").expect("a head");
    let status = head[9..12].parse().expect("a status");
    HttpResponse { status, head: head.to_ascii_lowercase(), body: body.to_owned() }
}
