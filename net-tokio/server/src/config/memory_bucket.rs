//! The bucket of a test cluster, whose brokers run in one process.

use std::sync::Arc;

use object_store::memory::InMemory;

/// A bucket in memory. Its clones have the same objects.
#[derive(Clone, Debug, Default)]
pub struct MemoryBucket(Arc<InMemory>);

impl MemoryBucket {
    /// The name of the bucket in messages.
    pub(crate) const NAME: &str = "memory";

    pub(crate) fn objects(&self) -> Arc<InMemory> {
        Arc::clone(&self.0)
    }
}
