//! Helpers for batches spread over consecutive buffers, as the store returns them. A buffer holds a
//! header, a payload, or a file range with many batches.

use bytes::{Bytes, BytesMut};

use super::BatchHeader;

/// Concatenates the buffers. A single buffer is shared, not copied.
#[must_use]
pub fn join(parts: &[Bytes]) -> Bytes {
    match parts {
        [] => Bytes::new(),
        [one] => one.clone(),
        _ => {
            let mut all = BytesMut::with_capacity(parts.iter().map(Bytes::len).sum());
            for part in parts {
                all.extend_from_slice(part);
            }
            all.freeze()
        }
    }
}

/// Iterates over the batch headers in the buffers without parsing the records. A header must not
/// span two buffers. Stops at the first unreadable header.
#[must_use]
pub const fn headers(parts: &[Bytes]) -> BatchHeaderIter<'_> {
    BatchHeaderIter { parts, skip: 0 }
}

/// The iterator returned by [`headers`].
#[derive(Clone, Debug)]
pub struct BatchHeaderIter<'a> {
    parts: &'a [Bytes],
    /// Bytes until the next header.
    skip: usize,
}

impl Iterator for BatchHeaderIter<'_> {
    type Item = BatchHeader;

    fn next(&mut self) -> Option<BatchHeader> {
        loop {
            let (first, rest) = self.parts.split_first()?;
            if self.skip < first.len() {
                let header = BatchHeader::decode(first.get(self.skip..)?)?;
                if header.size() < BatchHeader::LENGTH {
                    self.parts = &[];
                    return None;
                }
                self.skip += header.size();
                return Some(header);
            }
            self.skip -= first.len();
            self.parts = rest;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{BatchBuilder, CheckedBatch};

    fn batch(records: usize) -> CheckedBatch {
        let mut batch = BatchBuilder::new(1);
        for _ in 0..records {
            batch.push(None, Some(b"v"), &[]);
        }
        batch.build()
    }

    #[test]
    fn headers_are_found_in_split_and_contiguous_buffers() {
        let [one, two, three] = [batch(1), batch(2), batch(3)];
        let split = one.clone().store_at(0, 0, None).parts();
        let whole = join(&[two.bytes().clone(), three.bytes().clone()]);
        let parts = [split[0].clone(), split[1].clone(), whole];
        let counts: alloc::vec::Vec<_> = headers(&parts).map(|h| h.record_count).collect();
        assert_eq!(counts, [1, 2, 3]);
    }

    #[test]
    fn truncated_header_ends_iteration() {
        let bytes = batch(1).bytes().slice(..30);
        assert_eq!(headers(&[bytes]).count(), 0);
    }
}
