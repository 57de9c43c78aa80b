//! Worlds whose broker runs with `durability=os`, where an acknowledged write may only be in the
//! page cache.
//!
//! This applies to standalone brokers only. [`crate::env::disk`] models what a crash loses, and
//! `docs/fault-model.md` states the guarantees.

use crate::faults::choices::{ChoiceSource, Choices, Label};
use crate::faults::{Fault, FaultProfile};

/// Chooses `durability=os` for one world in five, unless `given` decides it. Bit rot is disabled,
/// because in batches that the journal only references this mode cannot distinguish it from a power
/// loss.
///
/// Returns whether power loss is injected. Otherwise only the process crashes, and no data is lost.
pub(super) fn draw_durability(
    choices: &mut ChoiceSource,
    given: Option<bool>,
    standalone: bool,
    profile: &mut FaultProfile,
    set: &mut impl FnMut(&str, String),
) -> bool {
    let os = match given {
        None => choices.below(Label::Durability, 5) == 4,
        Some(os) => choices.force(Label::Durability, 5, if os { 4 } else { 0 }) == 4,
    };
    if !(os && standalone) {
        return false;
    }
    set("verdict.durability", "os".to_owned());
    // Half of these worlds use direct segment writes as often as other worlds do. The rest always
    // enable them, since the mode is designed for that. This uses a different choice stream than
    // the mode, so the world is the same whether or not the mode was given.
    if let Some(size) = (choices.below(Label::Placing, 6) as usize).checked_sub(3) {
        set("verdict.direct.write.bytes", [0, 200, 1_000][size].to_string());
    }
    profile.set_rate(Fault::Corrupt, 0);
    let loses_power = choices.below(Label::Death, 2) == 1;
    if loses_power {
        // Without a checkpoint, turns that a power loss removed from the middle of the journal
        // cannot be distinguished from turns that the checkpoint covered.
        profile.set_rate(Fault::LoseCheckpoints, 0);
        // A record that is not durable also cannot permanently supersede an earlier one.
        profile.set_rate(Fault::NewerRecord, 0);
    } else {
        // Data from a failed sync is effectively lost, but only a power loss reveals that.
        profile.set_rate(Fault::SyncFails, 0);
    }
    loses_power
}
