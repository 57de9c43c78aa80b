//! How many bytes may hold up a small request, by how long the journal's writes take on this disk.
//!
//! A write has a price of its own, which a small one shows, and one for its bytes. A portion's bytes
//! cost twice the first: a disk that is far away gets large portions and loses little by them. Both
//! figures move in small steps, so that one slow write changes little.

use verdict_core::time::Timestamp;

use super::size_class::LARGE_BYTES;

/// The bounds of a portion.
const BYTES_MIN: u64 = 256 << 10;
pub(super) const BYTES_MAX: u64 = 8 << 20;
/// What its bytes may take however fast a small write is.
const TIME_MIN_US: u64 = 300;

/// The size of a portion, and what it is learned from.
pub(super) struct Portion {
    bytes: u64,
    /// What a small write takes when nothing is in its way.
    small_us: Option<u64>,
    /// The write under way: when it began, and its bytes.
    write: Option<(Timestamp, u64)>,
}

impl Portion {
    pub(super) const fn new() -> Self {
        Self { bytes: BYTES_MIN, small_us: None, write: None }
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// A write begins, or gets one more part.
    pub(super) fn writes(&mut self, now: Timestamp, bytes: u64) {
        self.write.get_or_insert((now, 0)).1 += bytes;
    }

    /// It has ended; when it began.
    pub(super) fn written(&mut self, now: Timestamp) -> Option<Timestamp> {
        let (began, bytes) = self.write.take()?;
        let took_us = now.0.saturating_sub(began.0);
        if bytes < LARGE_BYTES {
            let known = self.small_us.unwrap_or(took_us);
            self.small_us = Some(took_us.clamp(known - known / 8, known + known / 64 + 1));
            return Some(began);
        }
        let small_us = self.small_us.unwrap_or(0);
        let allowed_us = TIME_MIN_US.max(2 * small_us);
        let fits = bytes.saturating_mul(allowed_us) / took_us.saturating_sub(small_us).max(1);
        let near = fits.clamp(self.bytes - self.bytes / 8, self.bytes + self.bytes / 16);
        self.bytes = near.clamp(BYTES_MIN, BYTES_MAX);
        Some(began)
    }
}
