//! Body of a fuzz target (`core/fuzz/`). It is compiled in every build and run by a test.

use super::consumer::ConsumerRecord;
use super::metadata_record::GroupMetadata;
use super::records::{GroupKey, OffsetValue};

/// Decodes `data` as each kind of `__consumer_offsets` key and value, and checks that anything that
/// decodes also round-trips.
pub fn read_any_record(data: &[u8]) {
    if let Ok(key) = GroupKey::decode(data) {
        assert_eq!(GroupKey::decode(&key.encode()), Ok(key), "key does not round-trip");
    }
    if let Ok(value) = OffsetValue::decode(data) {
        let again = OffsetValue::decode(&value.encode());
        assert_eq!(again, Ok(value.as_written()), "offset value does not round-trip");
    }
    if let Ok(GroupKey::Consumer { what, .. }) = GroupKey::decode(data) {
        // Reuse the bytes after the key type as the value.
        if let Ok(record) = ConsumerRecord::decode(&what, data.get(2..).unwrap_or_default()) {
            let again = ConsumerRecord::decode(&what, &record.encode());
            assert_eq!(again, Ok(record), "consumer group record does not round-trip");
        }
    }
    if let Ok(GroupKey::Share { what, .. }) = GroupKey::decode(data)
        && let Ok(record) = ConsumerRecord::decode_share(&what, data.get(2..).unwrap_or_default())
    {
        let again = ConsumerRecord::decode_share(&what, &record.encode_share());
        assert_eq!(again, Ok(record), "share group record does not round-trip");
    }
    if let Ok(GroupKey::Streams { what, .. }) = GroupKey::decode(data)
        && let Ok(record) = ConsumerRecord::decode_streams(&what, data.get(2..).unwrap_or_default())
    {
        // Tasks are written only if the topology has them, so the first encoding may drop some.
        let topology = crate::wire::streams::Topology::default();
        let bytes = record.encode_streams(&topology);
        let again =
            ConsumerRecord::decode_streams(&what, &bytes).map(|it| it.encode_streams(&topology));
        assert_eq!(again, Ok(bytes), "streams group record does not round-trip");
    }
    crate::share::fuzz_records(data);
    if let Ok(group) = GroupMetadata::decode(data) {
        let again = GroupMetadata::decode(&group.encode());
        assert_eq!(again, Ok(group), "group metadata does not round-trip");
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::for_random_inputs;

    #[test]
    fn fuzz_target_passes_on_random_inputs() {
        for_random_inputs(4_000, super::read_any_record);
    }
}
