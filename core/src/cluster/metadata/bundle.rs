//! Bundles: copies of consecutive metadata objects in a single object. Only release 1a65ad1 writes
//! them. They are read while the bucket has no snapshot, and they are the only copy of the objects
//! of that release. Each object is encoded as:
//!
//! ```text
//! writer u64, length i32, entries
//! ```

use alloc::vec::Vec;

use bytes::Bytes;

use crate::cluster::Incarnation;
use crate::cluster::chain::envelope::{BucketObjectKind, ObjectError};
use crate::cluster::chain::evidence;
use crate::codec::RecordReader;

/// The number of objects in a bundle.
pub(crate) const OBJECTS: u64 = 128;

/// Decodes a bundle into the writer and the entries of each object.
pub(crate) fn decode(bytes: &Bytes, number: u64) -> Result<Vec<(Incarnation, Bytes)>, ObjectError> {
    let (_, content) = evidence::unpack_at(bytes, number, &[BucketObjectKind::Bundle])?;
    let mut reader = RecordReader::new(&content);
    let take = |_| {
        let writer = Incarnation(reader.i64()?.cast_unsigned());
        let length = reader.i32()?.cast_unsigned() as usize;
        Ok((writer, content.slice_ref(reader.take(length)?)))
    };
    (0..OBJECTS).map(take).collect()
}
