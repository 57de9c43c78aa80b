//! Worlds that concentrate on one mechanism.
//!
//! A general world draws its features and faults independently, so those that one bug needs rarely
//! coincide. A theme raises the faults that threaten its mechanism, and leaves out the other faults and
//! the clients that do not depend on it.

use super::{DELAYS, WorldPlan};
use crate::faults::Fault::{
    self, BucketFails, BucketResponseCorrupt, CrashBroker, CrashClient, CrashInRecovery,
    DerivedFileDamaged, DiskFull, DuplicateRequest, HoldBucketRequest, HoldFileOperation,
    HoldRequest, HoldResponse, LeakCheck, LoseCheckpoints, LoseResponse, MoveLeader, PauseBroker,
    ReadFails, ShadowRecovery, Shutdown, SyncFails, WriteFails,
};
use crate::faults::choices::{ChoiceSource, Choices, Label, owners};
use crate::workloads::{
    AdminClient, Client, FetchSessionConsumer, Member, OffsetClient, Producer, SimpleConsumer,
};

struct Theme {
    /// Whether a general world has the mechanism, and allows the faults.
    applies: fn(&WorldPlan) -> bool,
    /// The share of those worlds that get the theme, in percent.
    percent: u32,
    properties: &'static [(&'static str, &'static str)],
    /// The highest rates, per 10,000.
    faults: &'static [(Fault, u32)],
}

const THEMES: [Theme; 8] = [
    // Expiry: a producer's state must outlast every retry, also when recovery rebuilds it.
    Theme {
        applies: |plan| plan.forgets_producers && plan.syncs_its_own_disk(),
        percent: 25,
        properties: &[],
        faults: &[
            (LoseResponse, 2_000),
            (CrashBroker, 120),
            (Shutdown, 30),
            (LoseCheckpoints, 6_000),
            (ShadowRecovery, 60),
        ],
    },
    // Handovers: a log, its producers and its transactions must survive every move.
    Theme {
        applies: |plan| plan.brokers.bucket && plan.brokers.count > 1 && !plan.forgets_producers,
        percent: 15,
        properties: &[],
        faults: &[
            (MoveLeader, 200),
            (Shutdown, 30),
            (PauseBroker, 20),
            (ShadowRecovery, 10),
            (HoldRequest, 1_500),
            (HoldBucketRequest, 300),
            (LoseResponse, 1_000),
        ],
    },
    // Layers and garbage collection: no object may be deleted while a next leader needs it.
    Theme {
        applies: |plan| plan.brokers.bucket,
        percent: 10,
        properties: &[("sim.journal.bytes", "16384"), ("verdict.checkpoint.interval.ms", "200")],
        faults: &[
            (ShadowRecovery, 60),
            (CrashBroker, 30),
            (Shutdown, 15),
            (BucketFails, 300),
            (BucketResponseCorrupt, 3_000),
            (HoldBucketRequest, 600),
        ],
    },
    // Loading: a coordinator's log may be compacted or changed while the coordinator reads it.
    Theme {
        applies: |plan| plan.compacts.is_some() && !plan.loses_power && !plan.forgets_producers,
        percent: 20,
        properties: &[
            ("offsets.load.buffer.size", "300"),
            ("transaction.state.log.load.buffer.size", "300"),
            ("sim.segment.bytes.max", "300"),
            ("verdict.cache.bytes", "0"),
            ("verdict.checkpoint.interval.ms", "200"),
        ],
        faults: &[
            (CrashBroker, 30),
            (CrashClient, 300),
            (ReadFails, 1_000),
            (HoldFileOperation, 100),
            (MoveLeader, 30),
        ],
    },
    // Lost checkpoints: recovery must rebuild every log from its files, or take it offline.
    Theme {
        applies: |plan| {
            !plan.brokers.bucket && plan.brokers.count == 1 && !plan.loses_power && plan.has_admin()
        },
        percent: 12,
        properties: &[("verdict.checkpoint.interval.ms", "200"), ("sim.segment.bytes.max", "600")],
        faults: &[
            (LoseCheckpoints, 9_000),
            (CrashBroker, 100),
            (CrashInRecovery, 5_000),
            (LoseResponse, 1_500),
            (HoldResponse, 300),
        ],
    },
    // Damage: a repair must cope with a journal in which topics are created and deleted.
    Theme {
        applies: |plan| plan.syncs_its_own_disk() && plan.has_admin(),
        percent: 10,
        properties: &[("verdict.checkpoint.interval.ms", "60000")],
        faults: &[
            (ShadowRecovery, 20),
            (HoldFileOperation, 200),
            (WriteFails, 200),
            (Shutdown, 10),
        ],
    },
    // Late requests: one that has been overtaken must have no effect.
    Theme {
        applies: |plan| plan.has_protections() && !plan.forgets_producers,
        percent: 10,
        properties: &[],
        faults: &[
            (HoldRequest, 2_500),
            (HoldResponse, 300),
            (DuplicateRequest, 500),
            (CrashClient, 100),
        ],
    },
    // Recovery: every acknowledged write must survive failed writes and repeated crashes.
    Theme {
        applies: WorldPlan::syncs_its_own_disk,
        percent: 5,
        properties: &[("sim.journal.bytes", "16384")],
        faults: &[
            (CrashBroker, 200),
            (CrashInRecovery, 5_000),
            (Shutdown, 60),
            (WriteFails, 300),
            (SyncFails, 60),
            (DiskFull, 100),
            (HoldFileOperation, 300),
            (DerivedFileDamaged, 5_000),
            (ShadowRecovery, 150),
            (LoseResponse, 1_000),
        ],
    },
];

/// Returns whether a client writes or reads the records and offsets that a theme puts at stake.
fn is_basic(client: &Client) -> bool {
    client.is::<Producer>()
        || client.is::<Member>()
        || client.is::<SimpleConsumer>()
        || client.is::<FetchSessionConsumer>()
        || client.is::<OffsetClient>()
        || client.is::<AdminClient>()
}

impl WorldPlan {
    fn has_admin(&self) -> bool {
        self.clients.iter().any(Client::is::<AdminClient>)
    }

    fn syncs_its_own_disk(&self) -> bool {
        !self.brokers.bucket
            && self.brokers.count == 1
            && !self.properties.iter().any(|it| it.0 == "verdict.durability" && it.1 == "os")
    }

    /// Turns some paced worlds into a theme. The choice 0 leaves a plan unchanged.
    pub(super) fn with_theme(mut self, source: &mut ChoiceSource) -> Self {
        if !self.profile.pacing.is_enabled() || !self.has_faults() {
            return self;
        }
        let choices = &mut source.of(owners::THEME);
        let mut candidates = THEMES.iter().filter(|theme| (theme.applies)(&self));
        let Some(theme) =
            candidates.find(|it| choices.below(Label::RestartConfig, 100) >= 100 - it.percent)
        else {
            return self;
        };
        for &fault in Fault::ALL.iter().filter(|fault| **fault != LeakCheck) {
            self.profile.set_rate(fault, 0);
        }
        // Any rate makes a theme end with the recovery of a copy, which uses what was at stake.
        self.profile.set_rate(ShadowRecovery, u32::from(!self.loses_power));
        let is_cluster = self.brokers.bucket || self.brokers.count > 1;
        for &(fault, most) in theme.faults {
            if (fault.row().rate.is_clustered && !is_cluster)
                || (self.forgets_producers && DELAYS.contains(&fault))
            {
                continue;
            }
            let rate = most - choices.below(Label::RestartConfig, most * 3 / 4);
            self.profile.set_rate(fault, rate);
        }
        self.intensity = 1;
        self.set(theme.properties);
        // The number of a client is its position, so only those at the end can go.
        let basic = self.clients.iter().take_while(|client| is_basic(client)).count();
        self.clients.truncate(basic);
        self
    }
}
