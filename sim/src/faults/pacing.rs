//! The parameters of a world whose faults follow the progress of its clients.

use super::choices::{Choices, Label};

/// One world in this many is not paced. Its faults follow the clock, and often nothing succeeds.
const WORLDS_PER_UNPACED: u32 = 12;

/// How a world schedules its faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pacing {
    /// The number of acknowledged commits after which the faults may stop.
    pub(crate) commits: u32,
    /// The number of broker crashes without a commit after which the clients get time to recover.
    pub(crate) crashes_in_a_row: u32,
    /// Whether outages wait for the first commit.
    pub(crate) starts_calm: bool,
    /// The rate of crashes between the steps of a transaction, per 10,000.
    pub(crate) transaction_crashes: u32,
    /// The rate of crashes after a coverage mark is hit for the first time, per 10,000.
    pub(crate) new_path_crashes: u32,
    /// The rate at which a member outlasts its session before it commits offsets, per 10,000.
    pub(crate) member_stalls: u32,
    /// The number of events after which the faults stop without the planned commits; 0 for no limit.
    pub(crate) events: u32,
}

impl Pacing {
    /// A world that is not paced.
    pub(crate) const NONE: Self = Self {
        commits: 0,
        crashes_in_a_row: 0,
        starts_calm: false,
        transaction_crashes: 0,
        new_path_crashes: 0,
        member_stalls: 0,
        events: 0,
    };

    pub(crate) fn draw(choices: &mut impl Choices, is_large: bool) -> Self {
        // Long runs mostly repeat retries and polls, so few worlds are left without a limit.
        let events = match choices.below(Label::EventBudget, 32) {
            0 => 0,
            steps => (600 + 60 * steps) * if is_large { 6 } else { 1 },
        };
        let mut below = |bound| choices.below(Label::Pacing, bound);
        if below(WORLDS_PER_UNPACED) == 0 {
            return Self::NONE;
        }
        Self {
            events,
            commits: if is_large { 30 } else { 3 } + below(12),
            crashes_in_a_row: 1 + below(3),
            starts_calm: below(3) > 0,
            transaction_crashes: [0, 2_000, 3_500, 5_000][below(4) as usize],
            new_path_crashes: [0, 0, 500, 1_500][below(4) as usize],
            member_stalls: [0, 3_000, 5_000, 7_000, 7_000, 9_000, 9_000, 9_000][below(8) as usize],
        }
    }

    pub(crate) const fn is_enabled(self) -> bool {
        self.commits > 0
    }
}
