//! Fits the default sizes of a standalone broker's journal files to their volume.

use std::path::Path;

use verdict_core::config::BrokerConfig;
use verdict_core::store::JOURNAL_FILES;

use super::ServerConfig;

/// By default, a journal file takes at most the space of the volume divided by this number.
const VOLUME_PARTS: u64 = 16;
/// The size that the smallest memory limit gives a journal file.
const FILE_BYTES_MIN: u64 = 4 << 20;

impl ServerConfig {
    /// Lowers the default sizes of the journal if the volume of the data directory has little free space.
    #[doc(hidden)]
    pub fn fit_journal_to_volume(&mut self, dir: &Path) {
        // The directory may not exist yet. If it is unusable, opening it reports the cause.
        let mut existing = dir.ancestors().chain([Path::new(".")]);
        let Some(volume) = existing.find_map(|it| rustix::fs::statvfs(it).ok()) else { return };
        let length = |name| dir.join(name).metadata().map_or(0, |file| file.len());
        let allocated = JOURNAL_FILES.map(length).into_iter().min().unwrap_or(0);
        fit(&mut self.broker, volume.f_bavail.saturating_mul(volume.f_frsize), allocated);
    }
}

/// The files can always use the `allocated` bytes that each already has.
fn fit(broker: &mut BrokerConfig, free: u64, allocated: u64) {
    if broker.given.contains("verdict.journal.bytes") {
        return;
    }
    let share = free.saturating_add(2 * allocated) / VOLUME_PARTS;
    // A power of two rarely changes from one start to the next.
    let bytes = 1 << share.max(allocated).max(FILE_BYTES_MIN).ilog2();
    if bytes < broker.verdict_journal_bytes {
        tracing::info!(bytes, free, "sized the journal files for the free space of the volume");
        broker.verdict_journal_bytes = bytes;
    }
    if !broker.given.contains("verdict.journal.max.bytes") {
        broker.verdict_journal_max_bytes = broker.verdict_journal_max_bytes.min(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the initial and the largest size. All sizes are in MiB.
    fn sizes(properties: &str, free: u64, allocated: u64) -> (u64, u64) {
        let mut broker = BrokerConfig::default();
        broker.apply_properties(properties).unwrap();
        fit(&mut broker, free << 20, allocated << 20);
        (broker.verdict_journal_bytes >> 20, broker.verdict_journal_max_bytes >> 20)
    }

    #[test]
    fn both_files_take_at_most_an_eighth_of_the_free_space() {
        let found = [64, 640, 2_048, 100_000].map(|free| sizes("", free, 0));
        assert_eq!(found, [(4, 4), (32, 32), (64, 128), (64, 256)]);
    }

    #[test]
    fn full_volume_does_not_shrink_an_existing_journal() {
        assert_eq!(sizes("", 0, 64), (64, 64));
    }

    #[test]
    fn explicit_sizes_stay() {
        assert_eq!(sizes("verdict.journal.bytes=67108864", 64, 0), (64, 256));
        assert_eq!(sizes("verdict.journal.max.bytes=134217728", 64, 0), (4, 128));
    }
}
