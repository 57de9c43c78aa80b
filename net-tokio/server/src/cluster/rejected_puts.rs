//! Notices PUTs that a store keeps rejecting with status 409 or 412.
//!
//! That normally means that the key exists. Stores also use both for other reasons, such as a policy
//! of the bucket, and the core would then retry for ever without a message.

use verdict_collections::ChunkMap;

/// The number of rejections, of one key or in a row, after which the key is looked up.
const SUSPICIOUS: u32 = 4;
/// The number of rejections in a row that concurrent PUTs do not explain.
const PERMANENT: u32 = 32;
const KEYS_MAX: usize = 256;

/// What the rejections so far suggest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rejection {
    Ordinary,
    Suspicious,
    /// If the key is absent, the store accepts no PUT at all.
    Persistent,
}

#[derive(Debug, Default)]
pub(super) struct RejectedPuts {
    in_a_row: u32,
    by_key: ChunkMap<String, u32>,
}

impl RejectedPuts {
    /// Notes that a key was created, or was found to exist.
    pub(super) fn on_exists(&mut self, key: &str) {
        self.in_a_row = 0;
        self.by_key.remove(key);
    }

    pub(super) fn on_rejected(&mut self, key: &str) -> Rejection {
        if self.by_key.len() >= KEYS_MAX {
            self.by_key.clear();
        }
        let of_key = self.by_key.entry(key.to_owned()).or_default();
        *of_key = of_key.saturating_add(1);
        self.in_a_row = self.in_a_row.saturating_add(1);
        if self.in_a_row >= PERMANENT {
            Rejection::Persistent
        } else if self.in_a_row.max(*of_key) >= SUSPICIOUS {
            Rejection::Suspicious
        } else {
            Rejection::Ordinary
        }
    }
}
