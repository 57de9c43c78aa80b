//! Checks Fetch responses, with and without a session.

use bytes::Bytes;
use kacrab_protocol::generated as k;
use verdict_collections::{ChunkMap, ChunkSet};
use verdict_core::batch::{self, headers};
use verdict_core::wire::FetchResponse;

use super::{KnownOffsets, PendingRead, ReadModel, ReadResult, ResponseContext, check_not_behind};

/// A partition that a request reads, whether it lists it or its session does.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct WantedPartition {
    offset: i64,
    max_bytes: usize,
    /// The high watermark in the session's last response for this partition.
    reported_end: Option<i64>,
    /// The number of consecutive responses that had none of its available records.
    passed_over: usize,
}

pub(super) type FetchSession = ChunkMap<i32, WantedPartition>;

/// One partition of a response.
struct Served<'a> {
    data: &'a k::fetch_response::PartitionData,
    records: &'a [Bytes],
}

impl Served<'_> {
    fn bytes(&self) -> usize {
        self.records.iter().map(Bytes::len).sum()
    }

    /// Returns whether the consumer must react before it can read on.
    const fn is_redirected(&self) -> bool {
        self.data.error_code != 0
            || self.data.preferred_read_replica >= 0
            || self.data.diverging_epoch.epoch >= 0
    }
}

impl ReadModel {
    pub(super) fn on_fetch(
        &mut self,
        read: &PendingRead,
        request: &k::FetchRequestData,
        response: &FetchResponse,
        context: ResponseContext,
    ) -> ReadResult {
        if response.data.error_code != 0 {
            return Ok(());
        }
        let mut wanted = self.wanted_partitions(request);
        let result = self.check_fetch(read, request, response, context, &mut wanted);
        // A violation does not end the session, whose later responses may be correct.
        if response.data.session_id != 0 {
            self.sessions.insert(response.data.session_id, wanted);
        }
        result
    }

    fn check_fetch(
        &mut self,
        read: &PendingRead,
        request: &k::FetchRequestData,
        response: &FetchResponse,
        context: ResponseContext,
        wanted: &mut FetchSession,
    ) -> ReadResult {
        let data = response.data.responses.iter().flat_map(|topic| &topic.partitions);
        let served = data.zip(response.records.iter().flatten());
        let served: Vec<Served<'_>> =
            served.map(|(data, records)| Served { data, records }).collect();
        check_sizes(request, wanted, &served)?;
        if self.is_compacted {
            for one in &served {
                check_empty_batches(one, request.isolation_level)?;
                check_delete_horizons(one)?;
            }
        }
        let waited_ms = (context.now_us - read.arrived_us) / 1_000;
        let has_expired = request.max_wait_ms > 0 && waited_ms >= request.max_wait_ms as u64;
        let bytes: usize = served.iter().map(Served::bytes).sum();
        if context.is_timeout && has_expired && bytes >= request.min_bytes as usize {
            return Err(format!(
                "a Fetch waited for its timeout although {bytes} bytes were available"
            ));
        }
        if !read.may_lag {
            check_offsets(&read.known, wanted, &served)?;
            self.check_progress(read, request, wanted, &served)?;
        }
        for Served { data, .. } in served.iter().filter(|one| !one.is_redirected()) {
            let known = &mut self.known[data.partition_index as usize];
            known.stable = known.stable.max(data.last_stable_offset);
            known.end = known.end.max(data.high_watermark);
        }
        Ok(())
    }

    /// Applies the changes of a request to the partitions of its session.
    fn wanted_partitions(&mut self, request: &k::FetchRequestData) -> FetchSession {
        let mut wanted = FetchSession::new();
        if request.session_epoch > 0 {
            wanted = self.sessions.remove(&request.session_id).unwrap_or_default();
        }
        for listed in request.topics.iter().flat_map(|topic| &topic.partitions) {
            let partition = wanted.entry(listed.partition).or_default();
            partition.offset = listed.fetch_offset;
            partition.max_bytes = listed.partition_max_bytes as usize;
        }
        for forgotten in request.forgotten_topics_data.iter().flat_map(|topic| &topic.partitions) {
            wanted.remove(forgotten);
        }
        wanted
    }

    /// Checks that a response has records if any are available, and that the partitions take turns.
    fn check_progress(
        &mut self,
        read: &PendingRead,
        request: &k::FetchRequestData,
        wanted: &mut FetchSession,
        served: &[Served<'_>],
    ) -> ReadResult {
        // Compaction may have removed all records below the last stable offset.
        if self.is_compacted && request.isolation_level == 1 {
            return Ok(());
        }
        let is_empty = served.iter().all(|one| one.bytes() == 0 && !one.is_redirected());
        for (&index, partition) in wanted.iter_mut() {
            let bound = read
                .known
                .get(index as usize)
                .map_or(0, |known| known.bound(request.isolation_level));
            let own = served.iter().find(|one| one.data.partition_index == index);
            if partition.offset >= bound
                || own.is_some_and(|own| own.bytes() > 0 || own.is_redirected())
            {
                partition.passed_over = 0;
                continue;
            }
            // The bound is from the request's arrival. If later batches or an abort have followed during
            // the read, compaction may have removed everything below it.
            let has_grown = self.known[index as usize].end > bound;
            let was_open = own.is_some_and(|own| own.data.last_stable_offset < bound);
            if self.is_compacted && is_empty && (has_grown || was_open) {
                self.has_excused_empty_fetch = true;
                continue;
            }
            // A read that fails has used its share of the size limit without taking its turn.
            partition.passed_over += usize::from(served.iter().all(|one| one.data.error_code == 0));
            if is_empty || partition.passed_over > read.known.len() {
                return Err(format!(
                    "{} Fetch responses in a row had no records of partition {index}, although \
                     offsets {} to {bound} were available",
                    partition.passed_over, partition.offset
                ));
            }
        }
        Ok(())
    }
}

/// Checks that a response has only the requested partitions, within the requested sizes.
fn check_sizes(
    request: &k::FetchRequestData,
    wanted: &FetchSession,
    served: &[Served<'_>],
) -> ReadResult {
    let mut total = 0;
    for one in served {
        let index = one.data.partition_index;
        let Some(partition) = wanted.get(&index) else {
            return Err(format!("a Fetch returned partition {index}, which was not requested"));
        };
        let limit = partition.max_bytes.min((request.max_bytes as usize).saturating_sub(total));
        // The first batch of a response may exceed the limits (KIP-74).
        if one.bytes() > limit && (total > 0 || headers(one.records).count() > 1) {
            return Err(format!(
                "a Fetch returned {} bytes of partition {index}, above its limit of {limit}",
                one.bytes()
            ));
        }
        total += one.bytes();
    }
    Ok(())
}

/// Checks that a batch without records is sent only to take a consumer to the end of the log. Some
/// clients fail on several of them, or do not advance past them.
fn check_empty_batches(served: &Served<'_>, isolation_level: i8) -> ReadResult {
    let Some(empty) = headers(served.records).find(|header| header.record_count == 0) else {
        return Ok(());
    };
    let data = served.data;
    let end = if isolation_level == 1 { data.last_stable_offset } else { data.high_watermark };
    if headers(served.records).count() == 1 && empty.last_offset() + 1 >= end {
        return Ok(());
    }
    Err(format!(
        "a Fetch returned the empty batch at offset {} of partition {}, which ends at {end}",
        empty.base_offset, data.partition_index
    ))
}

/// Checks that a tombstone does not begin to expire while a value that it deletes is still there,
/// nor before an earlier tombstone does.
fn check_delete_horizons(served: &Served<'_>) -> ReadResult {
    if headers(served.records)
        .all(|header| header.is_control() || header.delete_horizon_ms().is_none())
    {
        return Ok(());
    }
    let mut keys_with_values = ChunkSet::new();
    let mut passed_over = None;
    let batches = batch::batches(batch::join(served.records)).flatten();
    for batch in batches.filter(|batch| !batch.header().is_control()) {
        let expires = batch.header().delete_horizon_ms().is_some();
        if let Some(offset) = passed_over.filter(|_| expires) {
            return Err(format!(
                "compaction has passed the tombstone in the batch at offset {offset} of partition {}, \
                 but has set no delete horizon",
                served.data.partition_index
            ));
        }
        for record in batch::records(&batch).flatten() {
            if record.value.is_some() {
                keys_with_values.insert(record.key);
            } else if !expires {
                passed_over = Some(batch.header().base_offset);
            } else if keys_with_values.contains(&record.key) {
                return Err(format!(
                    "the tombstone in the batch at offset {} of partition {} has a delete horizon, \
                     but an earlier value of its key remains",
                    batch.header().base_offset,
                    served.data.partition_index
                ));
            }
        }
    }
    Ok(())
}

/// Checks the offsets of each partition. A partition that the response omits has not changed.
fn check_offsets(
    known: &[KnownOffsets],
    wanted: &mut FetchSession,
    served: &[Served<'_>],
) -> ReadResult {
    for (&index, partition) in wanted.iter_mut() {
        let known = known.get(index as usize).copied().unwrap_or_default();
        if let Some(one) = served.iter().find(|one| one.data.partition_index == index) {
            partition.reported_end = Some(one.data.high_watermark);
            if one.is_redirected() {
                continue;
            }
            check_not_behind(
                "the last stable offset",
                index,
                one.data.last_stable_offset,
                known.stable,
            )?;
            check_not_behind(
                "the log start offset",
                index,
                one.data.log_start_offset,
                known.start,
            )?;
            if partition.offset < known.start {
                return Err(format!(
                    "a Fetch of the deleted offset {} of partition {index} succeeded",
                    partition.offset
                ));
            }
        }
        let Some(end) = partition.reported_end else {
            return Err(format!("a Fetch response omits the new partition {index}"));
        };
        check_not_behind("the high watermark", index, end, known.end)?;
    }
    Ok(())
}
