//! What has to hold of a bucket's objects, whether or not a client comes to notice.
//!
//! Members that break these rules lose records only when a zombie, a sweep and a takeover meet. The
//! rules are broken long before, and a broken one is a panic.

use std::collections::BTreeSet;

use verdict_core::cluster::moving::{Departure, DepartureError};
use verdict_core::cluster::{BucketOp, Observer};
use verdict_core::memory::Bucket;

/// What is known of a bucket from its metadata.
#[derive(Clone, Debug, Default)]
pub(super) struct Ledger {
    pub(super) observer: Observer,
    /// Of each life that has ended, the seal that its process would meet.
    seals: BTreeSet<String>,
}

impl Ledger {
    /// Reads what the metadata say by now; whether there was something new.
    pub(super) fn observe(&mut self, bucket: &Bucket) -> bool {
        let mut is_new = false;
        while let Some(object) = bucket.objects.get(&self.observer.next_key()) {
            assert!(self.observer.take(object), "members write what can be read");
            is_new = true;
        }
        while let Some((life, seal)) = self.observer.next_ended(|op| bucket.look(&op)) {
            assert!(seal.is_some(), "{life:?} is said to be over, and can go on writing");
            self.seals.extend(seal);
        }
        is_new
    }

    /// An object is about to be deleted.
    pub(super) fn may_delete(&mut self, bucket: &Bucket, key: &str) {
        self.observe(bucket);
        assert!(
            !key.starts_with("metadata/"),
            "{key} is deleted, and can be written a second time"
        );
        assert!(!self.seals.contains(key), "{key} is deleted, and its life could go on");
        if key.starts_with("segments/") && bucket.objects.contains_key(key) {
            let needed = self.observer.pieces(|op| bucket.look(&op));
            assert!(!needed.contains(key), "{key} is deleted, and the next leader needs it");
        }
    }
}

/// A member had the bucket to itself for a while, and has left: the pieces of the logs are there, and no
/// others.
pub(in crate::world) fn is_tidy(bucket: &Bucket) {
    let mut perform = |op: BucketOp| Ok::<_, DepartureError>(bucket.look(&op));
    let departure = Departure::read(&mut perform).expect("a bucket that all have left can be read");
    for log in departure.logs {
        let named: BTreeSet<&str> = log.pieces.iter().map(|(read, _)| read.key()).collect();
        let folder = format!("segments/{:032x}/{}", log.id.topic_id.0, log.id.partition);
        let (known, pieces): (BTreeSet<&str>, BTreeSet<&str>) = bucket
            .in_folder(&folder)
            .map(|(key, _)| key.as_str())
            .partition(|key| key.contains("/known-"));
        assert!(
            pieces == named && known.len() <= 1,
            "{} names {named:?}, and has {pieces:?} and {known:?}",
            log.topic
        );
    }
}
