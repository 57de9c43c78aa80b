//! Base64 engines that, like Java's decoder, ignore non-zero trailing bits.

use base64::alphabet::{STANDARD, URL_SAFE};
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};

const LENIENT_CONFIG: GeneralPurposeConfig =
    GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true);

/// The standard alphabet, with padding.
pub const LENIENT: GeneralPurpose = GeneralPurpose::new(&STANDARD, LENIENT_CONFIG);

/// The URL-safe alphabet that JWTs use, with optional padding.
pub(crate) const LENIENT_URL_SAFE: GeneralPurpose = GeneralPurpose::new(
    &URL_SAFE,
    LENIENT_CONFIG.with_decode_padding_mode(DecodePaddingMode::Indifferent),
);
