//! Derives the CRC-32C of concatenated data from the CRCs of its parts, without reading them again.
//!
//! `crc32c::crc32c_combine` gives the same result, but computes its factors on every call, which takes
//! longer than checksumming most batches.

use bytes::Bytes;

use super::BatchHeader;

/// The Castagnoli polynomial. Here and in a CRC, the highest bit is the coefficient of x^0.
const POLYNOMIAL: u32 = 0x82F6_3B78;

/// At index n, the factor by which 2^n further bytes multiply a CRC: x^(8 * 2^n).
const FACTORS: [u32; usize::BITS as usize] = {
    let mut factors = [1 << (31 - 8); usize::BITS as usize];
    let mut index = 1;
    while index < factors.len() {
        factors[index] = multiply(factors[index - 1], factors[index - 1]);
        index += 1;
    }
    factors
};

/// Multiplies two polynomials modulo [`POLYNOMIAL`].
const fn multiply(mut left: u32, mut right: u32) -> u32 {
    let mut product = 0;
    while left != 0 {
        product ^= right * (left >> 31);
        right = (right >> 1) ^ (POLYNOMIAL * (right & 1));
        left <<= 1;
    }
    product
}

/// Returns the CRC of two consecutive parts, given the CRC of each and the length of the second.
fn combine(mut first: u32, second: u32, mut second_bytes: usize) -> u32 {
    while second_bytes != 0 {
        first = multiply(first, FACTORS[second_bytes.trailing_zeros() as usize]);
        second_bytes &= second_bytes - 1;
    }
    first ^ second
}

/// Continues `crc` over `parts`. Those that are the records of one of `batches` are not read, because the batch
/// has a verified CRC. The time therefore does not depend on the size of such a batch.
pub fn append_crc<'a>(
    crc: u32,
    parts: &[Bytes],
    batches: impl Iterator<Item = (&'a BatchHeader, &'a [u8])>,
) -> u32 {
    let mut batches = batches.peekable();
    parts.iter().fold(crc, |crc, part| {
        match batches.next_if(|(_, records)| core::ptr::eq(*records, &part[..])) {
            Some((header, _)) => {
                // The batch's CRC also covers the end of its header, which this cancels out.
                let covered = crc32c::crc32c(&header.bytes()[BatchHeader::CRC_START..]);
                combine(crc ^ covered, header.crc, part.len())
            }
            None => crc32c::crc32c_append(crc, part),
        }
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::{Config, RngSeed};

    proptest! {
        #![proptest_config(Config { rng_seed: RngSeed::Fixed(1), ..Config::default() })]

        #[test]
        fn result_equals_that_of_the_library(first: u32, second: u32, length in 1..1_usize << 31) {
            let expected = crc32c::crc32c_combine(first, second, length);
            prop_assert_eq!(super::combine(first, second, length), expected);
        }
    }
}
