//! The body of a fuzz target in `core/fuzz/`. It is compiled in every build and run by a test.

use bytes::Bytes;

use super::{BatchHeader, batches, records};

/// Parses `data` as batches and records twice: unchanged, and as one batch with a corrected length,
/// magic and CRC, because random bytes rarely pass those checks.
pub fn walk_any_records(data: &[u8]) {
    parse_batches(Bytes::copy_from_slice(data));
    let mut fixed = data.to_vec();
    fixed.resize(data.len().max(BatchHeader::LENGTH), 0);
    fix_header(&mut fixed);
    parse_batches(fixed.into());
}

fn fix_header(batch: &mut [u8]) {
    let length = u32::try_from(batch.len() - 12).unwrap_or(u32::MAX);
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    batch[16] = 2;
    let crc = crc32c::crc32c(&batch[BatchHeader::CRC_START..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
}

fn parse_batches(bytes: Bytes) {
    for batch in batches(bytes).flatten() {
        let count = usize::try_from(batch.header().record_count).unwrap_or(0);
        let parsed = records(&batch).take_while(Result::is_ok).count();
        assert!(parsed <= count, "batch yields more records than its header counts");
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::for_random_inputs;

    #[test]
    fn fuzz_target_passes_on_random_inputs() {
        for_random_inputs(4_000, super::walk_any_records);
    }
}
