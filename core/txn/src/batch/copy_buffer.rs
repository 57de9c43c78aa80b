//! Memory for the bytes that are copied when batches are assigned their offsets.

use bytes::BytesMut;

use super::{BatchHeader, is_stored_shared};

/// The size of the largest allocation, and so the most memory that one copy can keep alive.
const ALLOCATION_BYTES_MAX: usize = 32 << 10;

/// Lets the copies of several batches share allocations, so these batches should be dropped at about
/// the same time. By default, each copy has its own allocation.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct CopyBuffer {
    spare: BytesMut,
    expected_bytes: usize,
}

impl CopyBuffer {
    /// Creates a buffer for batches of these sizes.
    pub fn for_batches(sizes: impl Iterator<Item = usize>) -> Self {
        Self { spare: BytesMut::new(), expected_bytes: sizes.map(copied_bytes).sum() }
    }

    /// Copies a small batch entirely, and only the header of a large one.
    pub(super) fn copy(&mut self, batch: &[u8]) -> BytesMut {
        let bytes = &batch[..copied_bytes(batch.len())];
        let capacity = self.expected_bytes.min(ALLOCATION_BYTES_MAX);
        self.expected_bytes = self.expected_bytes.saturating_sub(bytes.len());
        if self.spare.capacity() < bytes.len() {
            if self.expected_bytes == 0 {
                return BytesMut::from(bytes);
            }
            self.spare = BytesMut::with_capacity(capacity);
        }
        self.spare.extend_from_slice(bytes);
        self.spare.split()
    }
}

#[inline]
const fn copied_bytes(batch_size: usize) -> usize {
    if is_stored_shared(batch_size) { BatchHeader::LENGTH } else { batch_size }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn copy_keeps_at_most_one_bounded_allocation_alive() {
        let mut buffer = CopyBuffer::for_batches([1024; 33].into_iter());
        let copies: Vec<_> = (0..33).map(|_| buffer.copy(&[7; 1024]).freeze()).collect();
        drop(buffer);
        assert!(copies[..32].iter().all(|copy| !copy.is_unique()));
        assert!(copies[32].is_unique());
    }

    #[test]
    fn batch_that_is_larger_than_announced_is_copied_entirely() {
        let mut buffer = CopyBuffer::for_batches([100, 100].into_iter());
        let first = buffer.copy(&[1; 100]);
        let second = buffer.copy(&[2; 300]);
        assert_eq!(first[..], [1; 100]);
        assert_eq!(second[..], [2; 300]);
    }
}
