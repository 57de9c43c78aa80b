//! The body of a fuzz target in `core/fuzz/`. It is compiled in every build and run by a test.

use bytes::Bytes;

use super::{BatchHeader, batches, records};

/// Parses `data` as batches and records twice: unchanged, and as one batch with a corrected length,
/// magic and CRC, because random bytes rarely pass those checks.
pub fn walk_any_records(data: &[u8]) {
    walk(Bytes::copy_from_slice(data));
    let mut fitting = data.to_vec();
    fitting.resize(data.len().max(BatchHeader::LENGTH), 0);
    fit(&mut fitting);
    walk(fitting.into());
}

fn fit(batch: &mut [u8]) {
    let length = u32::try_from(batch.len() - 12).unwrap_or(u32::MAX);
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    batch[16] = 2;
    let crc = crc32c::crc32c(&batch[BatchHeader::CRC_START..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
}

fn walk(bytes: Bytes) {
    for batch in batches(bytes).flatten() {
        let count = usize::try_from(batch.header().record_count).unwrap_or(0);
        let whole = records(&batch).take_while(Result::is_ok).count();
        assert!(whole <= count, "batch yields more records than its header counts");
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::noise;

    #[test]
    fn fuzz_target_passes_on_random_inputs() {
        noise(4_000, super::walk_any_records);
    }
}
