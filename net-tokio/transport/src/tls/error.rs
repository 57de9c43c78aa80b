//! TLS errors. Each message names the problem and the remedy.

use std::io;
use std::sync::Arc;

use rustls::{AlertDescription, CertificateError, Error, OtherError};

/// The reason why a key store or trust store cannot be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum KeyStoreError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("invalid PEM data: a BEGIN line is incomplete")]
    IncompletePemHeader,
    #[error("invalid PEM data: the {label} block has no END line")]
    UnterminatedPemBlock { label: String },
    #[error(
        "the {label} block uses OpenSSL's legacy encryption, which is not supported; convert \
         it with `openssl pkcs8 -topk8`"
    )]
    LegacyPemEncryption { label: String },
    #[error("invalid Base64 in the {label} block: {error}")]
    InvalidPemBase64 { label: String, error: base64::DecodeError },
    #[error("the PEM data contains no private key; concatenate the key and its certificate")]
    NoPemKey,
    #[error("the PEM data contains no certificate; concatenate the key and its certificate")]
    NoPemCertificate,
    #[error("the private key is encrypted; set ssl.key.password")]
    MissingKeyPassword,
    #[error(
        "cannot decrypt the private key; check ssl.key.password, and if it is correct, encrypt the key \
         with a supported cipher: `openssl pkcs8 -topk8 -v2 aes256`"
    )]
    KeyDecryption,
    #[error("the file is in PEM format; set the store type to PEM")]
    UnexpectedPem,
    #[error("the store password is wrong, or the file is not in PKCS12 or JKS format: {0}")]
    InvalidPkcs12(p12_keystore::error::Error),
    #[error("the store contains a private key without a certificate")]
    KeyWithoutCertificate,
    #[error("not a JKS file")]
    NotJks,
    #[error("the JKS file is truncated")]
    TruncatedJks,
    #[error("the store password is wrong, or the file is corrupt")]
    JksDigestMismatch,
    #[error("unsupported JKS entry type {0}")]
    UnsupportedJksEntry(u32),
    #[error("the private key is encrypted with an unsupported algorithm")]
    UnsupportedKeyEncryption,
    #[error("the private key is truncated")]
    TruncatedKey,
    #[error("the password of the private key is wrong; check ssl.key.password")]
    WrongKeyPassword,
    #[error(
        "cannot use the private key; create an RSA key of 2048 to 8192 bits (not RSASSA-PSS), an ECDSA key on \
         P-256, P-384 or P-521, or an Ed25519 key"
    )]
    UnusableKey,
    #[error(
        "the private key does not belong to the first certificate, which is for {subject}; put the \
         key's own certificate first, followed by those of its issuers"
    )]
    KeyMismatch { subject: String },
    #[error("the key store contains no private key")]
    NoKey,
    #[error(
        "a certificate is not valid X.509; inspect it with `openssl x509 -text` and replace it"
    )]
    InvalidCertificate,
    #[error("the trust store contains no trusted certificate; add one with `keytool -importcert`")]
    NoTrustedCertificate,
}

/// The reason why a peer's certificate is rejected.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum CertificateProblem {
    #[error("it, or a certificate in its chain, is not valid X.509; issue it again")]
    Malformed,
    #[error(
        "the issuer {issuer} is not trusted; add the CA to the trust store, and let the peer send any \
         intermediate certificates"
    )]
    UnknownIssuer { issuer: String },
    #[error("it, or a certificate in its chain, has expired; renew it")]
    Expired,
    #[error("it, or a certificate in its chain, is not valid yet; check the clocks")]
    NotYetValid,
    #[error(
        "its chain is invalid ({reason}); check with `openssl verify` that a CA in the trust store issued it"
    )]
    InvalidChain { reason: String },
    #[error(
        "the certificate for {holder} is signed with SHA-1 or another weak algorithm, which Verdict \
         rejects; issue it again with SHA-256"
    )]
    WeakSignature { holder: String },
    #[error(
        "the RSA key of {holder} has {bits} bits, which Verdict rejects; create a key of at least 2048 bits"
    )]
    ShortKey { holder: String, bits: usize },
    #[error("its {extension} lacks {missing}; issue it again with that usage")]
    Usage { extension: &'static str, missing: &'static str },
    #[error(
        "it is not valid for the host {host}; connect to a name in the certificate, or add this one \
         to its subjectAltName"
    )]
    WrongHost { host: String },
}

/// A peer's certificate and the reason why it is rejected.
#[derive(Debug, thiserror::Error)]
#[error("rejected the certificate for {subject}: {problem}")]
pub(super) struct RejectedCertificate {
    pub(super) subject: String,
    pub(super) problem: CertificateProblem,
}

impl From<RejectedCertificate> for Error {
    fn from(rejected: RejectedCertificate) -> Self {
        CertificateError::Other(OtherError(Arc::new(rejected))).into()
    }
}

/// Rewrites the error of a TLS connection so that it names the remedy. Other errors are returned
/// unchanged.
pub fn explain(error: io::Error) -> io::Error {
    use AlertDescription as Alert;
    let Some(cause) = error.get_ref().and_then(|it| it.downcast_ref::<Error>()) else {
        return error;
    };
    let message = match cause {
        Error::InvalidCertificate(CertificateError::Other(rejected)) => rejected.to_string(),
        Error::NoCertificatesPresented => {
            "the client sent no certificate, but ssl.client.auth is required; give the client a key \
             store with a certificate from a trusted CA"
                .to_owned()
        }
        Error::InvalidMessage(_) | Error::InappropriateMessage { .. } => {
            "the peer does not use TLS; the client's security.protocol must match the listener's".to_owned()
        }
        Error::PeerIncompatible(_) | Error::AlertReceived(Alert::ProtocolVersion | Alert::HandshakeFailure) => format!(
            "no TLS version, cipher suite or certificate suits both sides ({cause}); compare their \
             ssl.enabled.protocols, ssl.cipher.suites and ssl.client.auth"
        ),
        Error::AlertReceived(Alert::CertificateRequired) => {
            "the broker requires a client certificate; set ssl.keystore.location".to_owned()
        }
        Error::AlertReceived(
            alert @ (Alert::UnknownCA | Alert::BadCertificate | Alert::CertificateUnknown | Alert::CertificateExpired | Alert::UnsupportedCertificate),
        ) => format!(
            "the peer rejected our certificate ({alert:?}); check that the peer's trust store has its CA, \
             that it has not expired, and that a broker's certificate has the advertised host name"
        ),
        _ => return error,
    };
    io::Error::new(error.kind(), message)
}
