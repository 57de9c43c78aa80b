//! Generates topic, member and session ids by hashing a counter with entropy from the driver. The
//! core therefore needs no random numbers, and each run of a node generates different ids.

use crate::types::TopicId;

/// A generator of 128-bit ids in Kafka's format: version 4 UUIDs that are not reserved and whose
/// base64 form does not start with `-`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct IdGenerator {
    entropy: u128,
    counter: u64,
}

impl IdGenerator {
    /// Creates a generator from `entropy`, which must differ for each run of a node.
    #[must_use]
    pub const fn new(entropy: u128) -> Self {
        Self { entropy, counter: 0 }
    }

    /// Returns the next id. A version 4 UUID is never one of the reserved ids (0 and 1).
    pub fn next_id(&mut self) -> TopicId {
        loop {
            let id = self.next_uuid();
            // 62 is `-` in URL-safe base64. Command-line tools would parse such an id as an option.
            if id >> 122 != 62 {
                return TopicId(id);
            }
        }
    }

    fn next_uuid(&mut self) -> u128 {
        self.counter = self.counter.wrapping_add(1);
        let left = (self.entropy >> 64) as u64;
        let right = self.entropy as u64;
        let high = splitmix64(splitmix64(left ^ self.counter).wrapping_add(right));
        let low = splitmix64(splitmix64(right.wrapping_add(self.counter)) ^ high);
        let bits = (u128::from(high) << 64) | u128::from(low);
        let version_4 = (bits & !(0xf << 76)) | (0x4 << 76);
        (version_4 & !(0b11 << 62)) | (0b10 << 62)
    }
}

const fn splitmix64(seed: u64) -> u64 {
    let mut z = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;
    use alloc::string::ToString;

    use super::*;

    #[test]
    fn ids_are_unique_v4_uuids_without_leading_dash() {
        let mut seen = BTreeSet::new();
        for entropy in 0..20 {
            let mut ids = IdGenerator::new(entropy);
            for _ in 0..500 {
                let id = ids.next_id();
                assert!(seen.insert(id));
                assert_eq!(id.0 >> 76 & 0xf, 4);
                assert_eq!(id.0 >> 62 & 0b11, 0b10);
                assert!(!id.to_kafka().to_string().starts_with('-'));
            }
        }
    }
}
