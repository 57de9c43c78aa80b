//! Base64 as Java reads it: what is left over in the last digit counts for nothing.

use base64::alphabet::{STANDARD, URL_SAFE};
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};

const LENIENTLY: GeneralPurposeConfig =
    GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true);

/// With `+`, `/` and padding.
pub const LENIENT: GeneralPurpose = GeneralPurpose::new(&STANDARD, LENIENTLY);

/// With `-` and `_`, as in tokens, padded or not.
pub(crate) const OF_TOKENS: GeneralPurpose = GeneralPurpose::new(
    &URL_SAFE,
    LENIENTLY.with_decode_padding_mode(DecodePaddingMode::Indifferent),
);
