//! A copy of a cluster's journal bucket, which one broker uses in place of the original.

use verdict_collections::ChunkSet;
use verdict_core::cluster::{BucketOp, BucketOutcome};
use verdict_core::in_memory::InMemoryBucket;

#[derive(Clone)]
pub(super) struct JournalCopy {
    objects: InMemoryBucket,
    /// The keys of the original that the copy has received.
    received: ChunkSet<String>,
    /// Whether it keeps receiving new objects, as a logical replica does.
    is_replica: bool,
}

fn is_in_journal_bucket(key: &str) -> bool {
    BucketOp::look_for(key.to_owned()).is_for_journal_bucket()
}

impl JournalCopy {
    /// `original` has the objects of both the main bucket and the journal bucket.
    pub(super) fn of(original: &InMemoryBucket, is_replica: bool) -> Self {
        let objects = InMemoryBucket::default();
        let mut copy = Self { objects, received: ChunkSet::new(), is_replica };
        copy.receive(original);
        copy
    }

    fn receive(&mut self, original: &InMemoryBucket) {
        for (key, object) in original.objects.iter().filter(|it| is_in_journal_bucket(it.0)) {
            if self.received.insert(key.clone()) {
                self.objects.objects.entry(key.clone()).or_insert_with(|| object.clone());
            }
        }
    }

    pub(super) fn perform(&mut self, original: &mut InMemoryBucket, op: BucketOp) -> BucketOutcome {
        if self.is_replica {
            self.receive(original);
        }
        if op.is_for_journal_bucket() {
            return self.objects.perform(op);
        }
        if !matches!(op, BucketOp::List { .. }) {
            return original.perform(op);
        }
        let (BucketOutcome::Keys(own), BucketOutcome::Keys(main)) =
            (self.objects.peek(&op), original.peek(&op))
        else {
            unreachable!("a LIST returns keys")
        };
        let main = main.into_iter().filter(|key| !is_in_journal_bucket(key));
        BucketOutcome::Keys(main.chain(own).collect::<ChunkSet<_>>().into_iter().collect())
    }
}
