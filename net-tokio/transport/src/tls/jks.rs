//! Reads Java's JKS key store format, which was keytool's default up to Java 8.
//!
//! A private key is encrypted with a stream of SHA-1 digests that is seeded with a salt and the
//! password. The file ends with a digest of the password and all preceding bytes.

use aws_lc_rs::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY};

use super::error::KeyStoreError;

/// The first bytes of a JKS file.
pub(super) const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
/// The constant between the password and the file contents in the integrity digest.
const WHITENER: &[u8] = b"Mighty Aphrodite";
const DIGEST_BYTES: usize = 20;
/// The OID of the key protection algorithm (1.3.6.1.4.1.42.2.17.1.1), in DER.
const KEY_ALGORITHM: &[u8] = &[6, 10, 43, 6, 1, 4, 1, 42, 2, 17, 1, 1];
const OCTET_STRING: u8 = 4;

/// An entry of a JKS file.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum JksEntry {
    /// An encrypted private key and its certificate chain.
    Key { encrypted: Vec<u8>, chain: Vec<Vec<u8>> },
    /// A trusted certificate.
    Trusted(Vec<u8>),
}

/// Parses all entries. As in Java, the integrity check is skipped if there is no password.
pub(super) fn entries(file: &[u8], password: Option<&str>) -> Result<Vec<JksEntry>, KeyStoreError> {
    let (content, digest) =
        file.split_last_chunk::<DIGEST_BYTES>().ok_or(KeyStoreError::TruncatedJks)?;
    if let Some(password) = password
        && digest_of(&[&to_utf16_be(password), WHITENER, content]) != *digest
    {
        return Err(KeyStoreError::JksDigestMismatch);
    }
    let mut reader = JksReader(content);

    if reader.take(MAGIC.len())? != MAGIC {
        return Err(KeyStoreError::NotJks);
    }
    let version = reader.number()?;
    let count = reader.number()?;
    let mut entries = Vec::new();
    for _ in 0..count {
        let kind = reader.number()?;
        reader.short()?; // the alias
        reader.take(size_of::<u64>())?; // the creation time
        entries.push(match kind {
            1 => {
                let encrypted = reader.long()?.to_vec();
                let certificates = reader.number()?;
                let mut chain = Vec::new();
                for _ in 0..certificates {
                    chain.push(reader.certificate(version)?);
                }
                JksEntry::Key { encrypted, chain }
            }
            2 => JksEntry::Trusted(reader.certificate(version)?),
            _ => return Err(KeyStoreError::UnsupportedJksEntry(kind)),
        });
    }
    Ok(entries)
}

/// Decrypts a private key and returns it in PKCS#8 format.
pub(super) fn decrypt_key(encrypted: &[u8], password: &str) -> Result<Vec<u8>, KeyStoreError> {
    let begin = encrypted.windows(KEY_ALGORITHM.len()).position(|window| window == KEY_ALGORITHM);
    let after = begin.map_or(&[][..], |begin| &encrypted[begin + KEY_ALGORITHM.len()..]);
    // An optional NULL may separate the algorithm from the octet string.
    let after = after.strip_prefix(&[5, 0]).unwrap_or(after);
    let octets = octets(after).ok_or(KeyStoreError::UnsupportedKeyEncryption)?;
    let parts = octets.split_first_chunk::<DIGEST_BYTES>().and_then(|(salt, rest)| {
        rest.split_last_chunk::<DIGEST_BYTES>().map(|(body, check)| (salt, body, check))
    });
    let (salt, body, check) = parts.ok_or(KeyStoreError::TruncatedKey)?;
    let password = to_utf16_be(password);
    let mut last = *salt;
    let mut key = Vec::with_capacity(body.len());
    for chunk in body.chunks(DIGEST_BYTES) {
        last = digest_of(&[&password, &last]);
        key.extend(chunk.iter().zip(last).map(|(byte, mask)| byte ^ mask));
    }
    if digest_of(&[&password, &key]) == *check {
        Ok(key)
    } else {
        Err(KeyStoreError::WrongKeyPassword)
    }
}

/// Returns the content of a DER octet string.
fn octets(der: &[u8]) -> Option<&[u8]> {
    let (&[OCTET_STRING, first], rest) = der.split_first_chunk::<2>()? else { return None };
    if first < 0x80 {
        return rest.get(..usize::from(first));
    }
    let (length, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
    let length = length.iter().try_fold(0_usize, |length, byte| {
        length.checked_mul(256).map(|length| length | usize::from(*byte))
    });
    rest.get(..length?)
}

fn digest_of(parts: &[&[u8]]) -> [u8; DIGEST_BYTES] {
    let mut context = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    parts.iter().for_each(|part| context.update(part));
    context.finish().as_ref().try_into().expect("SHA-1 has 20 bytes")
}

/// Encodes a password as UTF-16BE, as Java does.
fn to_utf16_be(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

struct JksReader<'a>(&'a [u8]);

impl<'a> JksReader<'a> {
    fn take(&mut self, count: usize) -> Result<&'a [u8], KeyStoreError> {
        let (taken, rest) = self.0.split_at_checked(count).ok_or(KeyStoreError::TruncatedJks)?;
        self.0 = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], KeyStoreError> {
        let (taken, rest) = self.0.split_first_chunk().ok_or(KeyStoreError::TruncatedJks)?;
        self.0 = rest;
        Ok(*taken)
    }

    fn number(&mut self) -> Result<u32, KeyStoreError> {
        self.array().map(u32::from_be_bytes)
    }

    /// Reads bytes with a two-byte length prefix.
    fn short(&mut self) -> Result<&'a [u8], KeyStoreError> {
        let length = u16::from_be_bytes(self.array()?);
        self.take(usize::from(length))
    }

    /// Reads bytes with a four-byte length prefix.
    fn long(&mut self) -> Result<&'a [u8], KeyStoreError> {
        let length = usize::try_from(self.number()?).map_err(|_| KeyStoreError::TruncatedJks)?;
        self.take(length)
    }

    fn certificate(&mut self, version: u32) -> Result<Vec<u8>, KeyStoreError> {
        if version == 2 {
            self.short()?; // the certificate type, which version 1 omits
        }
        Ok(self.long()?.to_vec())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic(mut file: Vec<u8>, begins in any::<bool>()) {
            if begins {
                file.splice(0..0, [0xfe, 0xed, 0xfe, 0xed, 0, 0, 0, 2, 0, 0, 0, 1, 0, 0, 0, 1]);
            }
            drop(entries(&file, None));
            decrypt_key(&[KEY_ALGORITHM, &file].concat(), "x").expect_err("random bytes are not a key");
        }
    }
}
