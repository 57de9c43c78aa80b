//! Reads a journal file in pieces, for tools whose memory must not grow with the file.

use bytes::Bytes;

use super::end_marker::TRAILER_BYTES;
use super::frame::{FrameScanResult, FrameScanner, JournalFrame};
use super::search::search;

/// The length of a read.
const PIECE_BYTES: u32 = 1 << 20;

/// Reads the given position and length of a file. The result is shorter only at the end of the file.
pub type ReadAt<'a, E> = dyn FnMut(u64, u32) -> Result<Bytes, E> + 'a;

/// Reads each byte of a journal file at most once, in order.
pub struct JournalReader<'a, E> {
    read: &'a mut ReadAt<'a, E>,
    piece_bytes: u32,
    scanner: FrameScanner,
    /// The position after the last read.
    read_end: u64,
    is_at_end: bool,
}

impl<'a, E> JournalReader<'a, E> {
    /// Creates a reader whose first frame is at `position`.
    pub fn new(read: &'a mut ReadAt<'a, E>, position: u64) -> Self {
        let scanner = FrameScanner::default();
        Self { read, piece_bytes: PIECE_BYTES, scanner, read_end: position, is_at_end: false }
    }

    /// Returns the position after the last frame.
    #[must_use]
    pub fn position(&self) -> u64 {
        self.read_end - self.scanner.rest().len() as u64
    }

    /// Returns whether there were further bytes.
    fn read_piece(&mut self) -> Result<bool, E> {
        if self.is_at_end {
            return Ok(false);
        }
        let piece = (self.read)(self.read_end, self.piece_bytes)?;
        self.read_end += piece.len() as u64;
        self.is_at_end = piece.len() < self.piece_bytes as usize;
        self.scanner.push(piece);
        Ok(true)
    }

    /// Returns the next of the consecutive valid frames.
    ///
    /// # Errors
    /// Returns the error of a read.
    pub fn next_frame(&mut self) -> Result<Option<JournalFrame>, E> {
        loop {
            match self.scanner.next_frame() {
                FrameScanResult::JournalFrame(frame) => return Ok(Some(frame)),
                FrameScanResult::End => return Ok(None),
                FrameScanResult::More => {}
            }
            if !self.read_piece()? {
                return Ok(None);
            }
        }
    }

    /// [Searches](search) the rest of the file. Returns the last turn that it mentions, or 0, and the length of
    /// the file.
    ///
    /// # Errors
    /// Returns the error of a read.
    pub fn search_rest(mut self, accepts: impl Fn(u64) -> bool) -> Result<(u64, u64), E> {
        let mut last = 0;
        loop {
            let (start, bytes) = (self.position(), self.scanner.rest().clone());
            let found = search(&bytes, start, &accepts);
            let frames = found.runs.iter().flat_map(|run| &run.frames).map(|it| it.stamp.sequence);
            last = frames.chain(found.trailers.iter().map(|it| it.last)).fold(last, u64::max);
            // A trailer, the header of a frame or its body may continue in the next piece.
            let tail = self.read_end.saturating_sub(TRAILER_BYTES).max(start);
            let unfinished = found.unfinished.unwrap_or(tail..self.read_end + 1);
            self.scanner = FrameScanner::default();
            self.scanner.push(bytes.slice((unfinished.start.min(tail) - start) as usize..));
            drop((bytes, found.runs));
            if !self.read_piece()? {
                return Ok((last, self.read_end));
            }
            while self.read_end < unfinished.end && self.read_piece()? {}
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;
    use core::convert::Infallible;

    use proptest::prelude::*;
    use proptest::test_runner::{Config, RngSeed};

    use super::super::end_marker::WriteTrailer;
    use super::super::frame::{self, FrameStamp, JournalEntry};
    use super::*;
    use crate::types::PartitionId;

    /// Returns a file with a frame of each number of entries, and a trailer if wanted.
    fn file(sizes: &[usize], has_trailer: bool) -> Vec<u8> {
        let mut out = Vec::new();
        for (sequence, size) in (1..).zip(sizes) {
            let stamp =
                FrameStamp { generation: 1, sequence, previous: sequence - 1, follows_sync: false };
            let entries = alloc::vec![JournalEntry::Delete { id: PartitionId::METADATA }; *size];
            frame::encode(stamp, &entries, &mut out);
        }
        if has_trailer {
            let trailer = WriteTrailer { generation: 1, synced: 0, last: 99, start: 0, end: 1 };
            out.extend(trailer.encode(0, &mut bytes::BytesMut::new()));
        }
        out.concat()
    }

    fn read_all(file: &Bytes, piece_bytes: u32) -> (Vec<JournalFrame>, (u64, u64)) {
        let mut read = |position: u64, length: u32| {
            let rest = file.slice(position as usize..);
            Ok::<_, Infallible>(rest.slice(..rest.len().min(length as usize)))
        };
        let mut reader = JournalReader { piece_bytes, ..JournalReader::new(&mut read, 0) };
        let frames = core::iter::from_fn(|| reader.next_frame().unwrap()).collect();
        (frames, reader.search_rest(|_| true).unwrap())
    }

    proptest! {
        #![proptest_config(Config { rng_seed: RngSeed::Fixed(1), ..Config::default() })]

        #[test]
        fn size_of_the_pieces_does_not_change_what_a_damaged_file_yields(
            sizes in prop::collection::vec(0..20_usize, 1..8),
            has_trailer: bool,
            flipped: prop::sample::Index,
            piece_bytes in 1..300_u32,
        ) {
            let mut bytes = file(&sizes, has_trailer);
            *flipped.get_mut(&mut bytes) ^= 1;
            let bytes = Bytes::from(bytes);
            prop_assert_eq!(read_all(&bytes, piece_bytes), read_all(&bytes, u32::MAX));
        }
    }

    #[test]
    fn search_finds_the_frames_after_a_damaged_one() {
        let mut bytes = file(&[3, 3, 30], false);
        let length = bytes.len() as u64;
        bytes[150] ^= 1;
        let (frames, rest) = read_all(&bytes.into(), 64);
        assert_eq!((frames.len(), rest), (1, (3, length)));
    }
}
