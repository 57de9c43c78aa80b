//! Parses PEM text from files, and from properties, where the line breaks have been removed.

use base64::Engine;

use super::error::KeyStoreError;
use crate::base64_engines::LENIENT;

/// The contents between a BEGIN line and its END line.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct PemBlock<'a> {
    pub(super) label: &'a str,
    pub(super) der: Vec<u8>,
}

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";

/// Parses all blocks. Text between the blocks is ignored.
pub(super) fn blocks(text: &str) -> Result<Vec<PemBlock<'_>>, KeyStoreError> {
    let mut blocks = Vec::new();
    let mut rest = text;
    while let Some((_, after)) = rest.split_once(BEGIN) {
        let (label, after) = after.split_once(DASHES).ok_or(KeyStoreError::IncompletePemHeader)?;
        let (body, after) = after
            .split_once(END)
            .ok_or_else(|| KeyStoreError::UnterminatedPemBlock { label: label.to_owned() })?;
        if body.contains("DEK-Info") {
            return Err(KeyStoreError::LegacyPemEncryption { label: label.to_owned() });
        }
        let body: String = body.split_ascii_whitespace().collect();
        let der = LENIENT
            .decode(body)
            .map_err(|error| KeyStoreError::InvalidPemBase64 { label: label.to_owned(), error })?;
        blocks.push(PemBlock { label, der });
        rest = after;
    }
    Ok(blocks)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pem_is_parsed_with_and_without_line_breaks() {
        let lines = "Bag Attributes\n-----BEGIN CERTIFICATE-----\nAQID\nBAU=\n-----END CERTIFICATE-----\n\
            \n-----BEGIN PRIVATE KEY-----\r\nBg==\r\n-----END PRIVATE KEY-----";
        let expected = [
            PemBlock { label: "CERTIFICATE", der: vec![1, 2, 3, 4, 5] },
            PemBlock { label: "PRIVATE KEY", der: vec![6] },
        ];
        assert_eq!(blocks(lines).expect("readable"), expected);
        assert_eq!(blocks(&lines.replace(['\n', '\r'], " ")).expect("readable"), expected);
        assert_eq!(blocks("no PEM at all").expect("readable"), []);
    }

    #[test]
    fn truncated_or_invalid_pem_is_rejected() {
        for text in [
            "-----BEGIN CERTIFICATE",
            "-----BEGIN CERTIFICATE-----\nAQID",
            "-----BEGIN CERTIFICATE-----\n?\n-----END CERTIFICATE-----",
            "-----BEGIN RSA PRIVATE KEY-----\nDEK-Info: AES\n\nAQID\n-----END RSA PRIVATE KEY-----",
        ] {
            assert!(blocks(text).is_err(), "{text}");
        }
    }
}
