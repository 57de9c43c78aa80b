//! Reads private keys and certificates from PEM text and from PKCS#12 and JKS files, with the same
//! behaviour as Java.

use p12_keystore::{CertificateBag, Pkcs12Archive};
use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls::pki_types::{
    CertificateDer, PrivateKeyDer, PrivatePkcs1KeyDer, PrivatePkcs8KeyDer, PrivateSec1KeyDer,
};

use super::jks::{self, JksEntry};
use super::pem;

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
) -> Result<KeyAndChain, String> {
    let (mut key, mut chain) = (None, Vec::new());
    for pem::PemBlock { label, der } in pem::blocks(text)? {
        match label {
            "CERTIFICATE" => chain.push(CertificateDer::from(der)),
            "PRIVATE KEY" => key = Some(PrivatePkcs8KeyDer::from(der).into()),
            "RSA PRIVATE KEY" => key = Some(PrivatePkcs1KeyDer::from(der).into()),
            "EC PRIVATE KEY" => key = Some(PrivateSec1KeyDer::from(der).into()),
            "ENCRYPTED PRIVATE KEY" => {
                let password = passwords
                    .key
                    .as_ref()
                    .ok_or("the private key is encrypted; set ssl.key.password")?;
                let encrypted = EncryptedPrivateKeyInfoRef::try_from(&*der)
                    .map_err(|error| format!("cannot parse the encrypted private key: {error}"))?;
                let plain = encrypted.decrypt(password).map_err(|error| {
                    format!("cannot decrypt the private key with ssl.key.password: {error}")
                })?;
                key = Some(PrivatePkcs8KeyDer::from(plain.as_bytes().to_vec()).into());
            }
            _ => {}
        }
    }
    match key {
        None => Err("the PEM data contains no private key".to_owned()),
        Some(_) if chain.is_empty() => Err("the PEM data contains no certificate".to_owned()),
        Some(key) => Ok(KeyAndChain { key, chain }),
    }
}

/// Reads all certificates from PEM text.
pub(super) fn trusted_of_pem(text: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let blocks = pem::blocks(text)?.into_iter();
    Ok(blocks.filter(|block| block.label == "CERTIFICATE").map(|block| block.der.into()).collect())
}

/// Reads all keys and their chains from a PKCS#12 or JKS file. As in Java, the format is detected
/// from the contents.
pub(super) fn identities(
    file: &[u8],
    passwords: &StorePasswords,
) -> Result<Vec<KeyAndChain>, String> {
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
) -> Result<Vec<CertificateDer<'static>>, String> {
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

fn archive(file: &[u8], passwords: &StorePasswords) -> Result<Pkcs12Archive, String> {
    if file.trim_ascii_start().starts_with(b"-----BEGIN") || file.starts_with(b"Bag Attributes") {
        return Err("the file is in PEM format; set the store type to PEM".to_owned());
    }
    let password = passwords.store.as_deref().unwrap_or_default();
    Pkcs12Archive::from_pkcs12(file, password).map_err(|error| {
        format!("the store password is wrong, or the file is not in PKCS12 or JKS format: {error}")
    })
}

fn identities_of_pkcs12(archive: &Pkcs12Archive) -> Result<Vec<KeyAndChain>, String> {
    let mut found = Vec::new();
    for key in &archive.keys {
        let id = key.local_key_id.as_ref().map(AsRef::as_ref);
        let belongs_to_key = |bag: &&CertificateBag| bag.local_key_id.as_deref() == id;
        let leaf = archive
            .certs
            .iter()
            .find(belongs_to_key)
            .ok_or("the store contains a private key without a certificate")?;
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
