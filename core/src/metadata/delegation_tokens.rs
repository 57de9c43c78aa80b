//! Tracks the delegation tokens in metadata imported from Apache Kafka. This release does not
//! support them, and counts them so that it can warn the operator.

use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use core::fmt;

use crate::codec::{RecordDecodeError, RecordReader};

const DELEGATION_TOKEN: u32 = 10;
const REMOVE_DELEGATION_TOKEN: u32 = 26;

/// Delegation tokens that are preserved in the metadata but not supported.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct UnsupportedDelegationTokens {
    tokens: BTreeSet<String>,
}

impl UnsupportedDelegationTokens {
    pub(super) const fn new() -> Self {
        Self { tokens: BTreeSet::new() }
    }

    /// Applies a record. Records of other types are ignored.
    ///
    /// # Errors
    /// Fails if a delegation token record cannot be decoded.
    pub fn replay(&mut self, record: &[u8]) -> Result<(), RecordDecodeError> {
        let mut reader = RecordReader::new(record);
        reader.uvarint()?;
        let kind = reader.uvarint()?;
        reader.uvarint()?;
        match kind {
            DELEGATION_TOKEN => {
                reader.compact_string()?;
                reader.compact_string()?;
                reader.compact_array(|reader| reader.compact_string().map(drop))?;
                for _time in 0..3 {
                    reader.i64()?;
                }
                self.tokens.insert(reader.compact_string()?.to_string());
            }
            REMOVE_DELEGATION_TOKEN => drop(self.tokens.remove(reader.compact_string()?)),
            _ => {}
        }
        Ok(())
    }

    /// Returns whether there are no delegation tokens.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl fmt::Display for UnsupportedDelegationTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.tokens.is_empty() {
            return Ok(());
        }
        write!(f, "{} delegation tokens", self.tokens.len())
    }
}

#[cfg(test)]
mod tests {
    use alloc::format;
    use alloc::vec::Vec;

    use super::*;

    fn bytes(hex: &str) -> Vec<u8> {
        let digits: Vec<u8> =
            hex.bytes().filter_map(|digit| (digit as char).to_digit(16)).map(|d| d as u8).collect();
        digits.chunks(2).map(|pair| pair[0] << 4 | pair[1]).collect()
    }

    #[test]
    fn removed_token_is_not_counted() {
        let time = "0000000000000001";
        let token = format!("010a00 02 61 02 62 01 {time} {time} {time} 03 6964 00");
        let mut tokens = UnsupportedDelegationTokens::default();
        tokens.replay(&bytes(&token)).expect("valid token record");
        assert_eq!(tokens.to_string(), "1 delegation tokens");
        tokens.replay(&bytes("011a00 03 6964 00")).expect("valid removal record");
        assert!(tokens.is_empty());
    }

    #[test]
    fn truncated_records_are_errors() {
        for kind in ["0a", "1a"] {
            let truncated = bytes(&format!("01{kind}00 05"));
            assert!(UnsupportedDelegationTokens::default().replay(&truncated).is_err(), "{kind}");
        }
    }
}
