//! The source of a key store or trust store: a file, or PEM text in a property.

use std::fmt;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use rustls::pki_types::CertificateDer;

use super::error::KeyStoreError;
use super::keystores;
use super::keystores::{KeyAndChain, StorePasswords};
use crate::config_error::InvalidConfig;

/// The source of one store.
pub(super) struct StoreSource {
    /// The property that configures the store.
    property: String,
    location: StoreLocation,
    passwords: StorePasswords,
}

enum StoreLocation {
    File { path: PathBuf, is_pem: bool },
    Text(String),
}

/// The inode, length and modification time of a file, used to detect changes.
pub(super) type FileStamp = Option<(u64, u64, i64, i64)>;

/// Shows only the property name, because the contents are secret.
impl fmt::Debug for StoreSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.property)
    }
}

impl StoreSource {
    pub(super) fn file(
        property: String,
        path: &str,
        is_pem: bool,
        passwords: StorePasswords,
    ) -> Self {
        Self {
            property,
            location: StoreLocation::File { path: PathBuf::from(path), is_pem },
            passwords,
        }
    }

    pub(super) fn text(property: String, text: String, passwords: StorePasswords) -> Self {
        Self { property, location: StoreLocation::Text(text), passwords }
    }

    pub(super) fn identities(&self) -> Result<Vec<KeyAndChain>, InvalidConfig> {
        let parse_pem =
            |text: &str| keystores::identity_of_pem(text, &self.passwords).map(|one| vec![one]);
        self.read(parse_pem, |file| keystores::identities(file, &self.passwords))
    }

    pub(super) fn trusted(&self) -> Result<Vec<CertificateDer<'static>>, InvalidConfig> {
        self.read(keystores::trusted_of_pem, |file| keystores::trusted(file, &self.passwords))
    }

    fn read<T>(
        &self,
        parse_pem: impl Fn(&str) -> Result<T, KeyStoreError>,
        parse_store: impl Fn(&[u8]) -> Result<T, KeyStoreError>,
    ) -> Result<T, InvalidConfig> {
        match &self.location {
            StoreLocation::Text(text) => parse_pem(text).map_err(|error| self.invalid(error)),
            StoreLocation::File { path, is_pem } => {
                let file = std::fs::read(path).map_err(KeyStoreError::Io);
                let read = file.and_then(|file| {
                    if *is_pem {
                        parse_pem(&String::from_utf8_lossy(&file))
                    } else {
                        parse_store(&file)
                    }
                });
                read.map_err(|error| self.invalid(error))
            }
        }
    }

    /// Creates an error that names the property and the file of this store.
    pub(super) fn invalid(&self, reason: impl fmt::Display) -> InvalidConfig {
        let reason = match &self.location {
            StoreLocation::File { path, .. } => format!("{}: {reason}", path.display()),
            StoreLocation::Text(_) => reason.to_string(),
        };
        InvalidConfig::new(&self.property, reason)
    }

    /// Returns a value that changes when the file is modified or replaced.
    pub(super) fn stamp(&self) -> FileStamp {
        let StoreLocation::File { path, .. } = &self.location else { return None };
        let file = std::fs::metadata(path).ok()?;
        Some((file.ino(), file.len(), file.mtime(), file.mtime_nsec()))
    }
}
