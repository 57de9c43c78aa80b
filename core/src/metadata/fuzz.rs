//! The body of a fuzz target (`core/fuzz/`). It is compiled in every build and run by a test.

use bytes::Bytes;

use super::import::KafkaMetadata;
use super::records::MetadataRecord;
use crate::types::TopicId;

/// Decodes arbitrary bytes as a metadata record, both unchanged and with a valid frame prepended
/// (the first byte selects the record type). A record that decodes must survive a round trip.
pub fn read_any_record(data: &[u8]) {
    read(data);
    let Some((kind, rest)) = data.split_first() else { return };
    let kinds = [(0, 4), (2, 0), (3, 2), (4, 0), (9, 0), (12, 0), (15, 0)];
    let access_and_quota_kinds = [(10, 0), (11, 0), (14, 0), (18, 0), (19, 0), (22, 0), (26, 0)];
    let at = usize::from(*kind) % (kinds.len() + access_and_quota_kinds.len());
    let (kind, version) = *kinds
        .iter()
        .chain(&access_and_quota_kinds)
        .nth(at)
        .expect("the index is reduced modulo the length");
    let mut framed = alloc::vec![1, kind, version];
    framed.extend_from_slice(rest);
    read(&framed);
    import(&framed);
}

/// Applies a record to imported Kafka metadata, with its own type and with each type that only an
/// import decodes.
fn import(record: &[u8]) {
    let mut metadata = KafkaMetadata::default();
    // The ISR of a partition is decoded only if its topic exists. The id follows the partition index.
    if let Some(id) = record.get(7..).and_then(<[u8]>::first_chunk) {
        let id = TopicId(u128::from_be_bytes(*id));
        let _created = metadata.apply(&MetadataRecord::Topic { name: "t".into(), id }.encode());
    }
    for kind in [record[1], 3, 5, 10, 11, 14, 18, 19, 22, 23, 24, 26] {
        let mut record = record.to_vec();
        (record[1], record[2]) = (kind, if kind == record[1] { record[2] } else { 0 });
        let _unreadable = metadata.apply(&Bytes::from(record));
    }
    let _records = metadata.records(1, "", 0);
}

fn read(bytes: &[u8]) {
    match MetadataRecord::decode(bytes) {
        Err(_) | Ok(MetadataRecord::Other(_)) => {}
        Ok(record) => {
            let again = MetadataRecord::decode(&record.encode());
            assert_eq!(again, Ok(record), "the record changed in a round trip");
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::for_random_inputs;

    #[test]
    fn random_inputs_do_not_panic() {
        for_random_inputs(4_000, super::read_any_record);
    }
}
