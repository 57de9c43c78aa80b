//! Tests the text format of histories.

use verdict_sim::history::History;
use verdict_sim::world::run::history_of;
use verdict_sim::world::{Seed, WorldOverrides, WorldSize};

#[test]
fn history_round_trips_through_json_lines() {
    let seed = Seed {
        number: 3,
        given: WorldOverrides { size: Some(WorldSize::Large), ..WorldOverrides::default() },
    };
    let history = history_of(seed).expect("the seed produces a history");
    let mut text = Vec::new();
    history.write_json_lines(&mut text).expect("writing to a Vec succeeds");
    let text = String::from_utf8(text).expect("JSON is UTF-8");
    let read = History::from_json_lines(&text).expect("the serialized history parses");
    assert!(read.entries.len() > 100);
    assert_eq!(read.entries, history.entries);
}

#[test]
fn fault_model_lists_every_exemption() {
    let page = include_str!("../../../docs/manual/reference/fault-model.md");
    for exemption in verdict_sim::history::Exemption::ALL {
        let row =
            format!("| `{}` | {} | {} |", exemption.name(), exemption.scope(), exemption.reason());
        assert!(page.contains(&row), "docs/manual/reference/fault-model.md lacks this row:\n{row}");
    }
}
