//! Advances producer epochs to near exhaustion in the log of a transaction coordinator that changes
//! leader.

use bytes::Bytes;
use verdict_core::batch::batches;
use verdict_core::types::PartitionId;

use super::SimCluster;
use crate::env::Env;
use crate::env::disk::{AgedEpochs, age_epochs_of};
use crate::faults::choices::{ChoiceSource, Choices, Label};

impl SimCluster {
    /// Advances the epochs of completed transactions to near exhaustion, as a long series of
    /// producer instances would.
    fn age_epochs(&mut self, id: PartitionId, choices: &mut ChoiceSource) -> AgedEpochs {
        let mut aged = AgedEpochs::new();
        for batch in &mut self.logs.entry(id).or_default().batches {
            let mut bytes = batch.to_bytes().to_vec();
            if age_epochs_of(&mut bytes, &mut aged, choices)
                && let Some(Ok(edited)) = batches(Bytes::from(bytes)).next()
            {
                *batch = edited.into();
            }
        }
        aged
    }
}

impl Env {
    /// May advance the producer epochs when a coordinator partition changes leader, at most once
    /// per run.
    pub(super) fn maybe_age_epochs(&mut self, id: PartitionId) {
        if !self.epochs_to_age
            || !self.cluster_mut().is_txn_coordinator_partition(id)
            || self.choices.below(Label::Move, 2) == 0
        {
            return;
        }
        let Some(cluster) = &mut self.cluster else { return };
        let aged = cluster.age_epochs(id, &mut self.choices);
        if aged.is_empty() {
            return;
        }
        self.epochs_to_age = false;
        if self.trace.wants_lines() {
            let text = format!("producer epochs in {id:?} are advanced to near exhaustion");
            self.trace.line(self.now_us, "world", &text);
        }
        self.txn_requests.on_aged(&mut self.history, self.now_us, aged);
    }
}
