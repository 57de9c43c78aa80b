//! Properties that lead a small world into the code that a server runs with its defaults and its load.
//!
//! `docs/worlds.md` lists what still differs from the server.

use crate::faults::choices::{ChoiceSource, Choices, Label, owners};

/// Chooses the properties. They override earlier ones, and the choice 0 leaves each unchanged.
pub(super) fn draw(
    choices: &mut ChoiceSource,
    has_bucket: bool,
    properties: &mut Vec<(String, String)>,
) {
    let has_share_group = properties.iter().any(|(key, _)| key == SHARE_INTERVAL);
    let choices = &mut choices.of(owners::SERVER_PATHS);
    // Sets a property to each value in one of `worlds` worlds.
    let mut draw = |key: &str, worlds: u32, values: &[&str]| {
        let from_last = worlds - 1 - choices.below(Label::RestartConfig, worlds);
        if let Some(value) = values.get(from_last as usize) {
            properties.push((key.to_owned(), (*value).to_owned()));
        }
    };
    // The server copies a small response instead of sending it from the file.
    // With its default, a world sends nothing from a file, so that value must be rare.
    draw("verdict.sendfile.min.bytes", 32, &["65536", "300", "300", "300", "300", "300", "300"]);
    // With a journal of this size, a checkpoint captures its logs concurrently and syncs once.
    draw("sim.journal.bytes", 16, &["1048576"]);
    draw("verdict.recovery.logs.per.turn", 8, &["1"]);
    draw("verdict.inflight.bytes", 8, &["4000"]);
    // A coordinator then needs several reads for its log, as for one of the server's size.
    draw("offsets.load.buffer.size", 4, &["300"]);
    draw("transaction.state.log.load.buffer.size", 4, &["300"]);
    if has_share_group {
        draw(SHARE_INTERVAL, 3, &["1000", "200"]);
    }
    if has_bucket {
        // The server never syncs its cache. The library lets a driver do so.
        draw("verdict.durability", 4, &["os"; 3]);
        draw("verdict.scrub.interval.ms", 4, &["500"]);
    }
    draw("sim.memory.bytes", 8, &["67108864"]);
}

const SHARE_INTERVAL: &str = "group.share.assignment.interval.ms";
