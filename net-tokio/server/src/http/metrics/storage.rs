//! Metrics for damaged data, free space and the scrubber.

use crate::http::exposition::MetricsWriter;
use crate::metrics::storage::StorageHealth;

pub(super) fn write(out: &mut MetricsWriter, health: &StorageHealth) {
    let help = "Corrupt or missing data found since startup, including data that was recovered.";
    out.single("verdict_corruption_detected_total", "counter", help, health.detected);
    let help = "Corrupt or missing ranges that stay unavailable until they are repaired.";
    out.single("verdict_corruption_unresolved", "gauge", help, health.unresolved);
    let help = "Damaged objects in the bucket that the broker is replacing from memory.";
    out.single("verdict_corruption_healing", "gauge", help, health.healing);
    let help = "Damaged objects in the bucket that the broker has replaced from memory.";
    out.single("verdict_corruption_healed_total", "counter", help, health.healed);
    let help = "Bytes of segments that the scrubber has read.";
    out.single("verdict_scrub_bytes_total", "counter", help, health.scrubbed_bytes);
    let help = "1 while the broker rejects Produce requests because its disk is full.";
    out.single("verdict_disk_full", "gauge", help, u8::from(health.is_disk_full));
    if let Some(volume) = health.volume {
        let help = "Free space on the volume of the data directory, in bytes.";
        out.single("verdict_disk_free_bytes", "gauge", help, volume.usable_bytes);
        let help = "Size of the volume of the data directory, in bytes.";
        out.single("verdict_disk_total_bytes", "gauge", help, volume.total_bytes);
    }
}
