//! The error for a key store or trust store that cannot be used.

/// The reason why a key store or trust store cannot be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum KeyStoreError {
    #[error(transparent)]
    Io(#[from] std::io::Error),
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
    #[error("the PEM data contains no private key")]
    NoPemKey,
    #[error("the PEM data contains no certificate")]
    NoPemCertificate,
    #[error("the private key is encrypted; set ssl.key.password")]
    MissingKeyPassword,
    #[error("cannot parse the encrypted private key: {0}")]
    InvalidEncryptedKey(pkcs8::Error),
    #[error("cannot decrypt the private key with ssl.key.password: {0}")]
    KeyDecryption(pkcs8::Error),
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
    #[error("cannot use the private key: {0}")]
    UnusableKey(rustls::Error),
    #[error("the key store contains no private key")]
    NoKey,
    #[error("cannot parse a certificate in the trust store: {0}")]
    InvalidTrustedCertificate(rustls::Error),
    #[error("the trust store contains no trusted certificate; add one with `keytool -importcert`")]
    NoTrustedCertificate,
}
