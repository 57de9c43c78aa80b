//! Compression for the four codecs, using the same framing as Kafka's clients.
//!
//! The input was previously decompressed within the configured limits, so its size is bounded.

use alloc::vec::Vec;

#[cfg(feature = "protocol")]
use kacrab_protocol::compression::{gzip, zstd};

use super::Compression;

/// Magic, version 1 and minimum compatible version 1 (`SnappyOutputStream`).
const XERIAL_HEADER: [u8; 16] =
    [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0, 0, 0, 0, 1, 0, 0, 0, 1];
/// The uncompressed block size, as in `snappy-java`.
const SNAPPY_BLOCK_BYTES: usize = 1 << 15;
/// Magic, flags (version 1, independent blocks), a maximum block size of 64 KiB, and the header
/// checksum: the second byte of the xxHash32 of those two bytes (`Lz4BlockOutputStream`).
const LZ4_HEADER: [u8; 7] = [0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82];
/// The uncompressed block size.
const LZ4_BLOCK_BYTES: usize = 1 << 16;
/// The flag in a block's length that marks it as uncompressed.
const LZ4_RAW_BLOCK: u32 = 0x8000_0000;

/// Compresses `bytes` at `level`, or at the codec's default. Only gzip and zstd have levels. Returns
/// `None` if the codec fails.
#[cfg_attr(not(feature = "protocol"), allow(unused_variables, reason = "no codec has levels"))]
pub(super) fn compress(codec: Compression, level: Option<i32>, bytes: &[u8]) -> Option<Vec<u8>> {
    match codec {
        Compression::None => Some(bytes.to_vec()),
        #[cfg(not(feature = "protocol"))]
        Compression::Gzip | Compression::Zstd => None,
        #[cfg(feature = "protocol")]
        Compression::Gzip => gzip::compress_with_level(bytes, level).ok(),
        #[cfg(feature = "protocol")]
        Compression::Zstd => zstd::compress_with_level(bytes, level).ok(),
        Compression::Snappy => snappy(bytes),
        Compression::Lz4 => Some(lz4(bytes)),
    }
}

fn snappy(bytes: &[u8]) -> Option<Vec<u8>> {
    let mut out = XERIAL_HEADER.to_vec();
    let mut encoder = snap::raw::Encoder::new();
    for block in bytes.chunks(SNAPPY_BLOCK_BYTES) {
        let compressed = encoder.compress_vec(block).ok()?;
        out.extend_from_slice(&u32::try_from(compressed.len()).ok()?.to_be_bytes());
        out.extend_from_slice(&compressed);
    }
    Some(out)
}

fn lz4(bytes: &[u8]) -> Vec<u8> {
    let mut out = LZ4_HEADER.to_vec();
    for block in bytes.chunks(LZ4_BLOCK_BYTES) {
        let compressed = lz4_flex::block::compress(block);
        let (data, raw) = if compressed.len() < block.len() {
            (&compressed[..], 0)
        } else {
            (block, LZ4_RAW_BLOCK)
        };
        // A block is at most 64 KiB, so the cast is lossless.
        out.extend_from_slice(&(data.len() as u32 | raw).to_le_bytes());
        out.extend_from_slice(data);
    }
    out.extend_from_slice(&[0; 4]);
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::decompress::{Framing, decompress};

    #[test]
    fn compressed_data_decompresses_to_original() {
        let noise: Vec<u8> =
            (0..200_000_u32).map(|i| (i.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
        for bytes in [Vec::new(), b"verdict".to_vec(), alloc::vec![7; 200_000], noise] {
            for codec in 0..5 {
                let codec = Compression::of(codec).unwrap();
                let compressed = compress(codec, None, &bytes).unwrap();
                assert_eq!(
                    decompress(codec, &compressed, 200_000, Framing::Strict),
                    Ok(bytes.clone()),
                    "{codec:?}"
                );
            }
        }
    }
}
