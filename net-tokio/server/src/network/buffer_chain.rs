//! A response that consists of several buffers, for vectored writes.

use std::io::IoSlice;

use bytes::{Buf, Bytes};

/// A sequence of buffers that implements `Buf`. The first is empty only if no bytes remain.
pub(crate) struct BufferChain {
    rest: std::vec::IntoIter<Bytes>,
    first: Bytes,
}

impl BufferChain {
    pub(crate) fn new(buffers: Vec<Bytes>) -> Self {
        let mut buffers = Self { rest: buffers.into_iter(), first: Bytes::new() };
        buffers.skip_empty();
        buffers
    }

    fn skip_empty(&mut self) {
        while self.first.is_empty() {
            match self.rest.next() {
                Some(next) => self.first = next,
                None => return,
            }
        }
    }
}

impl Buf for BufferChain {
    fn remaining(&self) -> usize {
        self.first.len() + self.rest.as_slice().iter().map(Bytes::len).sum::<usize>()
    }

    fn has_remaining(&self) -> bool {
        !self.first.is_empty()
    }

    fn chunk(&self) -> &[u8] {
        &self.first
    }

    fn advance(&mut self, mut count: usize) {
        while count > 0 {
            let step = count.min(self.first.len());
            assert!(step > 0, "advanced past the end of the response");
            self.first.advance(step);
            count -= step;
            self.skip_empty();
        }
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        let rest = self.rest.as_slice().iter();
        let all = std::iter::once(&self.first).chain(rest).filter(|buffer| !buffer.is_empty());
        let mut count = 0;
        for (slice, buffer) in slices.iter_mut().zip(all) {
            *slice = IoSlice::new(buffer);
            count += 1;
        }
        count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chain_yields_the_same_bytes_for_any_step_size() {
        let buffers =
            || BufferChain::new(["", "ab", "", "c", "defg", ""].map(Bytes::from).to_vec());
        for step in 1..=7 {
            let (mut buffers, mut seen) = (buffers(), Vec::new());
            while buffers.has_remaining() {
                let mut slices = [IoSlice::new(&[]); 2];
                let filled = buffers.chunks_vectored(&mut slices);
                let offered: Vec<u8> =
                    slices[..filled].iter().flat_map(|slice| slice.iter().copied()).collect();
                let taken = step.min(offered.len());
                seen.extend_from_slice(&offered[..taken]);
                buffers.advance(taken);
            }
            assert_eq!(seen, b"abcdefg", "step size {step}");
        }
    }
}
