//! Builds the image of a log from the journals of its previous leaders, and determines whether
//! anything that the log needs is damaged.

use alloc::format;
use alloc::vec::Vec;

use verdict_collections::ChunkMap;

use super::image::BucketLogImage;
use super::journal_reader::JournalReader;
use crate::cluster::chain::envelope::MISSING;
use crate::cluster::metadata::brokers_and_leaders::JournalSpan;
use crate::cluster::{Incarnation, Leadership, LogChange, keys};
use crate::damage::{Damage, Impact};
use crate::types::{Offset, PartitionId};

/// Everything that could be read of a log.
#[derive(Clone, Debug, Default)]
pub(crate) struct AssembledLog {
    /// The image. Its tail may have gaps if the log is damaged.
    pub(crate) image: BucketLogImage,
    /// The damage that affects the log. The reports do not name the partition.
    pub(crate) damage: Vec<Damage>,
    /// Whether batches may be lost after the last one in the image.
    pub(crate) is_end_unknown: bool,
    /// Whether a checkpoint that may have referenced more segments is unreadable.
    pub(crate) is_checkpoint_lost: bool,
    /// Whether the log state of the flushed prefix is unreadable.
    pub(crate) is_state_lost: bool,
}

impl AssembledLog {
    /// Builds a log from the newest checkpoint that contains it and all later changes. `readers`
    /// must have a reader for every span.
    pub(super) fn new(
        id: PartitionId,
        spans: &[JournalSpan],
        readers: &ChunkMap<Incarnation, JournalReader>,
    ) -> Self {
        let found = spans.iter().enumerate().rev().find_map(|(at, span)| {
            let image = readers[&span.incarnation].image(Leadership::new(id, span.epoch))?;
            Some((at, image.clone()))
        });
        let mut log = Self::default();
        let mut first = 0;
        if let Some((at, image)) = found {
            first = at;
            log.image = image;
        } else if let Some(span) = spans.first() {
            log.check_start(span, &readers[&span.incarnation]);
        }
        for span in &spans[first..] {
            log.apply_span(id, span, &readers[&span.incarnation]);
        }
        log
    }

    /// Checks that a log without an image was empty when its first span began. Otherwise the
    /// metadata dropped the earlier spans because a checkpoint had covered them.
    fn check_start(&mut self, span: &JournalSpan, reader: &JournalReader) {
        let is_imported = span.incarnation.is_synthetic();
        let needs_image = if is_imported { !reader.has_checkpoint() } else { span.epoch > 0 };
        if needs_image {
            self.is_checkpoint_lost = true;
            let prefix = format!("{}/checkpoint/", keys::incarnation(span.incarnation));
            let missing = || Damage::new(prefix, MISSING, Impact::Offline);
            self.add_gap(reader.checkpoint_damage().cloned().unwrap_or_else(missing));
        }
    }

    fn apply_span(&mut self, id: PartitionId, span: &JournalSpan, reader: &JournalReader) {
        let gaps = || reader.gaps_of(id).filter(|gap| gap.numbers.start < span.end);
        self.is_checkpoint_lost |= gaps().any(|gap| gap.may_be_checkpointed);
        let mut gaps = gaps().peekable();
        for (number, change) in reader.changes(Leadership::new(id, span.epoch)) {
            while let Some(gap) = gaps.next_if(|gap| gap.numbers.start < *number) {
                self.add_gap(gap.damage.clone());
            }
            if let LogChange::Append(batch) = change {
                self.check_offset(batch.base_offset(), span.incarnation, *number);
            }
            self.image.apply(change);
        }
        for gap in gaps {
            self.add_gap(gap.damage.clone());
        }
    }

    fn add_gap(&mut self, damage: Damage) {
        self.is_end_unknown = true;
        if self.damage.iter().all(|known| known.file != damage.file) {
            self.damage.push(damage.at_offsets(self.image.end()..Offset::MAX));
        }
    }

    /// Checks that a batch continues the log, or else determines the offsets of the gaps before it.
    fn check_offset(&mut self, base: Offset, incarnation: Incarnation, number: u64) {
        let end = self.image.end();
        if self.is_end_unknown {
            self.is_end_unknown = false;
            for damage in &mut self.damage {
                if damage.offsets.as_ref().is_some_and(|offsets| offsets.end == Offset::MAX) {
                    damage.offsets = (end < base).then_some(end..base);
                }
            }
        } else if base != end.max(self.image.log_start) {
            let problem = format!("continues the log at offset {base} instead of {end}");
            let damage = Damage::new(keys::journal(incarnation, number), problem, Impact::Offline);
            self.damage.push(damage.at_offsets(end.min(base)..end.max(base)));
        }
    }
}
