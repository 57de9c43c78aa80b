//! Manual partition assignments, stored as Kafka's `PartitionChangeRecord` with only the replicas
//! field.
//!
//! Only clustered brokers write this record. The metadata image ignores it, and the `cluster`
//! module applies it.

use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};

use crate::codec::{RecordDecodeError, RecordReader, put_compact_length, put_uvarint};
use crate::types::{PartitionId, TopicId};

/// The record's API key.
pub(crate) const PARTITION_CHANGE: u32 = 5;
const FRAME: [u32; 3] = [1, PARTITION_CHANGE, 0];
const REPLICAS_TAG: u32 = 2;

/// Encodes a record that assigns a partition to `nodes`. An empty list lets any node lead the
/// partition.
pub(crate) fn encode(id: PartitionId, nodes: &[i32]) -> Bytes {
    let mut out = BytesMut::new();
    let mut field = BytesMut::new();
    FRAME.into_iter().for_each(|number| put_uvarint(&mut out, number));
    out.put_i32(id.partition);
    out.put_u128(id.topic_id.0);
    put_compact_length(&mut field, nodes.len());
    nodes.iter().for_each(|node| field.put_i32(*node));
    let length =
        u32::try_from(field.len()).expect("a replica list has no duplicates, so it is short");
    [1, REPLICAS_TAG, length].into_iter().for_each(|number| put_uvarint(&mut out, number));
    out.put_slice(&field);
    out.freeze()
}

/// Decodes an assignment record.
pub(crate) fn decode(record: &[u8]) -> Result<(PartitionId, Vec<i32>), RecordDecodeError> {
    let mut reader = RecordReader::new(record);
    for _ in FRAME {
        reader.uvarint()?;
    }
    let id = PartitionId { partition: reader.i32()?, topic_id: TopicId(reader.uuid()?) };
    let mut nodes = Vec::new();
    reader.tagged_fields(|tag, mut field| {
        if tag == REPLICAS_TAG {
            nodes = field.compact_array(RecordReader::i32)?;
        }
        Ok(())
    })?;
    Ok((id, nodes))
}
