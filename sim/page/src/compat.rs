//! Former names of released public items. They stay available so that programs written against an
//! earlier release still compile; new code must not use them.

use crate::Timeline;

/// Released names in `verdict_page`.
pub(crate) mod root {
    pub use crate::{
        DeliveryStatus as Fate, MessageDelivery as Trip, PartitionOffsets as Offsets,
        StepKind as Kind, Timeline as Story, TimelineStep as Step, TimelineViolation as Finding,
    };
}

impl Timeline {
    #[deprecated = "renamed to `add_violation`"]
    #[doc(hidden)]
    pub fn find(&mut self, by: impl Into<String>, what: impl Into<String>) {
        self.add_violation(by, what);
    }
}
