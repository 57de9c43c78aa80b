//! Stub for `madsim` builds, whose simulated sockets do not support TLS.

#![allow(missing_docs, reason = "the real module documents these items")]

use std::convert::Infallible;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use crate::config_error::InvalidConfig;
use crate::listeners::SecurityProtocol;
use crate::properties::PropertyScope;

/// Stub that cannot be constructed.
pub struct Encrypted(Infallible);

/// Stub that cannot be constructed.
#[derive(Debug)]
pub struct ListenerTls(Infallible);

/// Stub that cannot be constructed.
#[derive(Clone, Debug)]
pub(crate) struct TrustRoots(Infallible);

/// Stub that cannot be constructed.
pub enum ClientConfig {}

/// Stub that verifies no signature.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum PublicKey {
    Rsa { modulus: Vec<u8>, exponent: Vec<u8> },
    P256(Vec<u8>),
    P384(Vec<u8>),
    P521(Vec<u8>),
    Ed25519(Vec<u8>),
}

impl PublicKey {
    pub(crate) fn verify(&self, _: &str, _: &[u8], _: &[u8]) -> bool {
        false
    }
}

const UNSUPPORTED: &str = "TLS is not supported in madsim builds";

impl ListenerTls {
    pub fn read(
        _: &str,
        _: &PropertyScope<'_>,
        _: SecurityProtocol,
        _: &mut Vec<String>,
    ) -> Result<Self, InvalidConfig> {
        Err(InvalidConfig::new("listeners", UNSUPPORTED))
    }

    pub async fn accept(
        &self,
        _: TcpStream,
    ) -> Result<(Encrypted, Option<String>), (io::Error, TcpStream)> {
        match self.0 {}
    }

    pub fn requires_certificates(&self) -> bool {
        match self.0 {}
    }

    pub fn refresh(&self) {}

    pub fn warn_of_expiry(&self) {}
}

impl TrustRoots {
    pub(crate) fn read(_: &PropertyScope<'_>) -> Result<Self, InvalidConfig> {
        Err(InvalidConfig::new("sasl.oauthbearer.jwks.endpoint.url", UNSUPPORTED))
    }
}

pub fn explain(error: io::Error) -> io::Error {
    error
}

pub fn client(_: &PropertyScope<'_>) -> Result<Arc<ClientConfig>, InvalidConfig> {
    Err(InvalidConfig::new("security.protocol", UNSUPPORTED))
}

pub(crate) fn fuzz(_: &[u8]) {}

pub(crate) fn get(_: &str, roots: &TrustRoots) -> io::Result<String> {
    match roots.0 {}
}

impl AsyncRead for Encrypted {
    fn poll_read(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        _: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.0 {}
    }
}

impl AsyncWrite for Encrypted {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, _: &[u8]) -> Poll<io::Result<usize>> {
        match self.0 {}
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.0 {}
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.0 {}
    }
}
