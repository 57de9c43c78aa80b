//! Reads and decodes requests within the memory limit.
//!
//! A request reserves memory for its frame as the bytes arrive, regardless of its length prefix. Before it
//! is decoded, it reserves the memory for everything that the broker builds from it.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, timeout};
use verdict_core::batch::{BatchErrorReason, ValidatedRecords};
use verdict_core::wire::{CheckedRequest, DecodedRequest, Request};

use super::close_reason::CloseReason;
use super::oversized_produce::DiscardedSets;
use super::{Connection, OWN_MEMORY_BYTES, OWN_REQUEST_BYTES_MAX, QueuedRequest, transfer_timeout};
use crate::network::memory_pool::{MemoryPool, MemoryReservation};
use crate::network::slow_peer::{ProgressWindow, WINDOW};

/// A request whose frame has arrived, and that waits for the memory to be decoded.
pub(super) struct UndecodedRequest<'s> {
    checked: CheckedRequest,
    length: usize,
    reservation: MemoryReservation<'s>,
    /// The memory of the frame alone, if `reservation` has moved to the pool for descriptions.
    frame_reservation: Option<MemoryReservation<'s>>,
    /// The memory that needs no reservation.
    own_bytes: usize,
    /// Whether a batch is known to decompress to more than a thread may use without a reservation.
    has_large_batch: bool,
    discarded: DiscardedSets,
}

fn has_large_batch(decoded: &DecodedRequest) -> bool {
    let Request::Produce(produce) = &decoded.request else { return false };
    produce.topics.iter().flat_map(|topic| &topic.partitions).any(|(_, records)| {
        matches!(records, ValidatedRecords::Fault(it) if it.reason == BatchErrorReason::DecompressedTooLarge)
    })
}

const fn is_wide_description(request: &Request) -> bool {
    request.describes_state() && !request.is_narrow_description()
}

impl<'s> Connection<'s> {
    /// Reads the next request when none is in flight.
    pub(super) async fn read_request(&mut self) -> Result<QueuedRequest<'s>, CloseReason> {
        if self.undecoded.is_none() {
            let length = self.next_length().await?;
            self.receive(length).await?;
        }
        self.decode().await
    }

    /// Reads the next request while others are in flight. Neither the idle timeout nor shutdown
    /// interrupts this, so that the pending responses are still sent. Cancel safe.
    pub(super) async fn read_ahead(&mut self) -> Result<QueuedRequest<'s>, CloseReason> {
        if self.undecoded.is_none() {
            let length = self.frames.length(&mut self.stream).await?.ok_or(CloseReason::Peer)?;
            if length > self.context.frame_bytes_max {
                // Reading it cannot be cancelled, so it waits until no response is pending.
                std::future::pending::<()>().await;
            }
            self.receive(length).await?;
        }
        self.decode().await
    }

    /// Reads a frame and checks it against its schema. Cancel safe if the frame fits into the memory.
    async fn receive(&mut self, length: usize) -> Result<(), CloseReason> {
        let context = self.context;
        let is_own = self.in_flight_bytes == 0 && length <= OWN_REQUEST_BYTES_MAX;
        let pool = if is_own { &context.small_request_pool } else { &context.request_pool };
        let own_bytes = if is_own { OWN_MEMORY_BYTES } else { 0 };
        let mut discarded = DiscardedSets::default();
        let (frame, reservation) = if length > context.frame_bytes_max {
            Box::pin(self.oversized_frame(length, &mut discarded)).await?
        } else {
            self.next_frame(length, pool, own_bytes).await?
        };
        let length = frame.len();
        let checked = CheckedRequest::new(frame, &context.limits)?;
        self.last_header = Some(checked.header.clone());
        let bytes_max = context.frame_bytes_max.saturating_mul(2);
        if checked.memory_bytes > bytes_max {
            return Err(CloseReason::ExceedsMemory { bytes: checked.memory_bytes, bytes_max });
        }
        self.undecoded = Some(UndecodedRequest {
            checked,
            length,
            reservation,
            frame_reservation: None,
            own_bytes,
            has_large_batch: false,
            discarded,
        });
        Ok(())
    }

    /// Waits for the memory of the request that has been received, and decodes it. Cancel safe.
    async fn decode(&mut self) -> Result<QueuedRequest<'s>, CloseReason> {
        let context = self.context;
        loop {
            let next = self.undecoded.as_mut().expect("a frame has been received");
            let bytes = next.checked.memory_bytes.saturating_sub(next.own_bytes);
            let limits =
                if next.has_large_batch { &context.limits } else { &context.uncharged_limits };
            let decompressed_bytes =
                if next.has_large_batch { limits.screen.max_decompressed_batch_bytes } else { 0 };
            next.reservation.grow_to(bytes + decompressed_bytes).await;
            let mut next = self.undecoded.take().expect("it was just used");
            let mut decoded = next.checked.decode(limits)?;
            if next.has_large_batch {
                next.reservation.shrink_to(bytes);
            } else if has_large_batch(&decoded) {
                // The small pool must not wait for the decompression.
                if next.own_bytes > 0 {
                    next.reservation = context.request_pool.empty_reservation();
                }
                self.undecoded = Some(UndecodedRequest { has_large_batch: true, ..next });
                continue;
            } else if bytes > 0
                && next.frame_reservation.is_none()
                && is_wide_description(&decoded.request)
            {
                let moved = context.description_pool.empty_reservation();
                let mut frame = std::mem::replace(&mut next.reservation, moved);
                frame.shrink_to(next.length.saturating_sub(next.own_bytes));
                self.undecoded = Some(UndecodedRequest { frame_reservation: Some(frame), ..next });
                continue;
            }
            next.discarded.mark_in(&mut decoded.request);
            let UndecodedRequest { length, reservation, .. } = next;
            let size_class = self.classifier.classify(&decoded.request, length as u64);
            return Ok(QueuedRequest { decoded, length, size_class, reservation });
        }
    }

    /// Reads a frame of the given length, reserving memory from a pool as it arrives, apart from its first
    /// `own_bytes`. Cancel safe.
    pub(super) async fn next_frame(
        &mut self,
        length: usize,
        pool: &'s MemoryPool,
        own_bytes: usize,
    ) -> Result<(Bytes, MemoryReservation<'s>), CloseReason> {
        let mut reservation = pool.empty_reservation();
        let mut reading = Duration::ZERO;
        let mut progress = ProgressWindow::default();
        loop {
            let missing = self.frames.missing(length);
            let arrived = length.saturating_sub(missing);
            reservation
                .grow_to((arrived + self.frames.step(length)).saturating_sub(own_bytes))
                .await;
            if missing == 0 {
                break;
            }
            let start = Instant::now();
            let read = self.frames.read_some(&mut self.stream, length);
            if let Ok(read) = timeout(WINDOW, read).await {
                read?;
            }
            reading += start.elapsed();
            let is_blocking_others =
                length > own_bytes && progress.was_slow(reading, arrived) && pool.has_waiters();
            if is_blocking_others || reading > transfer_timeout(arrived) {
                return Err(CloseReason::SlowPeer);
            }
        }
        Ok((self.frames.take(length), reservation))
    }
}
