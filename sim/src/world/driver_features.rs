//! The optional behaviour of the code that drives the brokers.

use super::World;
use crate::faults::choices::{Choices, Label};

/// One in this many paced worlds passes its messages through the wire format, which is slower.
const WORLDS_PER_ENCODED: u32 = 8;

/// How requests reach the brokers, and whether backups run beside them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DriverFeatures {
    pub(crate) encodes_messages: bool,
    pub(crate) batches_requests: bool,
    pub(crate) pipelines_requests: bool,
    /// `None` if the seed decides.
    pub(crate) takes_backups: Option<bool>,
}

impl World {
    pub(crate) const fn with_driver_features(mut self, features: DriverFeatures) -> Self {
        self.driver_features = Some(features);
        self
    }

    /// Returns the features of a world that has not started, and draws them if necessary.
    pub(crate) fn choose_driver_features(&mut self) -> DriverFeatures {
        let is_paced = self.env.profile.pacing.is_enabled();
        let choices = &mut self.env.choices;
        *self.driver_features.get_or_insert_with(|| DriverFeatures {
            encodes_messages: is_paced && choices.below(Label::Encoding, WORLDS_PER_ENCODED) == 1,
            batches_requests: is_paced && choices.below(Label::Encoding, 2) == 1,
            pipelines_requests: is_paced && choices.below(Label::Encoding, 16) > 0,
            takes_backups: None,
        })
    }

    pub(super) fn apply_driver_features(&mut self) {
        let features = self.choose_driver_features();
        self.env.encodes_messages = features.encodes_messages;
        self.env.batches_requests = features.batches_requests;
        self.env.pipelines_requests = features.pipelines_requests;
    }
}
