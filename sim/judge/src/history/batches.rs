//! Decodes the record batches of a Fetch response. The decoder is deliberately separate from the
//! core's, so that a bug there cannot hide itself.

use bytes::{Buf, Bytes};
use serde::{Deserialize, Serialize};

/// The kind of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum BatchKind {
    /// Non-transactional records.
    Plain,
    /// Records of a transaction.
    Transactional,
    /// A COMMIT marker.
    CommitMarker,
    /// An ABORT marker.
    AbortMarker,
}

impl BatchKind {
    /// Returns whether this is a transaction marker.
    #[must_use]
    pub const fn is_marker(self) -> bool {
        matches!(self, Self::CommitMarker | Self::AbortMarker)
    }
}

/// A batch as a consumer sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ObservedBatch {
    /// Offset of the first record.
    pub base: i64,
    /// Offset of the last record.
    pub last: i64,
    /// The partition leader epoch, or -1 if unknown.
    #[serde(default = "unknown_leader_epoch")]
    pub leader_epoch: i32,
    /// The producer id, or -1.
    pub pid: i64,
    /// The producer epoch, or -1.
    pub epoch: i16,
    /// Sequence of the first record, or -1.
    pub sequence: i32,
    /// The kind of batch.
    pub kind: BatchKind,
    /// The coordinator epoch, if the batch is a marker.
    pub coordinator_epoch: i32,
    /// The application ids of the records, in order.
    pub apps: Vec<u64>,
    /// The offset deltas of the records, relative to `base`. Empty if they are consecutive from 0
    /// to the last offset, that is, if compaction removed no record.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deltas: Vec<i64>,
}

const fn unknown_leader_epoch() -> i32 {
    -1
}

impl ObservedBatch {
    /// Returns the fields that compaction preserves: producer id, epoch, sequence and kind.
    #[must_use]
    pub const fn identity(&self) -> (i64, i16, i32, BatchKind) {
        (self.pid, self.epoch, self.sequence, self.kind)
    }

    /// Returns whether this is the empty batch that compaction leaves in place of a marker.
    #[must_use]
    pub const fn is_emptied_marker(&self) -> bool {
        self.pid < 0 && self.apps.is_empty()
    }

    /// Returns the offset and application id of every record.
    pub fn records(&self) -> impl Iterator<Item = (i64, u64)> + '_ {
        (0_i64..).zip(&self.apps).enumerate().map(|(at, (dense, &app))| {
            (self.base + self.deltas.get(at).copied().unwrap_or(dense), app)
        })
    }
}

const BATCH_HEADER_LEN: usize = 61;

/// Decodes the complete batches in `bytes`. Returns `None` if a batch is malformed or its CRC is
/// wrong. A truncated batch at the end is ignored, as in Kafka's clients.
#[must_use]
pub fn parse_batches(mut bytes: Bytes) -> Option<Vec<ObservedBatch>> {
    let mut batches = Vec::new();
    while bytes.len() >= BATCH_HEADER_LEN {
        let length = usize::try_from(i32::from_be_bytes(bytes[8..12].try_into().ok()?)).ok()? + 12;
        if bytes.len() < length {
            break;
        }
        batches.push(parse_batch(bytes.split_to(length))?);
    }
    Some(batches)
}

fn parse_batch(mut bytes: Bytes) -> Option<ObservedBatch> {
    if bytes.len() < BATCH_HEADER_LEN {
        return None;
    }
    let crc = crc32c::crc32c(&bytes[21..]);
    let base = bytes.get_i64();
    bytes.advance(4);
    let leader_epoch = bytes.get_i32();
    if bytes.get_u8() != 2 || bytes.get_u32() != crc {
        return None;
    }
    let attributes = bytes.get_i16();
    let last = base + i64::from(bytes.get_i32());
    bytes.advance(16);
    let pid = bytes.get_i64();
    let epoch = bytes.get_i16();
    let sequence = bytes.get_i32();
    let count = bytes.get_i32();
    let mut batch = ObservedBatch {
        base,
        last,
        leader_epoch,
        pid,
        epoch,
        sequence,
        kind: if attributes & 0x10 != 0 { BatchKind::Transactional } else { BatchKind::Plain },
        coordinator_epoch: -1,
        apps: Vec::with_capacity(usize::try_from(count).ok()?.min(bytes.len())),
        deltas: Vec::new(),
    };
    if count == 0 && attributes & 0x20 != 0 {
        // Compaction emptied this marker after removing its transaction, so it no longer has an
        // effect.
        batch.pid = -1;
        batch.kind = BatchKind::Plain;
    }
    let mut has_holes = false;
    for _ in 0..count {
        let (delta, key, value) = parse_record(&mut bytes)?;
        if attributes & 0x20 == 0 {
            let dense = batch.apps.len() as i64;
            if delta != dense && !has_holes {
                has_holes = true;
                batch.deltas = (0..dense).collect();
            }
            if has_holes {
                batch.deltas.push(delta);
            }
            batch.apps.push(u64::from_be_bytes(value.get(..8)?.try_into().ok()?));
            continue;
        }
        batch.kind = match key.get(2..4)? {
            [0, 0] => BatchKind::AbortMarker,
            [0, 1] => BatchKind::CommitMarker,
            _ => return None,
        };
        batch.coordinator_epoch = i32::from_be_bytes(value.get(2..6)?.try_into().ok()?);
    }
    let dense = batch.apps.len() as i64;
    if !has_holes && dense != last - base + 1 {
        // Either compaction removed the last records, or this is a marker.
        batch.deltas = (0..dense).collect();
    }
    Some(batch)
}

/// Returns the offset delta, the key and the value. For a tombstone, returns the value of its first
/// header instead.
fn parse_record(bytes: &mut Bytes) -> Option<(i64, Bytes, Bytes)> {
    let length = usize::try_from(varint(bytes)?).ok()?;
    if bytes.len() < length {
        return None;
    }
    let mut record = bytes.split_to(length);
    if record.is_empty() {
        return None;
    }
    record.advance(1);
    varint(&mut record)?;
    let delta = varint(&mut record)?;
    let key = field(&mut record)?;
    let mut value = field(&mut record)?;
    if value.is_empty() && varint(&mut record)? > 0 {
        field(&mut record)?;
        value = field(&mut record)?;
    }
    Some((delta, key, value))
}

fn field(record: &mut Bytes) -> Option<Bytes> {
    let length = varint(record)?;
    if length < 0 {
        return Some(Bytes::new());
    }
    let length = usize::try_from(length).ok()?;
    (record.len() >= length).then(|| record.split_to(length))
}

fn varint(bytes: &mut Bytes) -> Option<i64> {
    let mut raw = 0_u64;
    let mut shift = 0;
    loop {
        if bytes.is_empty() || shift > 63 {
            return None;
        }
        let byte = bytes.get_u8();
        raw |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(((raw >> 1).cast_signed()) ^ -((raw & 1).cast_signed()));
        }
        shift += 7;
    }
}
