//! Distinguishes a bad read from damage by reading again.
//!
//! A read is repeated if it fails its checksum. It is also repeated before a copy is made from it,
//! unless the fields that the CRC of a batch does not cover are known: the base offset and the
//! leader epoch.

use alloc::vec::Vec;

use crate::batch::{BatchHeader, ContinuityCheck};
use crate::types::Offset;

/// The number of reads after which data counts as unstable. Two of them agree if at most three are bad.
const READS_MAX: usize = 5;

/// The problem with a file or an object of which no two reads agree.
pub const UNSTABLE: &str = "returns different bytes on every read";

/// How the result of a read compares with the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Agreement {
    /// An earlier read had the same result.
    Confirmed,
    ReadAgain,
    /// Every read had another result.
    Unstable,
}

/// The results of earlier reads of the same data.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RepeatedRead<T> {
    earlier: Vec<T>,
}

impl<T> Default for RepeatedRead<T> {
    fn default() -> Self {
        Self { earlier: Vec::new() }
    }
}

impl<T: PartialEq> RepeatedRead<T> {
    /// Adds a result. Unless another read is needed, the next result begins a new comparison.
    pub fn add(&mut self, result: T) -> Agreement {
        let agreement = if self.earlier.contains(&result) {
            Agreement::Confirmed
        } else if self.earlier.len() + 1 == READS_MAX {
            Agreement::Unstable
        } else {
            self.earlier.push(result);
            return Agreement::ReadAgain;
        };
        self.earlier.clear();
        agreement
    }
}

/// Calls `read` until a result is proven by itself or equals an earlier one.
///
/// # Errors
/// Returns the first error of `read`, or that of `unstable` if the results keep differing.
pub fn read_until_confirmed<T: Clone + PartialEq, E>(
    mut read: impl FnMut() -> Result<T, E>,
    is_proven: impl Fn(&T) -> bool,
    unstable: impl FnOnce() -> E,
) -> Result<T, E> {
    let mut reads = RepeatedRead::default();
    loop {
        let result = read()?;
        if is_proven(&result) {
            return Ok(result);
        }
        match reads.add(result.clone()) {
            Agreement::Confirmed => return Ok(result),
            Agreement::ReadAgain => {}
            Agreement::Unstable => return Err(unstable()),
        }
    }
}

/// Returns the headers of the whole batches at the start of `bytes`, without verifying them.
pub fn batch_headers(mut bytes: &[u8]) -> Vec<BatchHeader> {
    let mut headers = Vec::new();
    while let Some(header) = BatchHeader::decode(bytes)
        && let Some(rest) = bytes.get(header.size().max(BatchHeader::LENGTH)..)
    {
        headers.push(header);
        bytes = rest;
    }
    headers
}

/// Returns whether a single read proves the base offsets and leader epochs of the batches that begin
/// at offset `first`. The offsets must have no gaps, and the epochs must agree with each other or with
/// `leader_epochs`, which are those of the log with their start offsets.
pub fn are_headers_proven(
    headers: &[BatchHeader],
    first: Offset,
    leader_epochs: &[(i32, Offset)],
) -> bool {
    let has_expected_epoch = |header: &BatchHeader| {
        let begun = leader_epochs.partition_point(|(_, start)| *start <= header.base_offset);
        leader_epochs[..begun].last().is_some_and(|it| it.0 == header.partition_leader_epoch)
    };
    let mut order = ContinuityCheck::new(first, true, 0, Offset::MAX);
    let is_uniform = headers.len() > 1
        && headers.iter().all(|it| it.partition_leader_epoch == headers[0].partition_leader_epoch);
    headers.iter().all(|header| order.accepts(header))
        && (is_uniform || headers.iter().all(has_expected_epoch))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn confirmed(results: impl IntoIterator<Item = u32>) -> Result<u32, &'static str> {
        let mut results = results.into_iter();
        read_until_confirmed(|| results.next().ok_or("exhausted"), |it| *it == 100, || UNSTABLE)
    }

    #[test]
    fn result_counts_once_it_is_proven_or_repeated() {
        assert_eq!(confirmed([1, 100]), Ok(100));
        assert_eq!(confirmed([1, 2, 3, 4, 1]), Ok(1));
    }

    #[test]
    fn reads_that_never_agree_are_an_error() {
        assert_eq!(confirmed(0..50), Err(UNSTABLE));
    }
}
