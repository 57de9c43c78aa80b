//! Reads and decodes requests within the [budgets](verdict_core::request_memory) for their input.
//!
//! A request stays in its socket until the pipeline admits it. It is then charged for its frame as the bytes
//! arrive, regardless of its length prefix, and for its decoded form before that is built.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, timeout};
use verdict_core::batch::{BatchErrorReason, ValidatedRecords};
use verdict_core::request_memory::{self, Demand};
use verdict_core::wire::{CheckedRequest, DecodedRequest, Request, RequestClass, RequestHead};
use verdict_transport::framing::{FrameReader, READ_AHEAD_BYTES};

use super::close_reason::CloseReason;
use super::oversized_produce::DiscardedSets;
use super::{Connection, ConnectionContext, transfer_timeout};
use crate::dispatch::shared_memory::Charge;
use crate::network::slow_peer::{PeerPace, ProgressWindow, WINDOW};
use crate::network::stream::ConnectionStream;

/// The factor by which the memory for a decompression grows with each attempt.
const DECOMPRESSION_GROWTH: usize = 4;

/// A request that the pipeline has admitted. It outlives a read that is cancelled to send a response.
pub(super) struct Incoming {
    head: RequestHead,
    length: usize,
    pub(super) charge: Charge,
    stage: Stage,
    discarded: DiscardedSets,
}

enum Stage {
    Arriving,
    Checked(CheckedRequest),
    /// A batch decompresses to more than a thread may use without a charge. The next attempt allows this size.
    Decompressing(CheckedRequest, usize),
}

/// A request that can be submitted to the node.
pub(super) struct Received {
    pub(super) decoded: DecodedRequest,
    pub(super) head: RequestHead,
    pub(super) length: usize,
    pub(super) charge: Charge,
    pub(super) demand: Demand,
}

fn has_large_batch(decoded: &DecodedRequest) -> bool {
    let Request::Produce(produce) = &decoded.request else { return false };
    produce.topics.iter().flat_map(|topic| &topic.partitions).any(|(_, records)| {
        matches!(records, ValidatedRecords::Fault(it) if it.reason == BatchErrorReason::DecompressedTooLarge)
    })
}

const fn check_size(bytes: usize, bytes_max: usize) -> Result<(), CloseReason> {
    if bytes > bytes_max { Err(CloseReason::ExceedsMemory { bytes, bytes_max }) } else { Ok(()) }
}

impl Connection<'_> {
    /// Reads the next request when none is in flight.
    pub(super) async fn read_request(&mut self) -> Result<Received, CloseReason> {
        if self.incoming.is_none() {
            let length = self.next_length().await?;
            let head = self.read_head(length).await?;
            self.begin(head, length);
        }
        self.receive().await
    }

    /// Reads the next request while others are in flight. Returns `None` if it must wait for them. Neither the
    /// idle timeout nor shutdown interrupts this, so that the pending responses are still sent. Cancel safe.
    pub(super) async fn read_ahead(&mut self) -> Result<Option<Received>, CloseReason> {
        if self.incoming.is_none() {
            let length = self.frames.length(&mut self.stream).await?.ok_or(CloseReason::Peer)?;
            let head = self.read_head(length).await?;
            // The reading of an oversized frame cannot be cancelled.
            let is_oversized = length > self.context.budgets.input_max(head.class);
            if is_oversized || !self.pipeline.admits(head.pipeline) {
                return Ok(None);
            }
            self.begin(head, length);
        }
        self.receive().await.map(Some)
    }

    async fn read_head(&mut self, length: usize) -> Result<RequestHead, CloseReason> {
        let start = self.frames.peek(&mut self.stream, length.min(RequestHead::BYTES));
        let start = timeout(transfer_timeout(0), start).await;
        Ok(RequestHead::read(start.map_err(|_| CloseReason::SlowPeer)??))
    }

    fn begin(&mut self, head: RequestHead, length: usize) {
        let (charge, discarded) = (self.new_charge(head.class), DiscardedSets::default());
        self.incoming = Some(Incoming { head, length, charge, stage: Stage::Arriving, discarded });
    }

    /// Takes the incoming request through its stages. Cancel safe if the frame fits into the memory.
    async fn receive(&mut self) -> Result<Received, CloseReason> {
        let context = self.context;
        let incoming = self.incoming.as_mut().expect("a request has begun");
        let (head, length) = (incoming.head, incoming.length);
        // The read buffer of a larger frame fills faster than it is charged.
        let is_own = self.in_flight_bytes == 0 && length <= READ_AHEAD_BYTES;
        let own_bytes = if is_own { request_memory::own_bytes(head.class, length) } else { 0 };
        if matches!(incoming.stage, Stage::Arriving) {
            let input_max = context.budgets.input_max(head.class);
            let mut reader = FrameSource {
                frames: &mut self.frames,
                stream: &mut self.stream,
                context,
                charge: &mut incoming.charge,
            };
            let frame = if length > input_max && head.class == RequestClass::Produce {
                Box::pin(reader.oversized_frame(length, &mut incoming.discarded)).await?
            } else {
                check_size(length, input_max)?;
                reader.next_frame(length, own_bytes).await?
            };
            let checked = CheckedRequest::new(frame, &context.limits)?;
            self.last_header = Some(checked.header.clone());
            check_size(checked.memory_bytes, context.budgets.work_max())?;
            if head.class != RequestClass::Produce {
                check_size(checked.input_bytes, input_max)?;
            }
            incoming.stage = Stage::Checked(checked);
        }
        let (mut decoded, demand) = incoming.decode(context, own_bytes).await?;
        let Incoming { charge, discarded, .. } = self.incoming.take().expect("it was just used");
        discarded.mark_in(&mut decoded.request);
        Ok(Received { decoded, head, length, charge, demand })
    }
}

impl Incoming {
    /// Waits for the memory of a request that has arrived, and decodes it. Cancel safe.
    async fn decode(
        &mut self,
        context: &ConnectionContext,
        own_bytes: usize,
    ) -> Result<(DecodedRequest, Demand), CloseReason> {
        loop {
            let (checked, decoded, allowed_bytes) = match &mut self.stage {
                Stage::Arriving => unreachable!("the frame has arrived"),
                Stage::Checked(checked) => {
                    let bytes = checked.input_bytes;
                    let resource = &context.metrics.overload.request_memory;
                    self.charge.grow_input(bytes.saturating_sub(own_bytes), resource).await;
                    let limits = &context.uncharged_limits;
                    let decoded = checked.decode(limits)?;
                    if checked.input_bytes > bytes.max(own_bytes) {
                        self.charge
                            .with(|it, id| it.set_input(id, checked.input_bytes - own_bytes));
                    }
                    (checked, decoded, limits.screen.max_decompressed_batch_bytes)
                }
                Stage::Decompressing(checked, bytes) => {
                    let mut limits = context.limits.clone();
                    limits.screen.max_decompressed_batch_bytes = *bytes;
                    let decoded = self.charge.with_work(*bytes, || checked.decode(&limits)).await?;
                    (checked, decoded, *bytes)
                }
            };
            let bytes_max = context.limits.screen.max_decompressed_batch_bytes;
            if allowed_bytes >= bytes_max || !has_large_batch(&decoded) {
                return Ok((decoded, Demand::of(self.head, checked, own_bytes)));
            }
            let bytes = allowed_bytes.saturating_mul(DECOMPRESSION_GROWTH).min(bytes_max);
            self.stage = Stage::Decompressing(checked.clone(), bytes);
        }
    }
}

/// What it takes to read a frame and to charge for it.
pub(super) struct FrameSource<'c> {
    pub(super) frames: &'c mut FrameReader,
    pub(super) stream: &'c mut ConnectionStream,
    pub(super) context: &'c ConnectionContext,
    pub(super) charge: &'c mut Charge,
}

impl FrameSource<'_> {
    /// Reads a frame of the given length, and charges for all but `own_bytes` as it arrives. Cancel safe.
    pub(super) async fn next_frame(
        &mut self,
        length: usize,
        own_bytes: usize,
    ) -> Result<Bytes, CloseReason> {
        let overload = &self.context.metrics.overload;
        let is_login = self.charge.id.class == RequestClass::Login;
        let resource = if is_login { &overload.login_memory } else { &overload.request_memory };
        let mut pace = PeerPace::new(&self.context.memory, self.charge.id.conn);
        let mut reading = Duration::ZERO;
        let mut progress = ProgressWindow::default();
        while let missing @ 1.. = self.frames.missing(length) {
            let arrived = length - missing;
            let bytes = (arrived + self.frames.step(length)).saturating_sub(own_bytes);
            self.charge.grow_input(bytes, resource).await;
            let start = Instant::now();
            if let Ok(read) = timeout(WINDOW, self.frames.read_some(self.stream, length)).await {
                read?;
            }
            reading += start.elapsed();
            let is_blocking =
                progress.was_slow(reading, arrived).is_some_and(|it| pace.is_blocking(it));
            if is_blocking || reading > transfer_timeout(arrived) {
                return Err(CloseReason::SlowPeer);
            }
        }
        Ok(self.frames.take(length))
    }
}
