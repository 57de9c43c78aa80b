//! Bundles: copies of consecutive metadata objects in a single object, so that startup needs few
//! reads.
//!
//! A bundle holds nothing that the chain does not. Any broker that has read its objects may write
//! it, and all brokers write the same content. Each object is encoded as:
//!
//! ```text
//! writer u64, length i32, entries
//! ```

use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};

use crate::cluster::chain::envelope;
use crate::cluster::chain::envelope::BucketObjectKind;
use crate::cluster::chain::envelope::ObjectError;
use crate::cluster::chain::envelope::ObjectHeader;
use crate::cluster::chain::evidence;
use crate::cluster::{BucketOp, Incarnation, keys};
use crate::codec::RecordReader;

/// The number of objects in a bundle.
pub(crate) const OBJECTS: u64 = 128;

/// The incomplete bundle at the end of the chain.
#[derive(Clone, Debug, Default)]
pub(crate) struct MetadataBundle {
    content: BytesMut,
}

impl MetadataBundle {
    /// Adds the next object. Returns the PUT of the bundle if the object completes it.
    pub(crate) fn add(
        &mut self,
        number: u64,
        writer: Incarnation,
        entries: &[u8],
    ) -> Option<BucketOp> {
        self.content.put_u64(writer.0);
        self.content.put_u32(u32::try_from(entries.len()).unwrap_or(u32::MAX));
        self.content.put_slice(entries);
        (number % OBJECTS == OBJECTS - 1).then(|| {
            let nonce = evidence::with_number(0, number / OBJECTS);
            let header =
                ObjectHeader { kind: BucketObjectKind::Bundle, writer: Incarnation(0), nonce };
            let content = core::mem::take(&mut self.content).freeze();
            let data = envelope::pack(header, alloc::vec![content]);
            BucketOp::Create { key: keys::bundle(number / OBJECTS), data }
        })
    }
}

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
