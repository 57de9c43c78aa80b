//! Receives a Produce request that is too large for the memory, and discards its largest record sets, so
//! that they get MESSAGE_TOO_LARGE. After a disconnect, the producer would retry them until its timeout.

use bytes::{BufMut, Bytes, BytesMut};
use tokio::io::AsyncRead;
use tokio::time::timeout;
use verdict_core::batch::{BatchError, BatchErrorReason, BatchHeader, ValidatedRecords};
use verdict_core::wire::{Request, RequestClass};
use verdict_transport::framing::{FrameError, FrameReader};

use super::close_reason::CloseReason;
use super::receive::FrameSource;
use super::transfer_timeout;
use crate::dispatch::shared_memory::Charge;
use crate::metrics::overload::SharedResource;

const PRODUCE: u64 = 0;
const FLEXIBLE_VERSION: u64 = 9;
const TOPIC_ID_VERSION: u64 = 13;
/// The part of the largest frame that is kept of a larger one, and the part of that for its record sets.
const KEPT_PARTS: usize = 4;
const RECORD_PARTS: usize = 2;
const CHUNK_BYTES: usize = 64 << 10;

/// The position in its request, and the header, of each record set that was discarded.
#[derive(Debug, Default)]
pub(super) struct DiscardedSets(Vec<(usize, Option<BatchHeader>)>);

impl DiscardedSets {
    /// Gives those record sets their error.
    pub(super) fn mark_in(&self, request: &mut Request) {
        let Request::Produce(produce) = request else { return };
        let mut discarded = self.0.iter().peekable();
        let sets = produce.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
        for (position, (_, records)) in sets.enumerate().take_while(|_| !self.0.is_empty()) {
            if let Some(&(_, header)) = discarded.next_if(|it| it.0 == position) {
                *records = ValidatedRecords::Fault(BatchError {
                    reason: BatchErrorReason::ExceedsMemory,
                    transactional: header.is_some_and(|it| it.is_transactional()),
                    size: 0,
                    header,
                });
            }
        }
    }
}

impl FrameSource<'_> {
    /// Returns the frame with null in place of the discarded record sets. Not cancel safe.
    pub(super) async fn oversized_frame(
        &mut self,
        length: usize,
        discarded: &mut DiscardedSets,
    ) -> Result<Bytes, CloseReason> {
        let bytes_max = self.context.budgets.input_max(RequestClass::Produce);
        let mut copy = FrameCopy {
            frames: self.frames,
            stream: self.stream,
            charge: self.charge,
            resource: &self.context.metrics.overload.request_memory,
            out: BytesMut::new(),
            length,
            left: length,
            bytes_max,
            is_flexible: false,
        };
        let copied = timeout(transfer_timeout(length), copy.produce(discarded)).await;
        copied.map_err(|_| CloseReason::SlowPeer)??;
        tracing::warn!(
            bytes = length,
            bytes_max,
            "rejected the records of a request that is too large for the memory limit; raise \
             verdict.memory.bytes"
        );
        Ok(copy.out.freeze())
    }
}

/// The fuzz target for the body of an oversized frame. A Produce request that the ordinary decoder accepts
/// must keep its partitions.
#[cfg(not(madsim))]
#[doc(hidden)]
pub fn fuzz_oversized_produce(data: &[u8]) {
    use verdict_core::request_memory::{Budgets, ChargeId};
    use verdict_core::wire::{DecodeLimits, decode_request};

    use crate::dispatch::shared_memory::SharedMemory;

    const BYTES_MAX: usize = 4 << 10;
    let partitions =
        |frame: Bytes| match decode_request(frame, &DecodeLimits::default()).ok()?.request {
            Request::Produce(produce) => {
                let sets = produce.topics.iter().flat_map(|topic| &topic.partitions);
                Some(Vec::from_iter(sets.map(|(index, _)| *index)))
            }
            _ => None,
        };
    let memory = SharedMemory::new(Budgets::new(&Default::default()));
    let id =
        ChargeId { conn: verdict_core::io::ConnId(1), number: 1, class: RequestClass::Produce };
    let frame = [&[0; size_of::<u32>()], data].concat();
    let mut copy = FrameCopy {
        frames: &mut FrameReader::new(usize::MAX),
        stream: &mut &frame[..],
        charge: &mut Charge::new(&memory, id),
        resource: &SharedResource::new("", ""),
        out: BytesMut::new(),
        length: data.len(),
        left: data.len(),
        bytes_max: BYTES_MAX,
        is_flexible: false,
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    let copied = runtime.expect("a runtime").block_on(copy.produce(&mut DiscardedSets::default()));
    assert!(copy.out.len() <= BYTES_MAX, "the copy exceeds its memory");
    if let Some(expected) = partitions(Bytes::copy_from_slice(data))
        && !matches!(copied, Err(CloseReason::ExceedsMemory { .. }))
    {
        assert_eq!(partitions(copy.out.freeze()), Some(expected));
    }
}

/// Copies the fields of a frame as they arrive.
struct FrameCopy<'a, R> {
    frames: &'a mut FrameReader,
    stream: &'a mut R,
    charge: &'a mut Charge,
    resource: &'a SharedResource,
    out: BytesMut,
    length: usize,
    /// The bytes of the frame that have not been read.
    left: usize,
    bytes_max: usize,
    is_flexible: bool,
}

impl<R: AsyncRead + Unpin> FrameCopy<'_, R> {
    async fn produce(&mut self, discarded: &mut DiscardedSets) -> Result<(), CloseReason> {
        self.frames.next_bytes(self.stream, size_of::<u32>()).await?;
        if self.number(2).await? != PRODUCE {
            return Err(self.too_large());
        }
        let version = self.number(2).await?;
        // The correlation id precedes the client id, which is never compact.
        self.copy(4).await?;
        self.string().await?;
        self.is_flexible = version >= FLEXIBLE_VERSION;
        self.tagged_fields().await?;
        // The transactional id precedes acks and the timeout.
        self.string().await?;
        self.copy(6).await?;
        let mut position = 0;
        for _ in 0..self.length(4).await? {
            if version >= TOPIC_ID_VERSION {
                self.copy(16).await?;
            } else {
                self.string().await?;
            }
            for _ in 0..self.length(4).await? {
                self.copy(4).await?;
                self.records(position, discarded).await?;
                self.tagged_fields().await?;
                position += 1;
            }
            self.tagged_fields().await?;
        }
        self.tagged_fields().await?;
        self.skip(self.left).await
    }

    async fn records(
        &mut self,
        position: usize,
        discarded: &mut DiscardedSets,
    ) -> Result<(), CloseReason> {
        let start = self.out.len();
        let length = self.length(4).await?;
        if length < BatchHeader::LENGTH
            || start + length <= self.bytes_max / KEPT_PARTS / RECORD_PARTS
        {
            return self.copy(length).await;
        }
        self.out.truncate(start);
        self.out.put_slice(if self.is_flexible { &[0] } else { &[0xff; 4] });
        let header = self.read(BatchHeader::LENGTH).await?;
        discarded.0.push((position, BatchHeader::decode(&header)));
        self.skip(length - BatchHeader::LENGTH).await
    }

    const fn too_large(&self) -> CloseReason {
        CloseReason::ExceedsMemory { bytes: self.length, bytes_max: self.bytes_max }
    }

    async fn read(&mut self, count: usize) -> Result<Bytes, CloseReason> {
        self.left = self.left.checked_sub(count).ok_or(FrameError::Truncated)?;
        // The charge covers what has been kept, so a stalled peer must not hold it for long.
        let bytes = timeout(transfer_timeout(0), self.frames.next_bytes(self.stream, count)).await;
        Ok(bytes.map_err(|_| CloseReason::SlowPeer)??)
    }

    async fn skip(&mut self, mut count: usize) -> Result<(), CloseReason> {
        while count > 0 {
            count -= self.read(count.min(CHUNK_BYTES)).await?.len();
        }
        Ok(())
    }

    async fn copy(&mut self, mut count: usize) -> Result<(), CloseReason> {
        if self.out.len() + count > self.bytes_max / KEPT_PARTS {
            return Err(self.too_large());
        }
        while count > 0 {
            let bytes = self.read(count.min(CHUNK_BYTES)).await?;
            self.charge.grow_input(self.out.len() + bytes.len(), self.resource).await;
            self.out.put_slice(&bytes);
            count -= bytes.len();
        }
        Ok(())
    }

    /// Copies a big-endian number of this size.
    async fn number(&mut self, size: usize) -> Result<u64, CloseReason> {
        self.copy(size).await?;
        let bytes = self.out[self.out.len() - size..].iter();
        Ok(bytes.fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    async fn varint(&mut self) -> Result<usize, CloseReason> {
        let mut number = 0;
        for shift in (0..35).step_by(7) {
            let byte = self.number(1).await?;
            number |= (byte & 0x7f) << shift;
            if byte < 0x80 {
                break;
            }
        }
        Ok(number as u32 as usize)
    }

    /// Copies a length or a count, which has `size` bytes unless it is compact. Returns 0 for null.
    async fn length(&mut self, size: usize) -> Result<usize, CloseReason> {
        if self.is_flexible {
            return Ok(self.varint().await?.saturating_sub(1));
        }
        let number = self.number(size).await?;
        let is_null = number >> (8 * size - 1) == 1;
        Ok(if is_null { 0 } else { number as usize })
    }

    async fn string(&mut self) -> Result<(), CloseReason> {
        let length = self.length(2).await?;
        self.copy(length).await
    }

    async fn tagged_fields(&mut self) -> Result<(), CloseReason> {
        if !self.is_flexible {
            return Ok(());
        }
        for _ in 0..self.varint().await? {
            self.varint().await?;
            let size = self.varint().await?;
            self.copy(size).await?;
        }
        Ok(())
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use kacrab_protocol::generated::{PartitionProduceData, ProduceRequestData, TopicProduceData};
    use proptest::prelude::*;
    use verdict_core::wire::client::encode_produce;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn copy_has_the_partitions_of_the_request(
            version in 3..=13_i16,
            topics in prop::collection::vec(prop::collection::vec(0..900_usize, 0..4), 0..3),
            damage in prop::option::of(any::<(prop::sample::Index, u8)>()),
        ) {
            let topics = topics.into_iter().map(|sizes| {
                let sets = (0..).zip(sizes).map(|(index, size)| {
                    PartitionProduceData::default().with_index(index).with_records(Some(vec![7; size].into()))
                });
                TopicProduceData::default().with_partition_data(sets.collect())
            });
            let data = ProduceRequestData::default().with_topic_data(topics.collect());
            let mut frame = encode_produce(&data, version, 0, None).unwrap()[4..].to_vec();
            if let Some((position, byte)) = damage {
                *position.get_mut(&mut frame) = byte;
            }
            fuzz_oversized_produce(&frame);
        }
    }
}
