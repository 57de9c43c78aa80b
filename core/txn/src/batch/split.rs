//! Splits records that need not be written atomically into batches within a log's size limit.

use alloc::vec::Vec;

use super::BatchHeader;

/// The maximum size of a tombstone excluding its key: length, attributes, deltas and header count.
const RECORD_OVERHEAD_BYTES: usize = 21;

/// Splits tombstones, in order, into batches of at most `bytes_max` bytes. Each batch holds at
/// least one tombstone, even if that exceeds the limit.
#[doc(hidden)]
pub fn split_tombstones<T>(
    tombstones: Vec<T>,
    bytes_max: usize,
    key_bytes: impl Fn(&T) -> usize,
) -> Vec<Vec<T>> {
    let mut batches: Vec<Vec<T>> = Vec::new();
    let mut batch_bytes = usize::MAX;
    for tombstone in tombstones {
        let bytes = key_bytes(&tombstone) + RECORD_OVERHEAD_BYTES;
        batch_bytes = batch_bytes.saturating_add(bytes);
        match batches.last_mut() {
            Some(batch) if batch_bytes <= bytes_max => batch.push(tombstone),
            _ => {
                batches.push(alloc::vec![tombstone]);
                batch_bytes = BatchHeader::LENGTH + bytes;
            }
        }
    }
    batches
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::BatchBuilder;

    #[test]
    fn split_respects_size_limit_and_keeps_all_tombstones() {
        for bytes_max in [0, 61, 150, 500, 16_384] {
            let keys: Vec<Vec<u8>> = (0_u8..100).map(|n| alloc::vec![n; usize::from(n)]).collect();
            let batches = split_tombstones(keys.clone(), bytes_max, Vec::len);
            for batch in &batches {
                let mut built = BatchBuilder::new(1);
                for key in batch {
                    built.push(Some(key), None, &[]);
                }
                assert!(built.size() <= bytes_max || batch.len() == 1, "{bytes_max} bytes");
            }
            assert_eq!(batches.concat(), keys, "{bytes_max} bytes");
            assert_eq!(batches.len() == 1, bytes_max == 16_384);
        }
        assert!(split_tombstones(Vec::<Vec<u8>>::new(), 100, Vec::len).is_empty());
    }
}
