//! PEM text as people put it into files, and into properties, where it has lost its line ends.

use base64::Engine;

use crate::base64_engines::LENIENT;

/// What one BEGIN and its END enclose.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Block<'a> {
    pub(super) label: &'a str,
    pub(super) der: Vec<u8>,
}

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";

/// All blocks of a text; what is between them counts for nothing.
pub(super) fn blocks(text: &str) -> Result<Vec<Block<'_>>, String> {
    let (mut blocks, mut rest) = (Vec::new(), text);
    while let Some((_, after)) = rest.split_once(BEGIN) {
        let (label, after) = after.split_once(DASHES).ok_or("a BEGIN line is cut short")?;
        let (body, after) =
            after.split_once(END).ok_or_else(|| format!("{label} has no END line"))?;
        if body.contains("DEK-Info") {
            return Err(format!(
                "{label} is encrypted in OpenSSL's old way: `openssl pkcs8 -topk8` writes it anew"
            ));
        }
        let body: String = body.split_ascii_whitespace().collect();
        let der = LENIENT.decode(body).map_err(|error| format!("{label}: {error}"))?;
        blocks.push(Block { label, der });
        rest = after;
    }
    Ok(blocks)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_read_with_and_without_its_line_ends() {
        let lines = "Bag Attributes\n-----BEGIN CERTIFICATE-----\nAQID\nBAU=\n-----END CERTIFICATE-----\n\
            \n-----BEGIN PRIVATE KEY-----\r\nBg==\r\n-----END PRIVATE KEY-----";
        let expected = [
            Block { label: "CERTIFICATE", der: vec![1, 2, 3, 4, 5] },
            Block { label: "PRIVATE KEY", der: vec![6] },
        ];
        assert_eq!(blocks(lines).expect("readable"), expected);
        assert_eq!(blocks(&lines.replace(['\n', '\r'], " ")).expect("readable"), expected);
        assert_eq!(blocks("no PEM at all").expect("readable"), []);
    }

    #[test]
    fn what_is_cut_short_or_no_base64_is_refused() {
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
