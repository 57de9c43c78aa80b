//! The source of a key store or trust store: a file, or PEM text in a property.

use std::fmt;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use rustls::pki_types::CertificateDer;

use super::keystores;
use super::keystores::{Identity, Passwords};
use crate::config_error::Refusal;

/// The source of one store.
pub(super) struct Source {
    /// The property that configures the store.
    property: String,
    place: Place,
    passwords: Passwords,
}

enum Place {
    File { path: PathBuf, is_pem: bool },
    Text(String),
}

/// The inode, length and modification time of a file, used to detect changes.
pub(super) type Stamp = Option<(u64, u64, i64, i64)>;

/// Shows only the property name, because the contents are secret.
impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.property)
    }
}

impl Source {
    pub(super) fn file(property: String, path: &str, is_pem: bool, passwords: Passwords) -> Self {
        Self { property, place: Place::File { path: PathBuf::from(path), is_pem }, passwords }
    }

    pub(super) fn text(property: String, text: String, passwords: Passwords) -> Self {
        Self { property, place: Place::Text(text), passwords }
    }

    pub(super) fn identities(&self) -> Result<Vec<Identity>, Refusal> {
        let of_pem =
            |text: &str| keystores::identity_of_pem(text, &self.passwords).map(|one| vec![one]);
        self.read(of_pem, |file| keystores::identities(file, &self.passwords))
    }

    pub(super) fn trusted(&self) -> Result<Vec<CertificateDer<'static>>, Refusal> {
        self.read(keystores::trusted_of_pem, |file| keystores::trusted(file, &self.passwords))
    }

    fn read<T>(
        &self,
        of_pem: impl Fn(&str) -> Result<T, String>,
        of_store: impl Fn(&[u8]) -> Result<T, String>,
    ) -> Result<T, Refusal> {
        let read = match &self.place {
            Place::Text(text) => of_pem(text),
            Place::File { path, is_pem } => {
                let file = std::fs::read(path).map_err(|error| error.to_string());
                let read = file.and_then(|file| {
                    if *is_pem { of_pem(&String::from_utf8_lossy(&file)) } else { of_store(&file) }
                });
                read.map_err(|reason| format!("{}: {reason}", path.display()))
            }
        };
        read.map_err(|reason| self.refuse(reason))
    }

    /// Creates an error for the property that configures this store.
    pub(super) fn refuse(&self, reason: impl Into<String>) -> Refusal {
        Refusal::new(&self.property, reason)
    }

    /// Returns a value that changes when the file is modified or replaced.
    pub(super) fn stamp(&self) -> Stamp {
        let Place::File { path, .. } = &self.place else { return None };
        let file = std::fs::metadata(path).ok()?;
        Some((file.ino(), file.len(), file.mtime(), file.mtime_nsec()))
    }
}
