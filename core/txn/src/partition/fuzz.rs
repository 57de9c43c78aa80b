//! The body of a fuzz target in `core/fuzz/`. It is compiled in every build and run by a test.

use alloc::vec;

use super::snapshot::{decode, encode};

/// Decodes `data` as a producer snapshot twice: unchanged, and prefixed with a valid version and
/// CRC. Checks that the decoded entries survive a round trip.
pub fn read_any_snapshot(data: &[u8]) {
    let _ = decode(data);
    let mut framed = vec![0, 1];
    framed.extend_from_slice(&crc32c::crc32c(data).to_be_bytes());
    framed.extend_from_slice(data);
    let Ok(entries) = decode(&framed) else { return };
    let written = encode(entries.iter().map(|(id, entry)| (*id, entry)));
    assert_eq!(decode(&written), Ok(entries), "snapshot changed in a round trip");
}

#[cfg(test)]
mod tests {
    use crate::testing::for_random_inputs;

    #[test]
    fn fuzz_target_passes_on_random_inputs() {
        for_random_inputs(4_000, super::read_any_snapshot);
    }
}
