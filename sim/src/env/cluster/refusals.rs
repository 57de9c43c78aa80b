//! Decides when a broker's address refuses the connections of the other brokers.
//!
//! A refusal lets them seal it after its short lease. A firewall or a proxy also refuses for a live broker,
//! so the simulator gives that false evidence just when the broker cannot renew its lease.

use verdict_collections::ChunkMap;

use crate::env::Env;
use crate::faults::choices::{Choices, Label};

/// The times at which an address refuses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Refuses {
    WhileDown,
    /// Also while the process is paused, cannot reach the bucket or is unreachable.
    WhileImpaired,
    /// The host is lost together with the process.
    Never,
}

const KINDS: [(u32, Refuses); 3] =
    [(2, Refuses::WhileDown), (3, Refuses::WhileImpaired), (1, Refuses::Never)];

/// The behaviour of the brokers' addresses. It is empty until a broker has a short lease, because a refusal
/// is like any other failure without one.
#[derive(Clone, Debug, Default)]
pub(crate) struct Refusals {
    by_broker: ChunkMap<usize, Refuses>,
    paused_until_us: ChunkMap<usize, u64>,
}

impl Refusals {
    pub(super) fn refuses_while_down(&self, broker: usize) -> bool {
        self.by_broker.get(&broker).is_some_and(|kind| *kind != Refuses::Never)
    }

    pub(super) fn refuses_while_alive(&self, broker: usize, now_us: u64, is_cut_off: bool) -> bool {
        self.by_broker.get(&broker) == Some(&Refuses::WhileImpaired)
            && (is_cut_off || self.paused_until_us.get(&broker) > Some(&now_us))
    }

    pub(crate) fn note_paused(&mut self, broker: usize, until_us: u64) {
        self.paused_until_us.insert(broker, until_us);
    }
}

impl Env {
    /// Chooses the behaviour of the address of a starting broker.
    pub(crate) fn draw_refusals(&mut self, broker: usize, has_short_lease: bool) {
        self.with_cluster(|cluster, scheduler| {
            let by_broker = &mut cluster.peers.refusals.by_broker;
            if has_short_lease || !by_broker.is_empty() {
                by_broker.insert(broker, scheduler.choices.weighted(Label::Refusal, &KINDS));
            }
        });
    }
}
