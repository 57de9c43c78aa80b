//! Formats a certificate's subject like Java's `X500Principal.getName` (RFC 2253, most specific
//! part first). Apache Kafka's principal mapping rules and ACLs are written for this format.

use std::fmt::Write;

use x509_parser::prelude::{AttributeTypeAndValue, FromDer, X509Certificate};

/// The attribute types that have a keyword. Others are written as dotted OIDs.
const NAMES: [(&str, &str); 9] = [
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
];

const UTF8: u32 = 12;
/// The tags of the other string types: Printable, T61, IA5, General, Universal and BMP.
const STRING_TAGS: [u32; 6] = [19, 20, 22, 27, 28, 30];

/// Returns the subject of a certificate, or `None` if the certificate cannot be parsed.
pub(super) fn subject(certificate: &[u8]) -> Option<String> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    let mut name = String::new();
    let parts: Vec<_> = certificate.subject().iter().collect();
    for (index, part) in parts.into_iter().rev().enumerate() {
        for (position, attribute) in part.iter().enumerate() {
            match (index, position) {
                (0, 0) => {}
                (_, 0) => name.push(','),
                _ => name.push('+'),
            }
            append(&mut name, attribute);
        }
    }
    Some(name)
}

fn append(name: &mut String, attribute: &AttributeTypeAndValue<'_>) {
    let oid = attribute.attr_type().to_id_string();
    let known = NAMES.iter().find(|(known, _)| *known == oid).map(|(_, name)| *name);
    name.push_str(known.unwrap_or(&oid));
    name.push('=');
    let value = attribute.attr_value();
    let tag = value.header.tag().0;
    if known.is_some() && (tag == UTF8 || STRING_TAGS.contains(&tag)) {
        escape(name, &String::from_utf8_lossy(value.data));
        return;
    }
    name.push('#');
    for byte in encoded(tag, value.data) {
        write!(name, "{byte:02x}").expect("writing to a string cannot fail");
    }
}

/// Encodes a value in DER with its tag and length.
fn encoded(tag: u32, data: &[u8]) -> Vec<u8> {
    let length = data.len().to_be_bytes();
    let length: Vec<u8> = length.into_iter().skip_while(|byte| *byte == 0).collect();
    let mut der = vec![u8::try_from(tag).unwrap_or(0)];
    match length[..] {
        [] => der.push(0),
        [short] if short < 0x80 => der.push(short),
        _ => {
            der.push(0x80 | u8::try_from(length.len()).expect("a length has at most eight bytes"));
            der.extend(length);
        }
    }
    der.extend(data);
    der
}

fn escape(name: &mut String, value: &str) {
    let is_space = |c: char| matches!(c, ' ' | '\r');
    let begin = value.len() - value.trim_start_matches(is_space).len();
    let end = value.trim_end_matches(is_space).len();
    for (position, c) in value.char_indices() {
        let is_outer_space = is_space(c) && (position < begin || position >= end);
        match c {
            '\0' => name.push_str("\\00"),
            _ if is_outer_space || ",=+<>#;\"\\".contains(c) => name.extend(['\\', c]),
            _ => name.push(c),
        }
    }
}
