//! Builds bucket objects for tests, mostly as a broker of release 1a65ad1 writes them.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};

use super::chain::envelope::{self, BucketObjectKind, ObjectHeader};
use super::metadata::entry::{self, BrokerProperties, FORMAT, FORMAT_2, MetadataEntry};
use super::metadata::lookup::VerifiedObject;
use super::metadata::{bundle, scan};
use super::{BrokerRegistration, BucketOp, Incarnation, NodeId, keys};
use crate::in_memory::InMemoryBucket;

fn metadata_end(bucket: &InMemoryBucket) -> u64 {
    (0..).find(|number| !bucket.objects.contains_key(&keys::metadata(*number))).unwrap()
}

/// Joins as a broker that publishes no properties.
pub(crate) fn join_as_former_release(bucket: &mut InMemoryBucket, id: NodeId) {
    let member = BrokerRegistration { id, host: "old".into(), port: 1, listeners: String::new() };
    let join = MetadataEntry::Join {
        member,
        properties: BrokerProperties::default(),
        process: Default::default(),
    };
    let number = metadata_end(bucket);
    let object = scan::repack(number, Incarnation(0), &entry::encode(&[join]));
    bucket.objects.insert(keys::metadata(number), object.bytes);
}

/// Writes the first bundle.
pub(crate) fn write_bundle(bucket: &mut InMemoryBucket) {
    let mut content = BytesMut::new();
    for number in 0..bundle::OBJECTS {
        let bytes = bucket.objects[&keys::metadata(number)].clone();
        let object = VerifiedObject::new(bytes, number).unwrap();
        content.put_u64(object.writer.0);
        content.put_u32(u32::try_from(object.content.len()).unwrap());
        content.put_slice(&object.content);
    }
    let header = ObjectHeader { kind: BucketObjectKind::Bundle, writer: Incarnation(0), nonce: 0 };
    let data = envelope::pack(header, Vec::from([content.freeze()]));
    bucket.perform(BucketOp::Create { key: keys::bundle(0), data });
}

fn put(bucket: &mut InMemoryBucket, number: u64, entries: &[MetadataEntry]) {
    let bytes = scan::repack(number, Incarnation(0), &entry::encode(entries)).bytes;
    bucket.objects.insert(keys::metadata(number), bytes.clone());
    bucket.objects.insert(keys::metadata_copy(number), bytes);
}

/// Makes the metadata say that the bucket has format 2. Its other objects stay as they are.
pub(crate) fn bootstrap_in_format_2(bucket: &mut InMemoryBucket) {
    let (_, content) = envelope::unpack(&bucket.objects[&keys::metadata(0)]).unwrap();
    let mut entries = entry::decode(&content).unwrap();
    entries[0] = MetadataEntry::Bootstrap { format: FORMAT_2 };
    put(bucket, 0, &entries);
}

/// Writes the next journal object of the broker that joined last, as a running broker does.
pub(crate) fn renew_lease_of_last_join(bucket: &mut InMemoryBucket, number: u64) {
    let writer = Incarnation(metadata_end(bucket) - 1);
    let header = ObjectHeader { kind: BucketObjectKind::Journal, writer, nonce: 0 };
    let data = envelope::pack(header, Vec::new());
    bucket.perform(BucketOp::Create { key: keys::journal(writer, number), data });
}

/// Returns the number of the last metadata object that sets the format, if a broker joins in it too.
pub(crate) fn upgrading_join(bucket: &InMemoryBucket) -> Option<u64> {
    let entries = |number| {
        let (_, content) = envelope::unpack(&bucket.objects[&keys::metadata(number)]).unwrap();
        entry::decode(&content).unwrap()
    };
    let upgrade = MetadataEntry::Bootstrap { format: FORMAT };
    let number = (0..metadata_end(bucket)).rfind(|number| entries(*number).contains(&upgrade))?;
    entries(number).iter().any(|it| matches!(it, MetadataEntry::Join { .. })).then_some(number)
}

/// Returns the seal that a failure detector writes under this number of any journal.
pub(crate) fn seal_by_another_broker(number: u64) -> Bytes {
    let nonce = super::chain::evidence::seal_nonce(7, number);
    let header = ObjectHeader { kind: BucketObjectKind::Seal, writer: Incarnation(7), nonce };
    envelope::pack(header, Vec::new()).concat().into()
}
