//! Compaction of the logs that this member leads, one at a time.

use alloc::vec::Vec;

use super::ops::Purpose;
use super::{Membership, Said};
use crate::clean::JobDone;
use crate::cluster::Told;
use crate::cluster::bucket::{BucketOp, BucketResult};
use crate::cluster::chain::journal::Journal;
use crate::cluster::logs::compaction::{Compacted, Compaction, Rules};
use crate::cluster::logs::image::Piece;
use crate::time::Timestamp;

impl Membership {
    /// Goes on with the compaction under way, or begins one.
    pub(super) fn compact(&mut self, now: Timestamp) {
        if self.compaction.is_none() && core::mem::take(&mut self.may_compact) {
            self.compaction = self.next_compaction();
        }
        let Some(compaction) = &mut self.compaction else { return };
        if let Some(job) = compaction.job() {
            self.last_job += 1;
            self.said.push_back(Said::Job(self.last_job, job));
        } else if let Some(op) = compaction.op(now) {
            let life = self.writer();
            self.emit(Purpose::Compaction(life), op);
        }
    }

    fn next_compaction(&self) -> Option<Compaction> {
        let (delete_retention_ms, map_bytes_max) = self.config.compaction?;
        let number = self.journal.as_ref().map(Journal::end)?;
        let times = (self.wall_ms, self.config.producer_id_expiration_ms);
        let rules = Rules { delete_retention_ms, map_bytes_max, times };
        let mut led = self.logs.iter().filter(|((id, epoch), _)| {
            self.state.is_compacted(id.topic_id) && self.leads(*id, *epoch)
        });
        led.find_map(|(of, image)| Compaction::begin(*of, image, number, rules))
    }

    /// A piece of its work is done.
    pub(crate) fn job_done(&mut self, number: u64, done: JobDone) {
        let compaction = self.compaction.as_mut().filter(|_| number == self.last_job);
        let Some(compaction) = compaction else { return };
        if compaction.job_done(done).is_err() {
            self.compaction = None;
        }
    }

    pub(super) fn compaction_answered(&mut self, now: Timestamp, result: BucketResult) {
        let Some(compaction) = &mut self.compaction else { return };
        match compaction.answered(now, result) {
            Ok(None) => {}
            Ok(Some(compacted)) => self.compacted(compacted),
            Err(()) => self.compaction = None,
        }
    }

    /// One object takes the place of others, unless the log went on meanwhile: what is known of it is
    /// behind the last of its objects, and has to be as compaction left it.
    fn compacted(&mut self, compacted: Compacted) {
        let Some(Compaction { of, old, .. }) = self.compaction.take() else { return };
        let key = compacted.piece.key(of.0);
        // What is handed over is described to its next leader as it was.
        let is_free = self.leads(of.0, of.1) && self.checkpoints.is_idle();
        let image = self.logs.get_mut(&of).filter(|image| is_free && image.pieces == old);
        let Some(image) = image else {
            self.may_compact = true;
            return self.emit(Purpose::Nothing, BucketOp::Delete { key });
        };
        let end = image.read_below;
        if end > 0 {
            let mut segment = compacted.piece.elsewhere(of.0);
            segment.bytes = compacted.bytes_below(end);
            let aborted = compacted.known.aborted.iter().filter(|one| one.last_offset < end);
            let news = Told::Compacted {
                partition: of.0,
                segments: alloc::vec![segment],
                end,
                aborted: aborted.copied().collect(),
            };
            self.said.push_back(Said::News(news));
        }
        image.clean_end = compacted.piece.end;
        image.known = compacted.known;
        image.pieces = Vec::from([compacted.piece]);
        self.checkpoints.retire(old.iter().map(|piece: &Piece| (of.0, piece.key(of.0))));
        self.may_compact = true;
    }
}
