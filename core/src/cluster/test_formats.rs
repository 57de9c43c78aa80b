//! Changes the format of a bucket whose brokers have written no object of a later format.

use super::chain::envelope;
use super::metadata::entry::{self, FORMAT, FORMAT_2, MetadataEntry};
use super::metadata::scan::repack;
use super::{Incarnation, keys};
use crate::in_memory::InMemoryBucket;

fn put(bucket: &mut InMemoryBucket, number: u64, entries: &[MetadataEntry]) {
    let bytes = repack(number, Incarnation(0), &entry::encode(entries)).bytes;
    bucket.objects.insert(keys::metadata(number), bytes.clone());
    bucket.objects.insert(keys::metadata_copy(number), bytes);
}

/// Rewrites the first metadata object as release 1a65ad1 would have written it.
pub(crate) fn bootstrap_in_format_2(bucket: &mut InMemoryBucket) {
    let (_, content) = envelope::unpack(&bucket.objects[&keys::metadata(0)]).unwrap();
    let mut entries = entry::decode(&content).unwrap();
    entries[0] = MetadataEntry::Bootstrap { format: FORMAT_2 };
    put(bucket, 0, &entries);
}

/// Appends the metadata entry that switches to the newest format.
pub(crate) fn switch_to_newest_format(bucket: &mut InMemoryBucket) {
    let next = (0..u64::MAX).find(|number| !bucket.objects.contains_key(&keys::metadata(*number)));
    put(bucket, next.unwrap(), &[MetadataEntry::Bootstrap { format: FORMAT }]);
}
