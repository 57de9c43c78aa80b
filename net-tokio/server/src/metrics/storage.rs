//! The health of the broker's storage: damage, free space and the scrubber's progress.

use verdict_core::damage::{Damage, Impact};
use verdict_core::node::NodeView;

use crate::storage::VolumeUsage;

/// The maximum number of damage reports that are kept for the console.
const REPORTS_MAX: usize = 20;

/// The health of the storage at one point in time.
#[derive(Clone, Debug, Default)]
pub(crate) struct StorageHealth {
    /// The number of damage reports since startup, including recovered damage.
    pub(crate) detected: u64,
    /// The number of reports that need the operator.
    pub(crate) unresolved: usize,
    /// The number of damaged objects that are being replaced from memory.
    pub(crate) healing: usize,
    /// The number of damaged objects that have been replaced from memory since startup.
    pub(crate) healed: u64,
    /// The first reports, those that need the operator first.
    pub(crate) reports: Vec<Damage>,
    pub(crate) is_disk_full: bool,
    pub(crate) volume: Option<VolumeUsage>,
    pub(crate) scrubbed_bytes: u64,
}

impl StorageHealth {
    pub(crate) fn read(view: &NodeView<'_>, volume: Option<VolumeUsage>) -> Self {
        let with = |needs_operator| {
            let all = view.damage().since(0);
            all.filter(move |damage| damage.impact.needs_operator() == needs_operator)
        };
        Self {
            detected: view.damage().count(),
            unresolved: with(true).count(),
            healing: view.unhealed_objects(),
            healed: view.healed_objects(),
            reports: with(true).chain(with(false)).take(REPORTS_MAX).cloned().collect(),
            is_disk_full: view.is_disk_full(),
            volume,
            scrubbed_bytes: view.scrubbed_bytes(),
        }
    }

    /// Returns a line for the health check, if the broker has replaced any objects.
    pub(crate) fn describe_healed(&self) -> Option<String> {
        let healed = self.healed;
        (healed > 0).then(|| format!("healed: damaged objects replaced from memory: {healed}\n"))
    }
}

/// Logs a damage report. `location` is the option that names the data directory or the bucket.
pub(crate) fn log_damage(damage: &Damage, location: &str) {
    match damage.impact {
        Impact::Recovered | Impact::Discarded => tracing::warn!("{damage}"),
        // A running broker locks its data directory.
        Impact::Unreadable | Impact::Offline if location.starts_with("--data") => {
            tracing::error!("{damage}; next, stop the broker and run `verdict check {location}`");
        }
        _ => tracing::error!("{damage}; next, run `verdict check {location}`"),
    }
}
