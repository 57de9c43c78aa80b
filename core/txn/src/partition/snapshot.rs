//! Encodes and decodes producer state in Kafka's `.snapshot` format (`docs/protocol.md` §2.7).
//!
//! Kafka stores one batch per producer, so after a restart it rejects the retry of an older batch
//! and the client writes it a second time. Verdict stores all five. Kafka's entries are followed by
//! an extension section, covered by the same CRC, that Kafka's reader ignores:
//!
//! ```text
//! int32 magic "VDW1" | int32 producers | per producer: int64 producer id, int8 batches,
//!   per batch, oldest first: int32 last sequence, int64 last offset, int32 offset delta, int64 ms
//! ```
//!
//! The section lists only producers whose state does not fit in Kafka's entry. Files written by
//! Kafka have no such section, and a file that needs none is byte-identical to Kafka's.
//!
//! Once a producer has expired, one entry has no epoch, batch or timestamp. No producer with a
//! higher id has expired. Kafka and earlier releases discard that entry as expired.
//!
//! A running broker appends its later changes to a large snapshot. Each is a snapshot of the changed
//! producers, in which an expired one has that empty entry:
//!
//! ```text
//! int32 magic "VDC1" | int32 CRC-32C of the next two fields | int64 offset | int32 length | snapshot
//! ```

use alloc::vec::Vec;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use verdict_collections::ChunkMap;

use super::producers::{BatchMeta, ProducerStateEntry, RETAINED_BATCHES_MAX, RetainedBatches};
use crate::types::{NO_SEQUENCE, Offset, ProducerId};

// These values are persisted in every partition directory and must never change.
const VERSION: i16 = 1;
const CRC_END: usize = 6;
const HEAD_LENGTH: usize = CRC_END + 4;
const ENTRY_LENGTH: usize = 46;
const WINDOWS_MAGIC: i32 = i32::from_be_bytes(*b"VDW1");
const WINDOW_LENGTH_MIN: usize = 9;
const BATCH_LENGTH: usize = 24;
const CHANGES_MAGIC: [u8; 4] = *b"VDC1";

type Entries = ChunkMap<ProducerId, ProducerStateEntry>;

/// An error decoding a snapshot. Recovery then reads the log from the beginning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum SnapshotError {
    /// The file is truncated or has trailing bytes.
    #[error("snapshot length does not match its contents")]
    Length,
    /// The version is not supported.
    #[error("unknown snapshot version {0}")]
    Version(i16),
    /// The CRC-32C does not match.
    #[error("snapshot CRC mismatch")]
    Crc,
    /// The entries are inconsistent.
    #[error("snapshot entries are inconsistent")]
    Content,
}

/// Encodes entries, which must have distinct producer ids.
pub(super) fn encode<'a>(
    entries: impl Iterator<Item = (ProducerId, &'a ProducerStateEntry)>,
) -> Bytes {
    let mut encoder = Encoder::new(entries.size_hint().1.unwrap_or(0));
    for (producer_id, entry) in entries {
        put_entry(&mut encoder.out, producer_id, entry);
        if window_of(entry.window.last(), entry.last_timestamp_ms) != entry.window {
            put_window(&mut encoder.windows, producer_id, &entry.window);
            encoder.windows_count += 1;
        }
    }
    encoder.finish()
}

/// The two sections of a snapshot that is being encoded.
pub(super) struct Encoder {
    out: BytesMut,
    windows: BytesMut,
    windows_count: i32,
}

impl Encoder {
    pub(super) fn new(entries: usize) -> Self {
        let mut out = BytesMut::with_capacity(HEAD_LENGTH + ENTRY_LENGTH * entries);
        out.put_i16(VERSION);
        out.put_bytes(0, HEAD_LENGTH - 2);
        Self { out, windows: BytesMut::new(), windows_count: 0 }
    }

    pub(super) fn put(&mut self, entry: EncodedEntry<'_>) {
        self.out.extend_from_slice(entry.fields);
        self.windows.extend_from_slice(entry.window);
        self.windows_count += i32::from(!entry.window.is_empty());
    }

    pub(super) fn finish(self) -> Bytes {
        let Self { mut out, windows, windows_count } = self;
        let count = i32::try_from((out.len() - HEAD_LENGTH) / ENTRY_LENGTH).unwrap_or(i32::MAX);
        if windows_count > 0 {
            out.put_i32(WINDOWS_MAGIC);
            out.put_i32(windows_count);
            out.extend_from_slice(&windows);
        }
        out[CRC_END..HEAD_LENGTH].copy_from_slice(&count.to_be_bytes());
        let crc = crc32c::crc32c(&out[CRC_END..]);
        out[2..CRC_END].copy_from_slice(&crc.to_be_bytes());
        out.freeze()
    }
}

/// One producer of an encoded snapshot.
#[derive(Clone, Copy)]
pub(super) struct EncodedEntry<'a> {
    fields: &'a [u8; ENTRY_LENGTH],
    /// Its part of the extension section, or nothing.
    window: &'a [u8],
}

impl EncodedEntry<'_> {
    fn field(&self, at: usize) -> i64 {
        (&self.fields[at..]).get_i64()
    }

    pub(super) fn producer_id(&self) -> ProducerId {
        self.field(0)
    }

    pub(super) fn last_timestamp_ms(&self) -> i64 {
        self.field(26)
    }

    pub(super) fn has_open_transaction(&self) -> bool {
        self.field(38) >= 0
    }

    /// Returns whether this is the entry that stands for the expired producers.
    pub(super) fn is_placeholder(&self) -> bool {
        self.last_timestamp_ms() == ProducerStateEntry::UNKNOWN.last_timestamp_ms
            && get_entry(&mut &self.fields[..])
                .is_some_and(|it| it.1 == ProducerStateEntry::UNKNOWN)
    }

    /// Adds the entry to a snapshot under another producer id. It must have no window.
    pub(super) fn put_as(&self, producer_id: ProducerId, encoder: &mut Encoder) {
        encoder.out.put_i64(producer_id);
        encoder.out.extend_from_slice(&self.fields[8..]);
    }
}

/// The producers of a snapshot without appended changes, in the order in which they are stored.
#[derive(Clone)]
pub(super) struct EncodedEntries<'a> {
    entries: core::slice::Iter<'a, [u8; ENTRY_LENGTH]>,
    /// The windows that no entry has taken yet. [`encode`] writes them in the order of the entries.
    pub(super) windows: &'a [u8],
}

impl<'a> EncodedEntries<'a> {
    /// Returns `None` if the snapshot is corrupt or has appended changes.
    pub(super) fn new(bytes: &'a [u8]) -> Option<Self> {
        let (head, rest) = bytes.split_first_chunk::<HEAD_LENGTH>()?;
        let is_intact = head.starts_with(&VERSION.to_be_bytes())
            && head[2..CRC_END] == crc32c::crc32c(&bytes[CRC_END..]).to_be_bytes()
            && plain_length(bytes)? == bytes.len();
        let count = is_intact.then(|| (&head[CRC_END..]).get_u32())?;
        let (entries, windows) = rest.split_at(count as usize * ENTRY_LENGTH);
        let windows = windows.get(8..).unwrap_or_default();
        Some(Self { entries: entries.as_chunks().0.iter(), windows })
    }
}

impl<'a> Iterator for EncodedEntries<'a> {
    type Item = EncodedEntry<'a>;

    fn next(&mut self) -> Option<Self::Item> {
        let fields = self.entries.next()?;
        let mut window = &[][..];
        if self.windows.starts_with(&fields[..8]) {
            let batches = usize::from(self.windows[WINDOW_LENGTH_MIN - 1]);
            (window, self.windows) =
                self.windows.split_at(WINDOW_LENGTH_MIN + batches * BATCH_LENGTH);
        }
        Some(EncodedEntry { fields, window })
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.entries.size_hint()
    }
}

/// Encodes the entries that have changed, for appending to a snapshot that then is at `offset`.
pub(super) fn encode_changes<'a>(
    offset: Offset,
    entries: impl Iterator<Item = (ProducerId, &'a ProducerStateEntry)>,
) -> Bytes {
    let snapshot = encode(entries);
    let length = u32::try_from(snapshot.len()).unwrap_or(u32::MAX);
    let fields = [offset.to_be_bytes().as_slice(), &length.to_be_bytes()].concat();
    let crc = crc32c::crc32c(&fields).to_be_bytes();
    [CHANGES_MAGIC.as_slice(), &crc, &fields, &snapshot].concat().into()
}

/// Returns a snapshot with no producers.
#[must_use]
pub fn empty() -> Bytes {
    encode(core::iter::empty())
}

/// Returns a snapshot with only what a replay of the log from `offset` may not rebuild: the retained
/// batches below it, and the epochs that a marker has begun. It has no open transactions.
///
/// Returns `None` if there is no such state, or if `snapshot` is unreadable.
#[must_use]
pub fn producers_below(snapshot: &[u8], offset: Offset) -> Option<Bytes> {
    entries_below(snapshot, offset, Offset::MIN)
}

/// Like [`producers_below`], but keeps the open transactions that began below `offset`. The log must still
/// have every marker that follows `snapshot`.
#[doc(hidden)]
#[must_use]
pub fn producers_and_transactions_below(snapshot: &[u8], offset: Offset) -> Option<Bytes> {
    entries_below(snapshot, offset, offset)
}

fn entries_below(snapshot: &[u8], offset: Offset, transactions_below: Offset) -> Option<Bytes> {
    let mut entries = decode_map(snapshot).ok()?;
    entries.retain(|_, entry| {
        let dropped = entry.current_txn_first_offset.take_if(|first| *first >= transactions_below);
        if dropped.is_some() && !entry.is_incomplete() {
            entry.coordinator_epoch = ProducerStateEntry::TRANSACTION_DROPPED;
        }
        let window = core::mem::take(&mut entry.window);
        for batch in window.batches().iter().filter(|it| it.last_offset < offset) {
            entry.window.push(*batch);
        }
        // Without batches, the epoch is that of a marker, which may be deleted. It fences earlier epochs.
        window.last().is_none()
            || entry.window.last().is_some()
            || entry.current_txn_first_offset.is_some()
    });
    if entries.is_empty() {
        return None;
    }
    Some(encode(entries.iter().map(|(id, entry)| (*id, entry))))
}

/// Returns the snapshot for a log that has lost some of the batches after it. Its producers' retries
/// are still recognized, but each may continue with any later sequence.
///
/// Returns `None` if `snapshot` is unreadable.
#[must_use]
pub fn with_lost_batches(snapshot: &[u8]) -> Option<Bytes> {
    let mut entries = decode_map(snapshot).ok()?;
    for entry in entries.values_mut() {
        entry.coordinator_epoch = ProducerStateEntry::OUTDATED;
    }
    Some(encode(entries.iter().map(|(id, entry)| (*id, entry))))
}

/// Returns a snapshot that was rebuilt from batches, with the expiry of its producers postponed as
/// by [`enable_protections`](super::Partition::enable_protections). Batches do not say when they
/// were appended, so a producer with old timestamps would otherwise expire at once.
///
/// Returns `None` if `snapshot` is unreadable.
#[doc(hidden)]
#[must_use]
pub fn with_postponed_expiry(snapshot: &[u8], now_ms: i64, expiration_ms: i64) -> Option<Bytes> {
    let mut entries = decode_map(snapshot).ok()?;
    for entry in entries.values_mut() {
        // An entry without batches has no retry to recognize, and may stand for expired producers.
        if entry.window.last().is_some() {
            entry.postpone_expiry(now_ms, expiration_ms);
        }
    }
    Some(encode(entries.iter().map(|(id, entry)| (*id, entry))))
}

/// Returns a snapshot that a tool has built from batches, in which the latest producers with old timestamps
/// count as active at `now_ms`. One of them may be retrying a batch, and the next broker would expire it at once.
///
/// A tool does not know `producer.id.expiration.ms`, and may have replayed a long log. It must not revive
/// all the producers of that log, which could exceed the broker's limit.
#[doc(hidden)]
#[must_use]
pub fn with_latest_producers_kept(snapshot: Bytes, now_ms: i64) -> Bytes {
    const OLD_MS: i64 = 600_000;
    const KEPT_MAX: usize = 1_000;
    let Ok(mut entries) = decode_map(&snapshot) else { return snapshot };
    // An open transaction does not expire. Any other timestamp is that of a marker or of the append.
    let mut old: Vec<_> = entries
        .values_mut()
        .filter(|entry| {
            entry.current_txn_first_offset.is_none()
                && entry.window.last().is_some_and(|it| it.timestamp_ms == entry.last_timestamp_ms)
                && now_ms.saturating_sub(entry.last_timestamp_ms) > OLD_MS
        })
        .collect();
    if old.is_empty() {
        return snapshot;
    }
    old.sort_unstable_by_key(|entry| entry.window.last().map(|it| it.last_offset));
    for entry in old.into_iter().rev().take(KEPT_MAX) {
        entry.last_timestamp_ms = now_ms;
    }
    encode(entries.iter().map(|(id, entry)| (*id, entry)))
}

/// Returns the retained batches that Kafka's entry alone can represent.
fn window_of(last: Option<&BatchMeta>, last_timestamp_ms: i64) -> RetainedBatches {
    let mut window = RetainedBatches::default();
    if let Some(last) = last {
        window.push(BatchMeta { timestamp_ms: last_timestamp_ms, ..*last });
    }
    window
}

fn put_entry(all: &mut BytesMut, producer_id: ProducerId, entry: &ProducerStateEntry) {
    let last = entry.window.last();
    // One copy is several times faster than a capacity check for each field.
    let mut fields = [0; ENTRY_LENGTH];
    let mut out = &mut fields[..];
    out.put_i64(producer_id);
    out.put_i16(entry.producer_epoch);
    out.put_i32(last.map_or(NO_SEQUENCE, |batch| batch.last_sequence));
    out.put_i64(last.map_or(-1, |batch| batch.last_offset));
    out.put_i32(last.map_or(0, |batch| batch.offset_delta));
    out.put_i64(entry.last_timestamp_ms);
    out.put_i32(entry.coordinator_epoch);
    out.put_i64(entry.current_txn_first_offset.unwrap_or(-1));
    all.extend_from_slice(&fields);
}

fn put_window(out: &mut BytesMut, producer_id: ProducerId, window: &RetainedBatches) {
    let batches = window.batches();
    out.put_i64(producer_id);
    out.put_u8(batches.len() as u8);
    for batch in batches {
        out.put_i32(batch.last_sequence);
        out.put_i64(batch.last_offset);
        out.put_i32(batch.offset_delta);
        out.put_i64(batch.timestamp_ms);
    }
}

/// Decodes a snapshot written by Kafka or Verdict. The entries are sorted by producer id.
///
/// # Errors
///
/// Returns a [`SnapshotError`] if the snapshot is incomplete, corrupt or of an unknown version.
pub fn decode(bytes: &[u8]) -> Result<Vec<(ProducerId, ProducerStateEntry)>, SnapshotError> {
    decode_map(bytes).map(|entries| entries.into_iter().collect())
}

pub(super) fn decode_map(bytes: &[u8]) -> Result<Entries, SnapshotError> {
    let length = plain_length(bytes).filter(|at| bytes[*at..].starts_with(&CHANGES_MAGIC));
    let (plain, mut rest) = bytes.split_at(length.unwrap_or(bytes.len()));
    let mut entries = decode_plain(plain)?;
    while !rest.is_empty() {
        let (_, changes) = get_changes(&mut rest).ok_or(SnapshotError::Length)?;
        entries.extend(decode_plain(changes)?);
    }
    Ok(entries)
}

/// Returns the offset and the bytes of the latest intact state in the file of the snapshot at
/// `offset`. A crash can leave incomplete changes at its end.
#[doc(hidden)]
#[must_use]
pub fn intact_prefix(mut offset: Offset, file: &Bytes) -> Option<(Offset, Bytes)> {
    let mut length = plain_length(file)?;
    decode_plain(&file[..length]).ok()?;
    let mut rest = &file[length..];
    while let Some((at, _)) = get_changes(&mut rest).filter(|it| decode_plain(it.1).is_ok()) {
        offset = at;
        length = file.len() - rest.len();
    }
    Some((offset, file.slice(..length)))
}

/// Returns whether a file can be the replacement, without its expired producers, of a snapshot that
/// had this length and no appended changes.
#[doc(hidden)]
#[must_use]
pub fn is_shrunk(file: &[u8], former_length: u32) -> bool {
    file.len() <= former_length as usize && EncodedEntries::new(file).is_some()
}

/// Returns the length of a snapshot without the appended changes, which its CRC does not cover.
fn plain_length(bytes: &[u8]) -> Option<usize> {
    let mut rest = bytes.get(CRC_END..)?;
    let count = usize::try_from(rest.try_get_i32().ok()?).ok()?;
    rest = rest.get(count.checked_mul(ENTRY_LENGTH)?..)?;
    if let Some(windows) = rest.strip_prefix(&WINDOWS_MAGIC.to_be_bytes()) {
        rest = windows;
        for _ in 0..rest.try_get_i32().ok()? {
            let batches = usize::from(*rest.get(WINDOW_LENGTH_MIN - 1)?);
            rest = rest.get(WINDOW_LENGTH_MIN + batches * BATCH_LENGTH..)?;
        }
    }
    Some(bytes.len() - rest.len())
}

/// Returns the offset and the snapshot of the next changes.
fn get_changes<'a>(rest: &mut &'a [u8]) -> Option<(Offset, &'a [u8])> {
    *rest = rest.strip_prefix(&CHANGES_MAGIC)?;
    let crc = rest.try_get_u32().ok()?;
    let mut fields = rest.split_off(..12).filter(|fields| crc32c::crc32c(fields) == crc)?;
    let offset = fields.get_i64();
    Some((offset, rest.split_off(..fields.get_u32() as usize)?))
}

fn decode_plain(bytes: &[u8]) -> Result<Entries, SnapshotError> {
    let mut rest = bytes;
    let version = rest.try_get_i16().map_err(|_| SnapshotError::Length)?;
    if version != VERSION {
        return Err(SnapshotError::Version(version));
    }
    let crc = rest.try_get_u32().map_err(|_| SnapshotError::Length)?;
    if crc32c::crc32c(rest) != crc {
        return Err(SnapshotError::Crc);
    }
    let count = rest.try_get_i32().map_err(|_| SnapshotError::Length)?;
    let count = usize::try_from(count).map_err(|_| SnapshotError::Content)?;
    if count > rest.len() / ENTRY_LENGTH {
        return Err(SnapshotError::Length);
    }
    let mut entries = Entries::new();
    for _ in 0..count {
        let (producer_id, entry) = get_entry(&mut rest).ok_or(SnapshotError::Length)?;
        if entries.insert(producer_id, entry).is_some() {
            return Err(SnapshotError::Content);
        }
    }
    get_windows(rest, &mut entries)?;
    Ok(entries)
}

fn get_entry(rest: &mut &[u8]) -> Option<(ProducerId, ProducerStateEntry)> {
    let producer_id = rest.try_get_i64().ok()?;
    let producer_epoch = rest.try_get_i16().ok()?;
    let last_sequence = rest.try_get_i32().ok()?;
    let last_offset = rest.try_get_i64().ok()?;
    let offset_delta = rest.try_get_i32().ok()?;
    let last_timestamp_ms = rest.try_get_i64().ok()?;
    let coordinator_epoch = rest.try_get_i32().ok()?;
    let first_offset = rest.try_get_i64().ok()?;
    let last =
        BatchMeta { last_sequence, last_offset, offset_delta, timestamp_ms: last_timestamp_ms };
    let entry = ProducerStateEntry {
        producer_epoch,
        coordinator_epoch,
        last_timestamp_ms,
        current_txn_first_offset: (first_offset >= 0).then_some(first_offset),
        window: window_of((last_offset >= 0).then_some(&last), last_timestamp_ms),
    };
    Some((producer_id, entry))
}

fn get_windows(mut rest: &[u8], entries: &mut Entries) -> Result<(), SnapshotError> {
    if rest.is_empty() {
        return Ok(());
    }
    if rest.try_get_i32().map_err(|_| SnapshotError::Length)? != WINDOWS_MAGIC {
        return Err(SnapshotError::Content);
    }
    let count = rest.try_get_i32().map_err(|_| SnapshotError::Length)?;
    let count = usize::try_from(count).map_err(|_| SnapshotError::Content)?;
    if count > rest.len() / WINDOW_LENGTH_MIN {
        return Err(SnapshotError::Length);
    }
    for _ in 0..count {
        let (producer_id, window) = get_window(&mut rest).ok_or(SnapshotError::Length)?;
        let entry = entries.get_mut(&producer_id).ok_or(SnapshotError::Content)?;
        let newest = |window: &RetainedBatches| {
            window.last().map(|batch| (batch.last_sequence, batch.last_offset))
        };
        if newest(&window) != newest(&entry.window) {
            return Err(SnapshotError::Content);
        }
        entry.window = window;
    }
    if rest.is_empty() { Ok(()) } else { Err(SnapshotError::Length) }
}

fn get_window(rest: &mut &[u8]) -> Option<(ProducerId, RetainedBatches)> {
    let producer_id = rest.try_get_i64().ok()?;
    let length = usize::from(rest.try_get_u8().ok()?);
    if length > RETAINED_BATCHES_MAX {
        return None;
    }
    let mut window = RetainedBatches::default();
    for _ in 0..length {
        window.push(BatchMeta {
            last_sequence: rest.try_get_i32().ok()?,
            last_offset: rest.try_get_i64().ok()?,
            offset_delta: rest.try_get_i32().ok()?,
            timestamp_ms: rest.try_get_i64().ok()?,
        });
    }
    Some((producer_id, window))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tool_keeps_only_the_latest_thousand_producers_with_old_timestamps() {
        const NOW_MS: i64 = 86_400_000;
        let entry = |last_offset| {
            let mut entry = ProducerStateEntry {
                producer_epoch: 0,
                last_timestamp_ms: 5,
                ..ProducerStateEntry::UNKNOWN
            };
            entry.window.push(BatchMeta { last_offset, timestamp_ms: 5, ..BatchMeta::default() });
            entry
        };
        let entries: Vec<_> = (0..1_002).rev().map(entry).collect();
        let snapshot = with_latest_producers_kept(encode((0..).zip(&entries)), NOW_MS);
        let mut after = decode(&snapshot).unwrap();
        after.retain(|(_, entry)| entry.last_timestamp_ms != NOW_MS);
        assert_eq!(after, [(1_000, entry(1)), (1_001, entry(0))]);
    }

    #[test]
    fn only_the_batches_below_the_offset_are_kept() {
        let mut entry = ProducerStateEntry {
            producer_epoch: 0,
            current_txn_first_offset: Some(10),
            ..ProducerStateEntry::UNKNOWN
        };
        let deleted =
            BatchMeta { last_sequence: 0, last_offset: 10, offset_delta: 0, timestamp_ms: 5 };
        entry.window.push(deleted);
        entry.window.push(BatchMeta { last_sequence: 1, last_offset: 11, ..deleted });
        let snapshot = encode([(7, &entry)].into_iter());

        let kept = decode(&producers_below(&snapshot, 11).unwrap()).unwrap();
        assert_eq!(kept[0].1.window.batches(), [deleted]);
        assert_eq!(kept[0].1.current_txn_first_offset, None);
        assert_eq!(producers_below(&snapshot, 10), None);
    }

    #[test]
    fn epoch_of_a_marker_is_kept() {
        let mut entry = ProducerStateEntry::UNKNOWN;
        entry.add_marker(3, 1, 5);
        let snapshot = encode([(7, &entry)].into_iter());
        assert_eq!(producers_below(&snapshot, 10), Some(snapshot));
    }
}
