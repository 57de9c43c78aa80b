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
    #[cfg(feature = "protocol")]
    check_zstd_context(data);
}

/// Checks that no input leaves a state in the zstd context that its thread keeps.
#[cfg(feature = "protocol")]
fn check_zstd_context(data: &[u8]) {
    use super::decompress::{Compression, Framing, decompress};

    let unpack = |bytes: &[u8], limit| decompress(Compression::Zstd, bytes, limit, Framing::Strict);
    let valid = zstd::bulk::compress(data, 1).expect("any bytes can be compressed");
    let cut = &valid[..data.first().map_or(0, |at| usize::from(*at) % valid.len())];
    for (earlier, limit) in [(data, 1 << 20), (cut, data.len()), (&valid[..], data.len() / 2)] {
        let first = unpack(earlier, limit);
        assert_eq!(unpack(&valid, data.len()).as_deref(), Ok(data));
        assert_eq!(unpack(earlier, limit), first);
    }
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
