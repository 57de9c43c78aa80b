//! The keys of the simulated records. Some records share a key, so that they supersede each other
//! on a compacted topic, and some are tombstones.
//!
//! Both properties are derived from the application id, so an oracle knows them even for a record
//! that was never fetched.

/// The number of shared keys.
const SHARED_KEYS: u64 = 7;
/// The bit that is set in every key that belongs to a single record.
const UNIQUE_KEY_BIT: u64 = 1 << 32;

/// Returns the key of a record.
#[must_use]
pub const fn key_of(app: u64) -> u64 {
    if app.is_multiple_of(3) { UNIQUE_KEY_BIT | app } else { app % SHARED_KEYS }
}

/// Returns whether a record is a tombstone.
#[must_use]
pub const fn is_tombstone(app: u64) -> bool {
    app % 8 == 5
}
