//! Damages one random file of a disk.

use std::fmt;
use std::ops::Range;

use bytes::Bytes;
use verdict_collections::ChunkMap;

use crate::env::disk::{BYSTANDER, SimDisk};
use crate::faults::choices::{Choices, Label};
use crate::requests::SIDE_TOPIC;

const SECTOR: usize = 512;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FaultKind {
    BitFlip,
    ZeroedSector,
    /// A sector is overwritten with another sector of the same file.
    MisdirectedSector,
    /// A journal file reads as zeros from one sector on.
    ZeroedEnd,
    Truncation,
    Deletion,
}

/// The damage to one file.
#[derive(Clone, Debug)]
pub(super) struct FileFault {
    pub(super) path: String,
    pub(super) kind: FaultKind,
    pub(super) bytes: Range<usize>,
    pub(super) original: Bytes,
}

impl fmt::Display for FileFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} at bytes {:?} of {}", self.kind, self.bytes, self.path)
    }
}

impl FileFault {
    /// Damages a file. The kind of file is chosen first, so that the journal is hit as often as the
    /// many indexes.
    pub(super) fn inject(disk: &mut SimDisk, choices: &mut impl Choices) -> Option<Self> {
        use FaultKind::{
            BitFlip, Deletion, MisdirectedSector, Truncation, ZeroedEnd, ZeroedSector,
        };
        let mut pick = |count: usize| choices.below(Label::Damage, count as u32) as usize;
        let mut by_kind: ChunkMap<(bool, &str), Vec<&str>> = ChunkMap::new();
        for (path, _) in
            disk.durable_files().filter(|(path, _)| !path.as_str().starts_with(BYSTANDER))
        {
            let kind = path.name().trim_matches(|c: char| c.is_ascii_digit());
            by_kind
                .entry((path.as_str().starts_with("__cluster"), kind))
                .or_default()
                .push(path.as_str());
        }
        // The journal and the segments are the only copy of most data.
        let weight = |kind: &str| if kind == "journal-" || kind == ".log" { 8 } else { 1 };
        let kinds: Vec<_> =
            by_kind.iter().flat_map(|((_, kind), paths)| vec![paths; weight(kind)]).collect();
        let paths = kinds.get(pick(kinds.len()))?;
        // The logs of the side topic are few and short-lived, but only they are ever deleted.
        let side_dir = format!("{SIDE_TOPIC}-");
        let side: Vec<_> = paths.iter().copied().filter(|it| it.starts_with(&side_dir)).collect();
        let paths = if side.is_empty() || pick(2) == 0 { paths } else { &side };
        let path = paths[pick(paths.len())].to_owned();
        let original = Bytes::copy_from_slice(disk.bytes(&path));
        let used = original.iter().rposition(|byte| *byte != 0)? + 1;
        let kind =
            [BitFlip, BitFlip, ZeroedSector, MisdirectedSector, Truncation, Deletion][pick(6)];
        let mut at = pick(used);
        // Most of a journal is records, but more depends on the turns that create and delete logs.
        if path.starts_with("journal-") && pick(4) == 3 {
            let name = [&[0, 1], SIDE_TOPIC.as_bytes()].concat();
            let positions = original.windows(name.len()).enumerate().filter(|(_, it)| *it == name);
            let positions: Vec<_> = positions.map(|(position, _)| position).collect();
            at = positions.get(pick(positions.len().max(1))).copied().unwrap_or(at);
        }
        let mut changed = original.to_vec();
        let sector = at / SECTOR * SECTOR..(at / SECTOR * SECTOR + SECTOR).min(changed.len());
        let is_end = kind == ZeroedSector && path.starts_with("journal-") && pick(2) == 1;
        let kind = if is_end { ZeroedEnd } else { kind };
        let bytes = match kind {
            ZeroedEnd => sector.start..changed.len(),
            BitFlip => at..at + 1,
            ZeroedSector | MisdirectedSector => sector.clone(),
            Truncation => at..changed.len(),
            Deletion => 0..changed.len(),
        };
        match kind {
            BitFlip => changed[at] ^= 1 << pick(8),
            ZeroedSector | ZeroedEnd => changed[bytes.clone()].fill(0),
            MisdirectedSector => {
                let source = pick(used) / SECTOR * SECTOR;
                let length = sector.len().min(changed.len() - source);
                changed.copy_within(source..source + length, sector.start);
            }
            Truncation | Deletion => changed.truncate(bytes.start),
        }
        let is_changed = changed != original;
        disk.replace(&path, (kind != Deletion).then(|| changed.into()));
        is_changed.then_some(Self { path, kind, bytes, original })
    }

    /// Flips a bit in the newest producer snapshot of a log, if it has one.
    pub(super) fn flip_in_snapshot(disk: &mut SimDisk, dir: &str) -> Option<Self> {
        let prefix = format!("{dir}/");
        let paths = disk.durable_files().map(|(path, _)| path.as_str());
        let snapshots =
            paths.filter(|path| path.starts_with(&prefix) && path.ends_with(".snapshot"));
        let path = snapshots.max()?.to_owned();
        let original = Bytes::copy_from_slice(disk.bytes(&path));
        let mut changed = original.to_vec();
        *changed.first_mut()? ^= 1;
        disk.replace(&path, Some(changed.into()));
        Some(Self { path, kind: FaultKind::BitFlip, bytes: 0..1, original })
    }

    pub(super) fn is_in_journal(&self) -> bool {
        self.path.starts_with("journal-")
    }

    /// Returns whether the file may have had the only copy of a batch.
    pub(super) fn may_lose_data(&self) -> bool {
        self.is_in_journal() || (self.path.contains(".log") && !self.path.starts_with("__cluster"))
    }
}
