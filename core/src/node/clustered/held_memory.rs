//! Counts the memory of the responses that the [barrier](super::output_barrier) holds.

use verdict_collections::ChunkMap;

use crate::io::RequestId;

#[derive(Clone, Debug, Default)]
pub(super) struct HeldMemory {
    by_request: ChunkMap<RequestId, usize>,
    bytes: usize,
}

impl HeldMemory {
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn add(&mut self, id: RequestId, bytes: usize) {
        if bytes > 0 {
            *self.by_request.entry(id).or_default() += bytes;
            self.bytes += bytes;
        }
    }

    pub(super) fn remove(&mut self, id: RequestId) {
        if self.bytes > 0 {
            self.bytes -= self.by_request.remove(&id).unwrap_or(0);
        }
    }
}
