//! Generates random and malformed requests from a seed, for tests and fuzzing.
//!
//! [`Hostile::sound`] builds a well-formed request of any API and version from its schema. Its
//! fields refer to resources that exist on the broker under test ([`Known`]), so that it passes the
//! first checks. [`Hostile::broken`] also corrupts the request, as the network, a bug or an
//! attacker might: truncation, wrong lengths and counts, nulls, unknown tags and versions, flipped
//! bits and invalid record batches. The same seed always produces the same bytes.

mod breaks;
mod records;
mod words;

use alloc::string::String;
use alloc::vec::Vec;

use bytes::BufMut;

use self::breaks::Breaker;
use self::words::Words;
use super::apis::{ApiRange, is_flexible};
use super::shape::generate::{self, Random, Spot};

/// The resources on the broker under test that generated requests refer to.
#[derive(Clone, Debug, Default)]
pub struct Known {
    /// Topic names.
    pub topics: Vec<String>,
    /// Topic ids.
    pub topic_ids: Vec<[u8; 16]>,
    /// Group ids.
    pub groups: Vec<String>,
    /// Group member ids.
    pub members: Vec<String>,
    /// Transactional ids.
    pub transactional_ids: Vec<String>,
    /// Producer ids.
    pub producer_ids: Vec<i64>,
    /// The approximate timestamp for generated records and offset lookups, in ms.
    pub now_ms: i64,
}

/// A seeded generator of random requests.
#[derive(Clone, Debug)]
pub struct Hostile {
    random: Random,
    known: Known,
}

impl Hostile {
    /// Creates a generator for the given seed.
    #[must_use]
    pub const fn new(seed: u64, known: Known) -> Self {
        Self { random: Random(seed), known }
    }

    /// Returns a well-formed frame without its size prefix, in a random version of the API. The
    /// field values may be meaningless.
    #[must_use]
    pub fn sound(&mut self, api: &ApiRange) -> Vec<u8> {
        self.frame(api).0
    }

    /// Returns a frame without its size prefix that most likely violates its schema.
    #[must_use]
    pub fn broken(&mut self, api: &ApiRange) -> Vec<u8> {
        let (frame, spots) = self.frame(api);
        Breaker { random: &mut self.random, frame, spots }.run()
    }

    /// Returns a random element of a slice.
    ///
    /// # Panics
    ///
    /// Panics if the slice is empty.
    #[must_use]
    pub fn one_of<'t, T>(&mut self, of: &'t [T]) -> &'t T {
        &of[self.random.index(of.len())]
    }

    /// Returns a random number below `n`, which must not be 0.
    pub fn below(&mut self, n: u64) -> u64 {
        self.random.below(n)
    }

    fn frame(&mut self, api: &ApiRange) -> (Vec<u8>, Vec<Spot>) {
        let versions = u64::from((api.max - api.min).unsigned_abs()) + 1;
        let version = api.min + self.random.below(versions) as i16;
        let mut frame = Vec::new();
        frame.put_i16(api.key);
        frame.put_i16(version);
        frame.put_i32(self.random.next() as i32);
        frame.put_i16(7);
        frame.put_slice(b"hostile");
        if is_flexible(api.key, version) {
            frame.put_u8(0);
        }
        let mut words = Words { random: &mut self.random, known: &self.known };
        let (body, spots) = generate::request(api.key, version, &mut words);
        let start = frame.len();
        frame.extend_from_slice(&body);
        (frame, spots.into_iter().map(|spot| Spot { at: spot.at + start, ..spot }).collect())
    }
}
