//! The state that the clients share, so that the oracles can tell their writes apart.

use core::any::Any;
use core::fmt::Debug;

use verdict_collections::{ChunkMap, ChunkSet};
use verdict_core::wire::ProduceRequest;

use crate::history::{ClientId, PartitionNumber, TxnNumber};

/// Allocates numbers that are unique across all clients, starting with 1.
#[derive(Clone, Debug, Default)]
pub(super) struct IdAllocator {
    last_txn: TxnNumber,
    last_app: u64,
    last_offset: i64,
}

impl IdAllocator {
    pub(super) fn next_txn(&mut self) -> TxnNumber {
        self.last_txn += 1;
        self.last_txn
    }

    pub(super) fn next_app(&mut self) -> u64 {
        self.last_app += 1;
        self.last_app
    }

    pub(super) fn next_offset(&mut self) -> i64 {
        self.last_offset += 1;
        self.last_offset
    }
}

/// The partitions that only one client writes to.
#[derive(Clone, Debug, Default)]
pub(crate) struct PrivatePartitions {
    /// The first producer id that wrote to each partition.
    first_producers: ChunkMap<PartitionNumber, i64>,
}

impl PrivatePartitions {
    /// Records a write, and returns the first producer id that wrote to the partition.
    pub(super) fn on_write(&mut self, part: PartitionNumber, pid: i64) -> i64 {
        *self.first_producers.entry(part).or_insert(pid)
    }

    /// Returns whether a Produce request targets a partition that only one client writes to. If
    /// that client has restarted, a late request would be the first that the log sees from its
    /// producer id, and would be accepted.
    pub(crate) fn is_target_of(&self, request: &ProduceRequest) -> bool {
        let parts = request.topics.iter().flat_map(|topic| &topic.partitions);
        parts
            .into_iter()
            .any(|(part, _)| self.first_producers.contains_key(&(*part as PartitionNumber)))
    }
}

/// The partitions to which a client has sent further batches before the first one was accepted.
///
/// Only the connection keeps those in order, so the network must not deliver a copy on another one.
#[derive(Clone, Debug, Default)]
pub(crate) struct PipelinedBatches(ChunkSet<(ClientId, PartitionNumber)>);

impl PipelinedBatches {
    pub(crate) fn on_send(&mut self, client: ClientId, part: PartitionNumber) {
        self.0.insert((client, part));
    }

    pub(crate) fn on_accepted(&mut self, client: ClientId, part: PartitionNumber) {
        self.0.remove(&(client, part));
    }

    pub(super) fn is_target_of(&self, client: ClientId, request: &ProduceRequest) -> bool {
        let mut parts = request.topics.iter().flat_map(|topic| &topic.partitions);
        parts.any(|(part, _)| self.0.contains(&(client, *part as PartitionNumber)))
    }
}

/// A model that the clients of one workload share.
pub(crate) trait SharedModel: Any + Debug + Send + Sync {
    fn boxed(&self) -> Box<dyn SharedModel>;
}

/// The shared models, by type, so that each can be defined beside its workload.
#[derive(Debug, Default)]
pub(crate) struct SharedModels(Vec<Box<dyn SharedModel>>);

impl SharedModels {
    pub(crate) fn get<M: SharedModel>(&self) -> Option<&M> {
        self.0.iter().find_map(|model| <dyn Any>::downcast_ref(&**model))
    }

    pub(crate) fn get_or_default<M: SharedModel + Default>(&mut self) -> &mut M {
        if self.get::<M>().is_none() {
            self.0.push(Box::<M>::default());
        }
        self.0
            .iter_mut()
            .find_map(|model| <dyn Any>::downcast_mut(&mut **model))
            .expect("the model exists")
    }
}

impl Clone for SharedModels {
    fn clone(&self) -> Self {
        Self(self.0.iter().map(|model| model.boxed()).collect())
    }
}
