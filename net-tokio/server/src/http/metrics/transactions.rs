//! Transactions that are open.

use verdict_core::node::Figures;

use super::seconds;
use crate::http::exposition::Exposition;

pub(super) fn write(out: &mut Exposition, figures: &Figures, wall_ms: i64) {
    let open = figures.open_since_ms.len();
    out.single("verdict_open_transactions", "gauge", "Transactions that are open.", open);
    let oldest =
        figures.open_since_ms.first().map_or(0.0, |since| seconds(wall_ms.saturating_sub(*since)));
    let name = "verdict_oldest_open_transaction_seconds";
    out.single(name, "gauge", "How long the oldest of them has been.", oldest);
    let held = figures.held.len();
    let name = "verdict_held_partitions";
    out.single(name, "gauge", "Partitions where they hide records from read_committed.", held);
}
