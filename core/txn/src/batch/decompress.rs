//! Decompression for the four codecs, with a limit on the output size.
//!
//! A small batch can claim to decompress to gigabytes, so no codec allocates more than it has
//! produced or than its input can actually expand to. gzip and zstd are streams. Snappy is either
//! in `snappy-java` ("xerial") framing or one raw block. LZ4 is the frame format with independent
//! blocks, as read by Kafka's `Lz4BlockInputStream`.

#[cfg(feature = "protocol")]
extern crate std;

use alloc::vec::Vec;

use bytes::Buf;
use twox_hash::XxHash32;

/// A compression codec, as encoded in the low three attribute bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Compression {
    /// No compression.
    None,
    /// gzip.
    Gzip,
    /// snappy, in the xerial framing or raw.
    Snappy,
    /// LZ4 frames.
    Lz4,
    /// Zstandard.
    Zstd,
}

impl Compression {
    /// Returns the codec with the given id, or `None` for the unassigned ids 5 to 7.
    #[must_use]
    pub const fn of(codec: i16) -> Option<Self> {
        match codec {
            0 => Some(Self::None),
            1 => Some(Self::Gzip),
            2 => Some(Self::Snappy),
            3 => Some(Self::Lz4),
            4 => Some(Self::Zstd),
            _ => None,
        }
    }

    /// Returns the codec for a topic's `compression.type`, or `None` for `producer`, which keeps
    /// the producer's codec.
    #[must_use]
    pub fn of_topic(name: &str) -> Option<Self> {
        match name {
            "uncompressed" => Some(Self::None),
            "gzip" => Some(Self::Gzip),
            "snappy" => Some(Self::Snappy),
            "lz4" => Some(Self::Lz4),
            "zstd" => Some(Self::Zstd),
            _ => None,
        }
    }

    /// Returns the codec id used in batch attributes.
    #[must_use]
    pub const fn number(self) -> i16 {
        self as i16
    }
}

/// An error decompressing records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum DecompressError {
    /// The input is not valid for the codec.
    Corrupt,
    /// The output exceeds the limit.
    TooLarge,
}

/// How much of a codec's framing is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Framing {
    /// Everything that Kafka and its Java consumer check. The batch's CRC does not detect a faulty encoder.
    Strict,
    /// Only what decoding needs, because earlier releases have stored other batches.
    Lenient,
}

/// Decompresses the input, producing at most `limit` bytes.
pub(super) fn decompress(
    codec: Compression,
    compressed: &[u8],
    limit: usize,
    framing: Framing,
) -> Result<Vec<u8>, DecompressError> {
    match codec {
        Compression::None => Ok(compressed.to_vec()),
        #[cfg(not(feature = "protocol"))]
        Compression::Gzip | Compression::Zstd => Err(DecompressError::Corrupt),
        #[cfg(feature = "protocol")]
        Compression::Gzip => gzip(compressed, limit),
        #[cfg(feature = "protocol")]
        Compression::Zstd => zstd(compressed, limit),
        Compression::Snappy => snappy(compressed, limit),
        Compression::Lz4 => lz4(compressed, limit, framing),
    }
}

/// Makes room for an output of `bytes`. A vector would double its capacity past `capacity_max`, and copy
/// the largest output for the sake of one more byte.
fn reserve(out: &mut Vec<u8>, bytes: usize, capacity_max: usize) {
    if bytes > out.capacity() {
        let capacity = out.capacity().saturating_mul(2).min(capacity_max).max(bytes);
        out.reserve_exact(capacity - out.len());
    }
}

/// Appends a whole stream to `out`.
#[cfg(feature = "protocol")]
fn read_stream(
    mut stream: impl std::io::Read,
    limit: usize,
    out: &mut Vec<u8>,
) -> Result<(), DecompressError> {
    use std::io::Read;

    const READ_BYTES_MIN: usize = 1 << 10;
    while out.len() < limit {
        reserve(out, limit.min(out.len() + READ_BYTES_MIN), limit);
        let room = limit.min(out.capacity()) - out.len();
        let read = stream.by_ref().take(room as u64).read_to_end(out);
        if read.map_err(|_| DecompressError::Corrupt)? < room {
            return Ok(());
        }
    }
    match stream.read(&mut [0]) {
        Ok(0) => Ok(()),
        Ok(_) => Err(DecompressError::TooLarge),
        Err(_) => Err(DecompressError::Corrupt),
    }
}

/// Reads every frame. The thread keeps its context, because creating one takes longer than decoding a small batch.
#[cfg(feature = "protocol")]
fn zstd(compressed: &[u8], limit: usize) -> Result<Vec<u8>, DecompressError> {
    use zstd::zstd_safe::DCtx;

    /// One batch with a large window must not leave that memory with the thread.
    const KEPT_BYTES_MAX: usize = 4 << 20;
    std::thread_local! {
        /// Only a context that has reached the end of a frame is kept, so it has no state.
        static CONTEXT: core::cell::Cell<Option<DCtx<'static>>> = const { core::cell::Cell::new(None) };
    }
    let mut context = CONTEXT.take().unwrap_or_default();
    let mut out = Vec::new();
    let decoder = zstd::stream::read::Decoder::with_context(compressed, &mut context);
    read_stream(decoder, limit, &mut out)?;
    if context.sizeof() <= KEPT_BYTES_MAX {
        CONTEXT.set(Some(context));
    }
    Ok(out)
}

/// Reads every member and ignores other trailing bytes, like Java's `GZIPInputStream`. Consumers
/// also read every member, so records in a later one must be validated.
#[cfg(feature = "protocol")]
fn gzip(compressed: &[u8], limit: usize) -> Result<Vec<u8>, DecompressError> {
    const MAGIC: &[u8] = &[0x1f, 0x8b];
    let mut out = Vec::new();
    let mut decoder = flate2::bufread::GzDecoder::new(compressed);
    loop {
        read_stream(&mut decoder, limit, &mut out)?;
        let rest = *decoder.get_ref();
        if !rest.starts_with(MAGIC) {
            return Ok(out);
        }
        decoder.reset(rest);
    }
}

const XERIAL_MAGIC: &[u8] = &[0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
/// Magic, version and compatible version.
const XERIAL_HEADER_LENGTH: usize = 16;
/// A snappy element expands to at most 64 bytes and is at least two bytes long.
const SNAPPY_BYTES_PER_BYTE_MAX: usize = 64;

fn snappy(compressed: &[u8], limit: usize) -> Result<Vec<u8>, DecompressError> {
    let mut out = Vec::new();
    if !compressed.starts_with(XERIAL_MAGIC) {
        snappy_block(compressed, limit, &mut out)?;
        return Ok(out);
    }
    let mut rest = compressed.get(XERIAL_HEADER_LENGTH..).ok_or(DecompressError::Corrupt)?;
    while !rest.is_empty() {
        let (length, after) = rest.split_first_chunk::<4>().ok_or(DecompressError::Corrupt)?;
        let length = u32::from_be_bytes(*length) as usize;
        let (block, after) = after.split_at_checked(length).ok_or(DecompressError::Corrupt)?;
        snappy_block(block, limit, &mut out)?;
        rest = after;
    }
    Ok(out)
}

fn snappy_block(block: &[u8], limit: usize, out: &mut Vec<u8>) -> Result<(), DecompressError> {
    let claimed = snap::raw::decompress_len(block).map_err(|_| DecompressError::Corrupt)?;
    if claimed > block.len().saturating_mul(SNAPPY_BYTES_PER_BYTE_MAX) {
        return Err(DecompressError::Corrupt);
    }
    let start = out.len();
    if start.saturating_add(claimed) > limit {
        return Err(DecompressError::TooLarge);
    }
    reserve(out, start + claimed, limit);
    out.resize(start + claimed, 0);
    let target = out.get_mut(start..).ok_or(DecompressError::Corrupt)?;
    snap::raw::Decoder::new().decompress(block, target).map_err(|_| DecompressError::Corrupt)?;
    Ok(())
}

const LZ4_MAGIC: u32 = 0x184D_2204;
const LZ4_VERSION_MASK: u8 = 0xC0;
const LZ4_VERSION: u8 = 0x40;
const LZ4_BLOCKS_INDEPENDENT: u8 = 0x20;
const LZ4_BLOCK_CHECKSUM: u8 = 0x10;
const LZ4_CONTENT_SIZE: u8 = 0x08;
const LZ4_CONTENT_CHECKSUM: u8 = 0x04;
const LZ4_RESERVED_FLAG: u8 = 0x02;
const LZ4_DICTIONARY: u8 = 0x01;
const LZ4_RESERVED_DESCRIPTOR_BITS: u8 = 0x8f;
const LZ4_RAW_BLOCK: u32 = 0x8000_0000;
/// One byte of an LZ4 block expands to at most 255 bytes.
const LZ4_BYTES_PER_BYTE_MAX: usize = 255;
/// The largest output buffer that is cheaper to fill with zeros than to measure the block.
const LZ4_UNMEASURED_BYTES_MAX: usize = 64 << 10;
/// The length of a match whose length field is zero.
const LZ4_MATCH_BYTES_MIN: usize = 4;

fn xxh32(bytes: &[u8]) -> u32 {
    XxHash32::oneshot(0, bytes)
}

/// The header of an LZ4 frame.
struct Lz4Header {
    flags: u8,
    block_max: usize,
    /// Whether its checksum is right and no reserved bit is set.
    is_valid: bool,
}

impl Lz4Header {
    /// Returns `None` if the frame cannot be decoded.
    fn read(frame: &mut &[u8]) -> Option<Self> {
        let magic = frame.try_get_u32_le().ok()?;
        let start = *frame;
        let flags = frame.try_get_u8().ok()?;
        let descriptor = frame.try_get_u8().ok()?;
        let size_code = (descriptor >> 4) & 0x07;
        if magic != LZ4_MAGIC
            || flags & LZ4_VERSION_MASK != LZ4_VERSION
            || flags & LZ4_BLOCKS_INDEPENDENT == 0
            || flags & LZ4_DICTIONARY != 0
            || size_code < 4
        {
            return None;
        }
        if flags & LZ4_CONTENT_SIZE != 0 {
            frame.try_get_u64_le().ok()?;
        }
        let checksum = (xxh32(&start[..start.len() - frame.len()]) >> 8) as u8;
        let is_valid = frame.try_get_u8().ok()? == checksum
            && flags & LZ4_RESERVED_FLAG == 0
            && descriptor & LZ4_RESERVED_DESCRIPTOR_BITS == 0;
        Some(Self { flags, block_max: 1 << (8 + 2 * size_code), is_valid })
    }
}

/// Decompresses one LZ4 frame.
fn lz4(mut rest: &[u8], limit: usize, framing: Framing) -> Result<Vec<u8>, DecompressError> {
    let is_strict = framing == Framing::Strict;
    let header = Lz4Header::read(&mut rest).ok_or(DecompressError::Corrupt)?;
    if is_strict && !header.is_valid {
        return Err(DecompressError::Corrupt);
    }
    let mut out = Vec::new();
    loop {
        let word = rest.try_get_u32_le().map_err(|_| DecompressError::Corrupt)?;
        if word == 0 {
            break;
        }
        let length = (word & !LZ4_RAW_BLOCK) as usize;
        let block = rest.split_off(..length).ok_or(DecompressError::Corrupt)?;
        // Kafka's reader takes an empty block for the end of the frame.
        if length > header.block_max || (is_strict && length == 0) {
            return Err(DecompressError::Corrupt);
        }
        if header.flags & LZ4_BLOCK_CHECKSUM != 0 {
            let checksum = rest.try_get_u32_le().map_err(|_| DecompressError::Corrupt)?;
            if is_strict && checksum != xxh32(block) {
                return Err(DecompressError::Corrupt);
            }
        }
        if word & LZ4_RAW_BLOCK == 0 {
            lz4_block(block, header.block_max, limit, &mut out)?;
        } else if out.len().saturating_add(length) > limit {
            return Err(DecompressError::TooLarge);
        } else {
            let end = out.len() + length;
            reserve(&mut out, end, limit);
            out.extend_from_slice(block);
        }
    }
    // Kafka reads the content checksum, but does not verify it.
    if is_strict && header.flags & LZ4_CONTENT_CHECKSUM != 0 && rest.len() < 4 {
        return Err(DecompressError::Corrupt);
    }
    Ok(out)
}

fn lz4_block(
    block: &[u8],
    block_max: usize,
    limit: usize,
    out: &mut Vec<u8>,
) -> Result<(), DecompressError> {
    let start = out.len();
    let mut capacity = block_max.min(block.len().saturating_mul(LZ4_BYTES_PER_BYTE_MAX));
    // Some clients declare blocks of 4 MiB for batches of any size.
    if capacity > LZ4_UNMEASURED_BYTES_MAX {
        capacity = capacity.min(lz4_decompressed_size(block).ok_or(DecompressError::Corrupt)?);
    }
    // An unmeasured block may turn out to be smaller.
    let (end, end_max) = (start + capacity, limit.saturating_add(LZ4_UNMEASURED_BYTES_MAX));
    if end > end_max {
        return Err(DecompressError::TooLarge);
    }
    reserve(out, end, end_max);
    out.resize(end, 0);
    let target = out.get_mut(start..).ok_or(DecompressError::Corrupt)?;
    let written =
        lz4_flex::block::decompress_into(block, target).map_err(|_| DecompressError::Corrupt)?;
    out.truncate(start.saturating_add(written));
    if out.len() > limit { Err(DecompressError::TooLarge) } else { Ok(()) }
}

/// Adds up the literals and matches of a block. Returns `None` if the block is truncated.
fn lz4_decompressed_size(mut block: &[u8]) -> Option<usize> {
    let mut size = 0_usize;
    loop {
        let token = *block.split_off_first()?;
        let literals = lz4_length(token >> 4, &mut block)?;
        block = block.get(literals..)?;
        size = size.checked_add(literals)?;
        if block.is_empty() {
            return Some(size);
        }
        (_, block) = block.split_first_chunk::<2>()?;
        size = size.checked_add(lz4_length(token & 0x0f, &mut block)? + LZ4_MATCH_BYTES_MIN)?;
    }
}

/// Reads a length whose first four bits are in the token.
fn lz4_length(first: u8, block: &mut &[u8]) -> Option<usize> {
    let mut length = usize::from(first);
    let mut continues = first == 0x0f;
    while continues {
        let byte = *block.split_off_first()?;
        (length, continues) = (length + usize::from(byte), byte == u8::MAX);
    }
    Some(length)
}

#[cfg(test)]
mod tests {
    use std::vec;

    use kacrab_protocol::compression as kacrab;
    use proptest::prelude::*;

    use super::*;

    fn decompress(
        codec: Compression,
        bytes: &[u8],
        limit: usize,
    ) -> Result<Vec<u8>, DecompressError> {
        super::decompress(codec, bytes, limit, Framing::Strict)
    }

    const CODECS: [(Compression, kacrab::Compression); 4] = [
        (Compression::Gzip, kacrab::Compression::Gzip),
        (Compression::Zstd, kacrab::Compression::Zstd),
        (Compression::Snappy, kacrab::Compression::None),
        (Compression::Lz4, kacrab::Compression::None),
    ];

    fn compress(codec: Compression, with: kacrab::Compression, bytes: &[u8]) -> Vec<u8> {
        match codec {
            Compression::Snappy => xerial(bytes),
            Compression::Lz4 => lz4_frame(bytes),
            _ => with.compress(bytes).expect("compresses"),
        }
    }

    fn xerial(bytes: &[u8]) -> Vec<u8> {
        let mut out = XERIAL_MAGIC.to_vec();
        out.extend_from_slice(&[0, 0, 0, 1, 0, 0, 0, 1]);
        for block in bytes.chunks(1 << 15) {
            let compressed = snap::raw::Encoder::new().compress_vec(block).expect("compresses");
            out.extend_from_slice(&(compressed.len() as u32).to_be_bytes());
            out.extend_from_slice(&compressed);
        }
        out
    }

    /// Builds a frame as librdkafka does: with the content size and 64 KiB blocks.
    fn lz4_frame(bytes: &[u8]) -> Vec<u8> {
        let mut out = LZ4_MAGIC.to_le_bytes().to_vec();
        out.extend_from_slice(&[0x60 | LZ4_CONTENT_SIZE, 0x40]);
        out.extend_from_slice(&(bytes.len() as u64).to_le_bytes());
        out.push((xxh32(&out[4..]) >> 8) as u8);
        for block in bytes.chunks(1 << 16) {
            let compressed = lz4_flex::block::compress(block);
            out.extend_from_slice(&(compressed.len() as u32).to_le_bytes());
            out.extend_from_slice(&compressed);
        }
        out.extend_from_slice(&[0; 4]);
        out
    }

    #[test]
    fn every_codec_round_trips() {
        for bytes in [vec![], b"verdict".to_vec(), vec![7; 200_000]] {
            for (codec, with) in CODECS {
                let compressed = compress(codec, with, &bytes);
                assert_eq!(decompress(codec, &compressed, 200_000), Ok(bytes.clone()), "{codec:?}");
            }
        }
    }

    #[test]
    fn every_codec_enforces_output_limit() {
        for (codec, with) in CODECS {
            let compressed = compress(codec, with, &vec![7; 200_000]);
            assert_eq!(
                decompress(codec, &compressed, 199_999),
                Err(DecompressError::TooLarge),
                "{codec:?}"
            );
        }
    }

    #[test]
    fn no_codec_doubles_its_buffer_past_the_limit() {
        const LIMIT: usize = 300_000;
        for (codec, with) in CODECS {
            let out = decompress(codec, &compress(codec, with, &vec![7; LIMIT]), LIMIT).unwrap();
            assert!(out.capacity() <= LIMIT + LZ4_UNMEASURED_BYTES_MAX, "{codec:?}");
        }
    }

    #[test]
    fn concatenated_streams_are_read_whole_within_one_limit() {
        for (codec, with) in &CODECS[..2] {
            let both = [b"ver", b"dic"].map(|part| compress(*codec, *with, part)).concat();
            assert_eq!(decompress(*codec, &both, 6), Ok(b"verdic".to_vec()), "{codec:?}");
            assert_eq!(decompress(*codec, &both, 5), Err(DecompressError::TooLarge), "{codec:?}");
            let truncated = &both[..both.len() - 1];
            assert_eq!(
                decompress(*codec, truncated, 6),
                Err(DecompressError::Corrupt),
                "{codec:?}"
            );
        }
    }

    #[test]
    fn failed_zstd_batch_does_not_affect_the_next() {
        let bytes: Vec<u8> = (0..300_000_u32).map(|it| (it % 251) as u8).collect();
        let whole = compress(Compression::Zstd, kacrab::Compression::Zstd, &bytes);
        for (input, limit) in [(&whole[..whole.len() / 2], bytes.len()), (&whole[..], 1_000)] {
            assert!(decompress(Compression::Zstd, input, limit).is_err());
            assert!(decompress(Compression::Zstd, &whole, bytes.len()) == Ok(bytes.clone()));
        }
    }

    #[test]
    fn padding_after_the_last_gzip_member_is_ignored() {
        let mut padded = kacrab::Compression::Gzip.compress(b"verdict").expect("compresses");
        padded.extend([0; 8]);
        assert_eq!(decompress(Compression::Gzip, &padded, 100), Ok(b"verdict".to_vec()));
    }

    /// Builds an LZ4 frame whose one block is "verdict".
    fn raw_lz4_frame(header: &[u8], after_block: &[u8], after_end: &[u8]) -> Vec<u8> {
        let checksum = [(xxh32(header) >> 8) as u8];
        let block = (7 | LZ4_RAW_BLOCK).to_le_bytes();
        let magic = LZ4_MAGIC.to_le_bytes();
        [&magic, header, &checksum, &block, b"verdict", after_block, &[0; 4], after_end].concat()
    }

    #[test]
    fn lz4_frame_with_every_checksum_is_accepted() {
        let checksum = xxh32(b"verdict").to_le_bytes();
        let frame = raw_lz4_frame(&[0x7c, 0x40, 7, 0, 0, 0, 0, 0, 0, 0], &checksum, &checksum);
        assert_eq!(decompress(Compression::Lz4, &frame, 7), Ok(b"verdict".to_vec()));
    }

    #[test]
    fn frame_that_stops_a_consumer_is_readable_only_if_it_is_already_stored() {
        let mut header_checksum = raw_lz4_frame(&[0x60, 0x40], &[], &[]);
        header_checksum[6] = 0x1a;
        for (fault, frame) in [
            ("header checksum", header_checksum),
            ("block checksum", raw_lz4_frame(&[0x70, 0x40], &[1; 4], &[])),
            ("no content checksum", raw_lz4_frame(&[0x64, 0x40], &[], &[])),
            ("reserved flag", raw_lz4_frame(&[0x62, 0x40], &[], &[])),
            ("reserved size bit", raw_lz4_frame(&[0x60, 0x41], &[], &[])),
            ("empty block", raw_lz4_frame(&[0x60, 0x40], &[0, 0, 0, 0x80], &[])),
        ] {
            assert_eq!(
                decompress(Compression::Lz4, &frame, 7),
                Err(DecompressError::Corrupt),
                "{fault}"
            );
            let stored = super::decompress(Compression::Lz4, &frame, 7, Framing::Lenient);
            assert_eq!(stored, Ok(b"verdict".to_vec()), "{fault}");
        }
    }

    #[test]
    fn unframed_snappy_is_read_as_one_block() {
        let compressed = snap::raw::Encoder::new().compress_vec(b"verdict").expect("compresses");
        assert_eq!(decompress(Compression::Snappy, &compressed, 100), Ok(b"verdict".to_vec()));
    }

    #[test]
    fn oversized_snappy_block_is_rejected_before_allocation() {
        let claim = [0xff, 0xff, 0xff, 0xff, 0x0f, 0];
        assert_eq!(
            decompress(Compression::Snappy, &claim, usize::MAX),
            Err(DecompressError::Corrupt)
        );
    }

    #[test]
    fn lz4_buffer_does_not_depend_on_the_declared_block_size() {
        let bytes: Vec<u8> = (0..20_000_u32).flat_map(|n| (n % 5_000).to_le_bytes()).collect();
        let block = lz4_flex::block::compress(&bytes);
        let mut out = Vec::new();
        lz4_block(&block, 4 << 20, usize::MAX, &mut out).expect("decompresses");
        assert!(out == bytes);
        assert_eq!(out.capacity(), bytes.len());
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: proptest::test_runner::RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        #[test]
        fn lz4_size_equals_that_of_the_decoder(
            runs in prop::collection::vec((any::<u8>(), prop_oneof![9 => 1..2_usize, 1 => 1..900_usize]), 0..200),
            change in prop::option::of(any::<(prop::sample::Index, u8)>()),
        ) {
            let bytes: Vec<u8> = runs.iter().flat_map(|(byte, count)| vec![*byte; *count]).collect();
            let mut block = lz4_flex::block::compress(&bytes);
            if let Some((index, byte)) = change {
                *index.get_mut(&mut block) = byte;
            }
            match lz4_flex::block::decompress_into(&block, &mut vec![0; 1 << 20]) {
                Ok(size) => prop_assert_eq!(lz4_decompressed_size(&block), Some(size)),
                Err(_) => prop_assert!(change.is_some()),
            }
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
            for (codec, _) in CODECS {
                let _ = decompress(codec, &bytes, 1 << 20);
            }
            let _ = lz4_decompressed_size(&bytes);
            let mut framed = XERIAL_MAGIC.to_vec();
            framed.extend_from_slice(&[0, 0, 0, 1, 0, 0, 0, 1]);
            framed.extend_from_slice(&bytes);
            let _ = decompress(Compression::Snappy, &framed, 1 << 20);
            let mut framed = LZ4_MAGIC.to_le_bytes().to_vec();
            framed.extend_from_slice(&[0x60, 0x40, 0x82]);
            framed.extend_from_slice(&bytes);
            let _ = decompress(Compression::Lz4, &framed, 1 << 20);
        }
    }
}
