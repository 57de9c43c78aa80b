//! Resource limits for decoding one frame.

use super::apis::{ApiRange, INIT_PRODUCER_ID, INIT_PRODUCER_ID_UNSTABLE_MAX};
use crate::batch::ValidationLimits;

/// The limits for decoding requests. Strings and byte arrays need no separate limit, because they
/// are slices of a frame that has already been received.
#[derive(Clone, Debug)]
pub struct DecodeLimits {
    /// The maximum frame size in bytes, excluding the size prefix (`socket.request.max.bytes`).
    pub max_request_bytes: u32,
    /// The maximum number of array elements and tagged fields in one message. An element of one
    /// byte on the wire can become a struct of a hundred bytes in memory.
    pub max_elements: usize,
    /// The limits for validating a record set.
    pub screen: ValidationLimits,
    /// Whether unstable API versions are enabled (`unstable.api.versions.enable`).
    pub unstable_versions: bool,
}

impl DecodeLimits {
    /// Kafka's default of `socket.request.max.bytes`.
    pub const MAX_REQUEST_BYTES: u32 = 104_857_600;
    /// The default of [`Self::max_elements`].
    pub(crate) const MAX_ELEMENTS: usize = 1 << 20;

    /// Returns the highest version of an API that is enabled under these limits.
    #[must_use]
    pub fn last_version(&self, api: &ApiRange) -> i16 {
        if self.unstable_versions && api.key == INIT_PRODUCER_ID {
            INIT_PRODUCER_ID_UNSTABLE_MAX
        } else {
            api.max
        }
    }
}

impl Default for DecodeLimits {
    fn default() -> Self {
        Self {
            max_request_bytes: Self::MAX_REQUEST_BYTES,
            max_elements: Self::MAX_ELEMENTS,
            screen: ValidationLimits::default(),
            unstable_versions: false,
        }
    }
}
