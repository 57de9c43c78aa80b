//! Reads the in-sync replicas from Kafka's `PartitionRecord`.

use alloc::vec::Vec;

use crate::codec::{RecordDecodeError, RecordReader};

const ELIGIBLE_LEADERS_TAG: u32 = 1;
const LAST_KNOWN_LEADERS_TAG: u32 = 2;

/// Returns the replicas that were last in sync. With eligible leader replicas (KIP-966), the ISR of a
/// stopped partition is empty, and the record names its last leader separately.
pub(super) fn last_in_sync(record: &[u8]) -> Result<Vec<i32>, RecordDecodeError> {
    let mut reader = RecordReader::new(record);
    let (_frame, _api_key, version) = (reader.uvarint()?, reader.uvarint()?, reader.uvarint()?);
    let (_partition, _topic_id) = (reader.i32()?, reader.uuid()?);
    let mut nodes = || reader.compact_array(RecordReader::i32);
    let (_replicas, isr, _removing, _adding) = (nodes()?, nodes()?, nodes()?, nodes()?);
    if !isr.is_empty() {
        return Ok(isr);
    }
    let (_leader, _leader_epoch, _partition_epoch) = (reader.i32()?, reader.i32()?, reader.i32()?);
    if version >= 1 {
        reader.compact_array(RecordReader::uuid)?;
    }
    let (mut eligible, mut last_known) = (Vec::new(), Vec::new());
    reader.tagged_fields(|tag, mut field| {
        match tag {
            ELIGIBLE_LEADERS_TAG => eligible = field.compact_array(RecordReader::i32)?,
            LAST_KNOWN_LEADERS_TAG => last_known = field.compact_array(RecordReader::i32)?,
            _ => {}
        }
        Ok(())
    })?;
    Ok(if last_known.is_empty() { eligible } else { last_known })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_of_a_stopped_partition_names_its_last_leader() {
        let (one, both): (&[u8], &[u8]) = (&[2, 0, 0, 0, 1], &[3, 0, 0, 0, 2, 0, 0, 0, 1]);
        let fields =
            [&[1, 3, 2][..], &[0; 20], both, &[1, 1, 1], &[0xff; 4], &[0; 8], &[1]].concat();
        let record = [&fields, &[2, 1, 9][..], both, &[2, 5], one].concat();
        assert_eq!(last_in_sync(&record).unwrap(), [1]);
    }
}
