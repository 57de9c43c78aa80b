//! Java's own keystore format: `JKS`, as keytool wrote it up to Java 8 and still does when asked.
//!
//! A key in it is hidden by a stream of SHA-1 digests that begins with a salt and the password; the
//! whole ends with a digest of all bytes and the password.

use aws_lc_rs::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY};

/// What a file begins with.
pub(super) const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
/// Put between the password and the bytes whose digest the file ends with.
const WHITENER: &[u8] = b"Mighty Aphrodite";
const DIGEST_BYTES: usize = 20;
/// The algorithm of keys (1.3.6.1.4.1.42.2.17.1.1), in DER.
const KEY_ALGORITHM: &[u8] = &[6, 10, 43, 6, 1, 4, 1, 42, 2, 17, 1, 1];
const OCTET_STRING: u8 = 4;

/// One entry of a store.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Entry {
    /// A private key, still hidden, and its certificates.
    Key { hidden: Vec<u8>, chain: Vec<Vec<u8>> },
    /// A certificate that is trusted.
    Trusted(Vec<u8>),
}

/// All entries. Without a password nothing is checked, as in Java.
pub(super) fn entries(file: &[u8], password: Option<&str>) -> Result<Vec<Entry>, String> {
    let cut = || "the file is cut short".to_owned();
    let (content, digest) = file.split_last_chunk::<DIGEST_BYTES>().ok_or_else(cut)?;
    if let Some(password) = password
        && digest_of(&[&in_java(password), WHITENER, content]) != *digest
    {
        return Err("the password is wrong, or the file is damaged".to_owned());
    }
    let mut reader = Reader(content);
    read(&mut reader).ok_or_else(cut)?
}

fn read(reader: &mut Reader<'_>) -> Option<Result<Vec<Entry>, String>> {
    if reader.take(MAGIC.len())? != MAGIC {
        return Some(Err("it is no JKS file".to_owned()));
    }
    let version = reader.number()?;
    let count = reader.number()?;
    let mut entries = Vec::new();
    for _ in 0..count {
        let kind = reader.number()?;
        reader.short()?; // the alias
        reader.take(size_of::<u64>())?; // when it was made
        entries.push(match kind {
            1 => {
                let hidden = reader.long()?.to_vec();
                let certificates = reader.number()?;
                let mut chain = Vec::new();
                for _ in 0..certificates {
                    chain.push(reader.certificate(version)?);
                }
                Entry::Key { hidden, chain }
            }
            2 => Entry::Trusted(reader.certificate(version)?),
            _ => return Some(Err(format!("an entry of the unknown kind {kind}"))),
        });
    }
    Some(Ok(entries))
}

/// A hidden key as PKCS#8.
pub(super) fn reveal(hidden: &[u8], password: &str) -> Result<Vec<u8>, String> {
    let begin = hidden.windows(KEY_ALGORITHM.len()).position(|window| window == KEY_ALGORITHM);
    let after = begin.map_or(&[][..], |begin| &hidden[begin + KEY_ALGORITHM.len()..]);
    // An optional NULL is between the algorithm and the octets.
    let after = after.strip_prefix(&[5, 0]).unwrap_or(after);
    let octets = octets(after).ok_or("the key is hidden in an unknown way")?;
    let parts = octets.split_first_chunk::<DIGEST_BYTES>().and_then(|(salt, rest)| {
        rest.split_last_chunk::<DIGEST_BYTES>().map(|(body, check)| (salt, body, check))
    });
    let (salt, body, check) = parts.ok_or("the key is cut short")?;
    let password = in_java(password);
    let mut last = *salt;
    let mut key = Vec::with_capacity(body.len());
    for chunk in body.chunks(DIGEST_BYTES) {
        last = digest_of(&[&password, &last]);
        key.extend(chunk.iter().zip(last).map(|(byte, mask)| byte ^ mask));
    }
    if digest_of(&[&password, &key]) == *check {
        Ok(key)
    } else {
        Err("the password of the key is wrong".to_owned())
    }
}

/// The content of a DER octet string.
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

/// A password as Java's characters.
fn in_java(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(count)?;
        self.0 = rest;
        Some(taken)
    }

    fn number(&mut self) -> Option<u32> {
        Some(u32::from_be_bytes(self.take(size_of::<u32>())?.try_into().ok()?))
    }

    /// Bytes behind a length of two bytes.
    fn short(&mut self) -> Option<&'a [u8]> {
        let length = u16::from_be_bytes(self.take(size_of::<u16>())?.try_into().ok()?);
        self.take(usize::from(length))
    }

    /// Bytes behind a length of four bytes.
    fn long(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.number()?).ok()?;
        self.take(length)
    }

    fn certificate(&mut self, version: u32) -> Option<Vec<u8>> {
        if version == 2 {
            self.short()?; // its type, which the first version leaves out
        }
        Some(self.long()?.to_vec())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn any_bytes_are_read_or_refused(mut file: Vec<u8>, begins in any::<bool>()) {
            if begins {
                file.splice(0..0, [0xfe, 0xed, 0xfe, 0xed, 0, 0, 0, 2, 0, 0, 0, 1, 0, 0, 0, 1]);
            }
            drop(entries(&file, None));
            reveal(&[KEY_ALGORITHM, &file].concat(), "x").expect_err("no key");
        }
    }
}
