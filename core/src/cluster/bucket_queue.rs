//! Decides when a driver starts a bucket operation, and how long it waits for the response.
//!
//! The server and the simulator both run their operations through a [`BucketQueue`]. The node
//! retries an operation that fails or times out.

use alloc::collections::{BTreeMap, VecDeque};

use super::bucket::{BucketOp, BucketTicket};

/// The maximum number of PUTs in flight. The same limit applies to all other operations combined,
/// so that reads do not delay commits.
const IN_FLIGHT_MAX: usize = 64;
/// The bounds of the time that an operation may go without progress.
const IDLE_TIMEOUT_MS_MIN: u64 = 1_000;
const IDLE_TIMEOUT_MS_MAX: u64 = 10_000;

/// An operation that the driver must start now.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StartedBucketOp {
    /// The id to pass to [`BucketQueue::complete`] and to the node.
    pub ticket: BucketTicket,
    /// The operation.
    pub op: BucketOp,
    /// The bytes that the link transfers in this direction until the operation is complete, if all
    /// operations in flight get an equal share.
    pub shared_bytes: u64,
    /// The timeout. For a GET or a LIST, whose size is unknown, it applies to each part of the
    /// response.
    pub timeout_ms: u64,
}

/// The operations that transfer data in one direction.
#[derive(Clone, Debug, Default)]
struct Direction {
    waiting: VecDeque<(BucketTicket, BucketOp)>,
    /// The size of each operation in flight.
    in_flight: BTreeMap<BucketTicket, u64>,
}

/// The bucket operations of a broker that are waiting or in flight.
#[derive(Clone, Debug)]
pub struct BucketQueue {
    idle_timeout_ms: u64,
    puts: Direction,
    others: Direction,
}

impl BucketQueue {
    /// The lowest rate, in each direction, at which transfers complete before their timeout.
    pub const BYTES_PER_SECOND_MIN: u64 = 256 * 1024;

    /// Creates the queue of a broker. Its timeout is a third of the lease, which leaves time for a
    /// retry.
    #[must_use]
    pub fn new(lease_ms: u64) -> Self {
        Self {
            idle_timeout_ms: (lease_ms / 3).clamp(IDLE_TIMEOUT_MS_MIN, IDLE_TIMEOUT_MS_MAX),
            puts: Direction::default(),
            others: Direction::default(),
        }
    }

    /// Returns the timeout of an operation that transfers no data.
    #[must_use]
    pub const fn idle_timeout_ms(&self) -> u64 {
        self.idle_timeout_ms
    }

    /// Returns the time that a transfer of this many bytes may take, on top of the idle timeout.
    #[must_use]
    pub const fn transfer_timeout_ms(bytes: u64) -> u64 {
        bytes.saturating_mul(1_000) / Self::BYTES_PER_SECOND_MIN
    }

    /// Adds an operation that the node has issued.
    pub fn push(&mut self, ticket: BucketTicket, op: BucketOp) {
        let is_put = matches!(op, BucketOp::Create { .. });
        let direction = if is_put { &mut self.puts } else { &mut self.others };
        direction.waiting.push_back((ticket, op));
    }

    /// Returns the next operation to start.
    pub fn poll(&mut self) -> Option<StartedBucketOp> {
        let direction = [&mut self.puts, &mut self.others]
            .into_iter()
            .find(|it| !it.waiting.is_empty() && it.in_flight.len() < IN_FLIGHT_MAX)?;
        let (ticket, op) = direction.waiting.pop_front()?;
        let size = op.known_size();
        direction.in_flight.insert(ticket, size);
        // If each timeout allowed only for its own bytes, concurrent transfers on a slow link would
        // all time out, and so would their retries.
        let shared_bytes = direction.in_flight.values().map(|&other| other.min(size)).sum();
        let timeout_ms = self.idle_timeout_ms + Self::transfer_timeout_ms(shared_bytes);
        Some(StartedBucketOp { ticket, op, shared_bytes, timeout_ms })
    }

    /// Notes that an operation has succeeded, failed or timed out.
    pub fn complete(&mut self, ticket: BucketTicket) {
        self.puts.in_flight.remove(&ticket);
        self.others.in_flight.remove(&ticket);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND_OF_BYTES: usize = BucketQueue::BYTES_PER_SECOND_MIN as usize;

    fn put(bytes: usize) -> BucketOp {
        BucketOp::Create { key: "a".into(), data: alloc::vec![alloc::vec![0; bytes].into()] }
    }

    fn start(queue: &mut BucketQueue, ticket: u64, op: BucketOp) -> Option<u64> {
        queue.push(BucketTicket(ticket), op);
        queue.poll().map(|started| started.timeout_ms)
    }

    #[test]
    fn timeout_allows_for_concurrent_transfers() {
        let mut queue = BucketQueue::new(3_000);
        assert_eq!(start(&mut queue, 1, put(4 * SECOND_OF_BYTES)), Some(5_000));
        assert_eq!(start(&mut queue, 2, put(4 * SECOND_OF_BYTES)), Some(9_000));
    }

    #[test]
    fn small_put_keeps_a_short_timeout_next_to_a_large_one() {
        let mut queue = BucketQueue::new(3_000);
        start(&mut queue, 1, put(40 * SECOND_OF_BYTES));
        assert_eq!(start(&mut queue, 2, put(100)), Some(1_000));
    }

    #[test]
    fn timeout_of_a_ranged_read_grows_with_its_length() {
        let read = BucketOp::Read { key: "a".into(), position: 0, length: 1 << 20 };
        assert_eq!(start(&mut BucketQueue::new(3_000), 1, read), Some(5_000));
    }

    #[test]
    fn operation_over_the_limit_starts_when_another_completes() {
        let mut queue = BucketQueue::new(3_000);
        for ticket in 0..IN_FLIGHT_MAX as u64 {
            assert!(start(&mut queue, ticket, put(1)).is_some());
        }
        assert_eq!(start(&mut queue, 99, put(1)), None);
        queue.complete(BucketTicket(3));
        assert_eq!(queue.poll().map(|started| started.ticket), Some(BucketTicket(99)));
    }

    #[test]
    fn reads_in_flight_do_not_delay_a_put() {
        let mut queue = BucketQueue::new(3_000);
        for ticket in 0..2 * IN_FLIGHT_MAX as u64 {
            start(&mut queue, ticket, BucketOp::Get { key: "a".into() });
        }
        assert!(start(&mut queue, 999, put(1)).is_some());
    }
}
