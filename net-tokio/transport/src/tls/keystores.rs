//! Reads private keys and certificates out of PEM text and out of PKCS#12 and JKS files, as Java does.

use p12_keystore::{CertificateBag, Pkcs12Archive};
use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls::pki_types::{
    CertificateDer, PrivateKeyDer, PrivatePkcs1KeyDer, PrivatePkcs8KeyDer, PrivateSec1KeyDer,
};

use super::jks::{self, Entry};
use super::pem;

/// A private key and its certificates, its own first.
#[derive(Debug)]
pub(super) struct Identity {
    pub(super) key: PrivateKeyDer<'static>,
    pub(super) chain: Vec<CertificateDer<'static>>,
}

/// The password of a store, and that of its keys if it is another one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Passwords {
    pub(super) store: Option<String>,
    pub(super) key: Option<String>,
}

impl Passwords {
    fn of_keys(&self) -> &str {
        self.key.as_deref().or(self.store.as_deref()).unwrap_or_default()
    }
}

/// Body of a fuzz target: any bytes as a key- and a truststore, whose password is known or not.
pub(super) fn fuzz(data: &[u8]) {
    let known = Passwords { store: Some("changeit".to_owned()), key: None };
    for passwords in [known, Passwords::default()] {
        // Most are none of these, and whoever reads one is told why.
        identities(data, &passwords).map(drop).unwrap_or_default();
        trusted(data, &passwords).map(drop).unwrap_or_default();
        let text = String::from_utf8_lossy(data);
        identity_of_pem(&text, &passwords).map(drop).unwrap_or_default();
        trusted_of_pem(&text).map(drop).unwrap_or_default();
    }
}

/// The identity in PEM text: a key, and all certificates in their order.
pub(super) fn identity_of_pem(text: &str, passwords: &Passwords) -> Result<Identity, String> {
    let (mut key, mut chain) = (None, Vec::new());
    for pem::Block { label, der } in pem::blocks(text)? {
        match label {
            "CERTIFICATE" => chain.push(CertificateDer::from(der)),
            "PRIVATE KEY" => key = Some(PrivatePkcs8KeyDer::from(der).into()),
            "RSA PRIVATE KEY" => key = Some(PrivatePkcs1KeyDer::from(der).into()),
            "EC PRIVATE KEY" => key = Some(PrivateSec1KeyDer::from(der).into()),
            "ENCRYPTED PRIVATE KEY" => {
                let password =
                    passwords.key.as_ref().ok_or("the key is encrypted: set ssl.key.password")?;
                let hidden = EncryptedPrivateKeyInfoRef::try_from(&*der)
                    .map_err(|error| format!("the private key cannot be read: {error}"))?;
                let plain = hidden.decrypt(password).map_err(|error| {
                    format!("the private key cannot be decrypted with ssl.key.password: {error}")
                })?;
                key = Some(PrivatePkcs8KeyDer::from(plain.as_bytes().to_vec()).into());
            }
            _ => {}
        }
    }
    match key {
        None => Err("it has no private key".to_owned()),
        Some(_) if chain.is_empty() => Err("it has no certificate".to_owned()),
        Some(key) => Ok(Identity { key, chain }),
    }
}

/// All certificates in PEM text.
pub(super) fn trusted_of_pem(text: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let blocks = pem::blocks(text)?.into_iter();
    Ok(blocks.filter(|block| block.label == "CERTIFICATE").map(|block| block.der.into()).collect())
}

/// All identities in a PKCS#12 or JKS file. Which of both it is, its bytes say: Java looks there, too.
pub(super) fn identities(file: &[u8], passwords: &Passwords) -> Result<Vec<Identity>, String> {
    if !file.starts_with(&jks::MAGIC) {
        return identities_of_pkcs12(&archive(file, passwords)?);
    }
    let mut found = Vec::new();
    for entry in jks::entries(file, passwords.store.as_deref())? {
        if let Entry::Key { hidden, chain } = entry {
            let key = PrivatePkcs8KeyDer::from(jks::reveal(&hidden, passwords.of_keys())?);
            let chain = chain.into_iter().map(CertificateDer::from).collect();
            found.push(Identity { key: key.into(), chain });
        }
    }
    Ok(found)
}

/// All certificates that a PKCS#12 or JKS file vouches for: those marked so, and those of its keys.
pub(super) fn trusted(
    file: &[u8],
    passwords: &Passwords,
) -> Result<Vec<CertificateDer<'static>>, String> {
    if file.starts_with(&jks::MAGIC) {
        let entries = jks::entries(file, passwords.store.as_deref())?.into_iter();
        let certificate = |entry| match entry {
            Entry::Trusted(certificate) => Some(certificate),
            Entry::Key { chain, .. } => chain.into_iter().next(),
        };
        return Ok(entries.filter_map(certificate).map(CertificateDer::from).collect());
    }
    let archive = archive(file, passwords)?;
    let of_keys = identities_of_pkcs12(&archive)?.into_iter().filter_map(|identity| {
        let mut chain = identity.chain.into_iter();
        chain.next()
    });
    let marked = archive.certs.iter().filter(|bag| bag.trusted).map(der);
    Ok(marked.chain(of_keys).collect())
}

fn archive(file: &[u8], passwords: &Passwords) -> Result<Pkcs12Archive, String> {
    if file.trim_ascii_start().starts_with(b"-----BEGIN") || file.starts_with(b"Bag Attributes") {
        return Err("it is PEM text: set its type to PEM".to_owned());
    }
    let password = passwords.store.as_deref().unwrap_or_default();
    Pkcs12Archive::from_pkcs12(file, password)
        .map_err(|error| format!("its password is wrong, or it is no PKCS12 or JKS file: {error}"))
}

fn identities_of_pkcs12(archive: &Pkcs12Archive) -> Result<Vec<Identity>, String> {
    let mut found = Vec::new();
    for key in &archive.keys {
        let id = key.local_key_id.as_ref().map(AsRef::as_ref);
        let of_key = |bag: &&CertificateBag| bag.local_key_id.as_deref() == id;
        let own = archive.certs.iter().find(of_key).ok_or("a key has no certificate")?;
        let mut chain = vec![own];
        // Each certificate goes in once, so that a circle of issuers ends.
        while let Some(last) = chain.last().filter(|last| last.cert.issuer() != last.cert.subject())
            && let Some(next) = archive
                .certs
                .iter()
                .find(|bag| bag.cert.subject() == last.cert.issuer() && !chain.contains(bag))
        {
            chain.push(next);
        }
        let plain = PrivatePkcs8KeyDer::from(key.key.as_der().to_vec());
        found.push(Identity { key: plain.into(), chain: chain.into_iter().map(der).collect() });
    }
    Ok(found)
}

fn der(bag: &CertificateBag) -> CertificateDer<'static> {
    CertificateDer::from(bag.cert.as_der().to_vec())
}
