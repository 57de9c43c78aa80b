//! Plaintext and TLS connections from a test to a broker.

use std::fs;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

/// Returns the path of a file in `tests/stores`, which `make.sh` in that directory generates.
pub(crate) fn store(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stores").join(name)
}

pub(crate) fn plain(address: &str) -> TcpStream {
    let stream = TcpStream::connect(address).expect("connected");
    stream.set_read_timeout(Some(super::TIMEOUT)).expect("a timeout");
    stream
}

pub(crate) type TlsStream = StreamOwned<ClientConnection, TcpStream>;

/// Opens a TLS connection that trusts the test CA, with the client certificate `own` if given. If
/// the broker rejects that certificate, the error appears only when the first response is read.
pub(crate) fn encrypted(address: &str, own: Option<&str>) -> io::Result<TlsStream> {
    encrypt(plain(address), own)
}

/// Like [`encrypted`], on an open connection.
pub(crate) fn encrypt(mut stream: TcpStream, own: Option<&str>) -> io::Result<TlsStream> {
    let mut roots = RootCertStore::empty();
    let ca = CertificateDer::from_pem_file(store("ca.pem")).expect("a certificate");
    roots.add(ca).expect("an authority");
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_root_certificates(roots);
    let config = match own {
        None => builder.with_no_client_auth(),
        Some(name) => {
            let text = fs::read(store(name)).expect("a file");
            let chain =
                CertificateDer::pem_slice_iter(&text).map(|one| one.expect("a certificate"));
            let key = PrivateKeyDer::from_pem_slice(&text).expect("a key");
            builder
                .with_client_auth_cert(chain.collect(), key)
                .expect("the key matches the certificate")
        }
    };
    let name = ServerName::try_from("localhost").expect("a name");
    let mut connection = ClientConnection::new(Arc::new(config), name).expect("a connection");
    while connection.is_handshaking() {
        connection.complete_io(&mut stream)?;
    }
    Ok(StreamOwned::new(connection, stream))
}

/// Reads the next frame and returns it without its length prefix.
pub(crate) fn frame(stream: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut frame)?;
    Ok(frame)
}

/// Sends a request frame and returns the response frame.
pub(crate) fn round_trip(stream: &mut (impl Read + Write), request: &[u8]) -> io::Result<Vec<u8>> {
    stream.write_all(request)?;
    frame(stream)
}
