//! The body of a fuzz target in `core/fuzz/`. It is compiled in every build and run by a test.

use bytes::Bytes;

use super::records::{decode_key, decode_value, encode_key, encode_value};

/// Decodes `data` as a key and as a value of `__transaction_state`, and checks that the results
/// survive a round trip.
pub fn read_any_record(data: &[u8]) {
    let bytes = Bytes::copy_from_slice(data);
    if let Ok(id) = decode_key(&bytes) {
        assert_eq!(decode_key(&encode_key(&id)), Ok(id), "key changed in a round trip");
    }
    if let Ok(metadata) = decode_value(&bytes) {
        let version = i16::from(data[1]);
        let again = decode_value(&encode_value(&metadata, version));
        assert_eq!(again, Ok(metadata), "value changed in a round trip");
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::for_random_inputs;

    #[test]
    fn fuzz_target_passes_on_random_inputs() {
        for_random_inputs(4_000, super::read_any_record);
    }
}
