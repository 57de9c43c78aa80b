//! Reads private keys and certificates from PEM text and from PKCS#12 and JKS files, with the same
//! behaviour as Java.

use p12_keystore::{CertificateBag, Pkcs12Archive};
use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls::pki_types::{
    CertificateDer, PrivateKeyDer, PrivatePkcs1KeyDer, PrivatePkcs8KeyDer, PrivateSec1KeyDer,
};

use super::error::KeyStoreError;
use super::jks::{self, JksEntry};
use super::{aws_lc, pem};

/// A private key and its certificate chain, leaf first.
#[derive(Debug)]
pub(super) struct KeyAndChain {
    pub(super) key: PrivateKeyDer<'static>,
    pub(super) chain: Vec<CertificateDer<'static>>,
}

/// The password of a store, and the key password if it differs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct StorePasswords {
    pub(super) store: Option<String>,
    pub(super) key: Option<String>,
}

impl StorePasswords {
    fn key_password(&self) -> &str {
        self.key.as_deref().or(self.store.as_deref()).unwrap_or_default()
    }
}

/// The fuzz target that parses arbitrary bytes as a key store and a trust store, with and without a
/// password.
pub(super) fn fuzz(data: &[u8]) {
    let known = StorePasswords { store: Some("changeit".to_owned()), key: None };
    for passwords in [known, StorePasswords::default()] {
        // Most inputs are invalid, so errors are expected. Only panics matter.
        let _ = identities(data, &passwords);
        let _ = trusted(data, &passwords);
        let text = String::from_utf8_lossy(data);
        let _ = identity_of_pem(&text, &passwords);
        let _ = trusted_of_pem(&text);
    }
}

/// Reads a private key and its certificate chain from PEM text.
pub(super) fn identity_of_pem(
    text: &str,
    passwords: &StorePasswords,
) -> Result<KeyAndChain, KeyStoreError> {
    let mut key = None;
    let mut chain = Vec::new();
    for pem::PemBlock { label, der } in pem::blocks(text)? {
        match label {
            "CERTIFICATE" => chain.push(CertificateDer::from(der)),
            "PRIVATE KEY" => key = Some(PrivatePkcs8KeyDer::from(der).into()),
            "RSA PRIVATE KEY" => key = Some(PrivatePkcs1KeyDer::from(der).into()),
            "EC PRIVATE KEY" => key = Some(PrivateSec1KeyDer::from(der).into()),
            "ENCRYPTED PRIVATE KEY" => {
                let password = passwords.key.as_ref().ok_or(KeyStoreError::MissingKeyPassword)?;
                key = Some(PrivatePkcs8KeyDer::from(decrypt_key(&der, password)?).into());
            }
            _ => {}
        }
    }
    match key {
        None => Err(KeyStoreError::NoPemKey),
        Some(_) if chain.is_empty() => Err(KeyStoreError::NoPemCertificate),
        Some(key) => Ok(KeyAndChain { key, chain }),
    }
}

fn decrypt_key(der: &[u8], password: &str) -> Result<Vec<u8>, KeyStoreError> {
    let plain = match EncryptedPrivateKeyInfoRef::try_from(der) {
        Ok(encrypted) => encrypted.decrypt(password).ok().map(|plain| plain.as_bytes().to_vec()),
        Err(_) => aws_lc::decrypt_key(der, password),
    };
    plain.ok_or(KeyStoreError::KeyDecryption)
}

/// Reads all certificates from PEM text.
pub(super) fn trusted_of_pem(text: &str) -> Result<Vec<CertificateDer<'static>>, KeyStoreError> {
    let blocks = pem::blocks(text)?.into_iter();
    Ok(blocks.filter(|block| block.label == "CERTIFICATE").map(|block| block.der.into()).collect())
}

/// Reads all keys and their chains from a PKCS#12 or JKS file. As in Java, the format is detected
/// from the contents.
pub(super) fn identities(
    file: &[u8],
    passwords: &StorePasswords,
) -> Result<Vec<KeyAndChain>, KeyStoreError> {
    if !file.starts_with(&jks::MAGIC) {
        return identities_of_pkcs12(&archive(file, passwords)?);
    }
    let mut found = Vec::new();
    for entry in jks::entries(file, passwords.store.as_deref())? {
        if let JksEntry::Key { encrypted, chain } = entry {
            let key =
                PrivatePkcs8KeyDer::from(jks::decrypt_key(&encrypted, passwords.key_password())?);
            let chain = chain.into_iter().map(CertificateDer::from).collect();
            found.push(KeyAndChain { key: key.into(), chain });
        }
    }
    Ok(found)
}

/// Reads the trusted certificates of a PKCS#12 or JKS file: those marked as trusted, and the leaf
/// certificates of its keys.
pub(super) fn trusted(
    file: &[u8],
    passwords: &StorePasswords,
) -> Result<Vec<CertificateDer<'static>>, KeyStoreError> {
    if file.starts_with(&jks::MAGIC) {
        let entries = jks::entries(file, passwords.store.as_deref())?.into_iter();
        let certificate = |entry| match entry {
            JksEntry::Trusted(certificate) => Some(certificate),
            JksEntry::Key { chain, .. } => chain.into_iter().next(),
        };
        return Ok(entries.filter_map(certificate).map(CertificateDer::from).collect());
    }
    let archive = archive(file, passwords)?;
    let key_certificates = identities_of_pkcs12(&archive)?.into_iter().filter_map(|identity| {
        let mut chain = identity.chain.into_iter();
        chain.next()
    });
    let marked = archive.certs.iter().filter(|bag| bag.trusted).map(der);
    Ok(marked.chain(key_certificates).collect())
}

fn archive(file: &[u8], passwords: &StorePasswords) -> Result<Pkcs12Archive, KeyStoreError> {
    if file.trim_ascii_start().starts_with(b"-----BEGIN") || file.starts_with(b"Bag Attributes") {
        return Err(KeyStoreError::UnexpectedPem);
    }
    let password = passwords.store.as_deref().unwrap_or_default();
    Pkcs12Archive::from_pkcs12(file, password).map_err(KeyStoreError::InvalidPkcs12)
}

fn identities_of_pkcs12(archive: &Pkcs12Archive) -> Result<Vec<KeyAndChain>, KeyStoreError> {
    let mut found = Vec::new();
    for key in &archive.keys {
        let id = key.local_key_id.as_ref().map(AsRef::as_ref);
        let belongs_to_key = |bag: &&CertificateBag| bag.local_key_id.as_deref() == id;
        let leaf = archive
            .certs
            .iter()
            .find(belongs_to_key)
            .ok_or(KeyStoreError::KeyWithoutCertificate)?;
        let mut chain = vec![leaf];
        // Add each certificate only once, so that a cycle of issuers terminates.
        while let Some(last) = chain.last().filter(|last| last.cert.issuer() != last.cert.subject())
            && let Some(next) = archive
                .certs
                .iter()
                .find(|bag| bag.cert.subject() == last.cert.issuer() && !chain.contains(bag))
        {
            chain.push(next);
        }
        let plain = PrivatePkcs8KeyDer::from(key.key.as_der().to_vec());
        found.push(KeyAndChain { key: plain.into(), chain: chain.into_iter().map(der).collect() });
    }
    Ok(found)
}

fn der(bag: &CertificateBag) -> CertificateDer<'static> {
    CertificateDer::from(bag.cert.as_der().to_vec())
}
