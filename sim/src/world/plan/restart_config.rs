//! Configuration changes across restarts. Every second incarnation of a broker uses these
//! overrides. They are stored among the world's properties, with a prefix.

use crate::choices::{ChoiceSource, Choices, Label};

/// The prefix of properties that apply only to every second incarnation.
const OVERRIDE_PREFIX: &str = "later.";

/// In one in four worlds with a standalone broker, chooses overrides for properties that can change
/// at any restart without affecting clients.
pub(super) fn draw_restart_overrides(
    choices: &mut ChoiceSource,
    standalone: bool,
    properties: &mut Vec<(String, String)>,
) {
    if !standalone || choices.below(Label::Later, 4) < 3 {
        return;
    }
    let syncs = !properties.iter().any(|(key, value)| key == "verdict.durability" && value == "os");
    let mut later = |key: &str, values: &[&str]| {
        // Each property is left unchanged half of the time.
        let drawn = choices.below(Label::Later, 2 * values.len() as u32) as usize;
        if let Some(value) = values.get(drawn) {
            properties.push((format!("{OVERRIDE_PREFIX}{key}"), (*value).to_owned()));
        }
    };
    if !syncs {
        later("verdict.durability", &["fsync"]);
    }
    later("sim.journal.bytes", &["16384", "32768", "65536"]);
    later("sim.segment.bytes", &["2000", "10000", "1048576"]);
    later("verdict.place.bytes", &["0", "200", "1000", "9223372036854775807"]);
    later("verdict.cache.bytes", &["0", "4000", "1048576"]);
    later("offsets.topic.num.partitions", &["1", "3"]);
    later("transaction.state.log.num.partitions", &["1", "3"]);
}

/// Returns whether a property is a restart override.
pub(super) fn is_restart_override(key: &str) -> bool {
    key.starts_with(OVERRIDE_PREFIX)
}

/// Returns the restart overrides with their prefix removed.
pub(crate) fn restart_overrides(properties: &[(String, String)]) -> Vec<(String, String)> {
    let later = |(key, value): &(String, String)| {
        Some((key.strip_prefix(OVERRIDE_PREFIX)?.to_owned(), value.clone()))
    };
    properties.iter().filter_map(later).collect()
}
