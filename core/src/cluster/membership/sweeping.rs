//! What lives that are over have left behind, out of the bucket: all but their seals, which a process
//! that still thinks it lives has to meet. One member does it for all.

use alloc::string::String;
use alloc::vec::Vec;

use super::Membership;
use super::ops::Purpose;
use crate::cluster::bucket::{BucketOp, BucketOutcome, BucketResult};
use crate::cluster::metadata::entry::Entry;
use crate::cluster::{Life, keys};

/// Objects that are deleted at once.
const FLYING_MAX: usize = 8;

/// A life that is swept away.
#[derive(Clone, Debug)]
pub(super) struct Sweep {
    life: Life,
    seal: String,
    /// What is to be deleted, as soon as it is known.
    keys: Option<Vec<String>>,
    flying: usize,
    /// Something may be left: it is begun again later.
    is_incomplete: bool,
}

impl Membership {
    /// Goes on with the sweep under way, or begins one.
    pub(super) fn sweep(&mut self) {
        let is_first = self.state.members().keys().next() == Some(&self.config.member.id);
        if self.sweep.is_none()
            && core::mem::take(&mut self.may_sweep)
            && is_first
            && let Some((life, end)) = self.state.unneeded()
        {
            let seal = keys::journal(life, end);
            self.sweep = Some(Sweep { life, seal, keys: None, flying: 1, is_incomplete: false });
            self.emit(Purpose::Sweep(life), BucketOp::List { folder: keys::life(life) });
        }
        while let Some(sweep) = &mut self.sweep
            && sweep.flying < FLYING_MAX
            && let Some(key) = sweep.keys.as_mut().and_then(Vec::pop)
        {
            sweep.flying += 1;
            let life = sweep.life;
            self.emit(Purpose::Sweep(life), BucketOp::Delete { key });
        }
    }

    pub(super) fn swept(&mut self, life: Life, result: BucketResult) {
        let Some(sweep) = self.sweep.as_mut().filter(|sweep| sweep.life == life) else { return };
        sweep.flying -= 1;
        match result {
            Ok(BucketOutcome::Keys(mut keys)) => {
                keys.retain(|key| *key != sweep.seal);
                sweep.keys = Some(keys);
            }
            Ok(_) => {}
            Err(_) => sweep.is_incomplete = true,
        }
        if sweep.flying == 0 && sweep.keys.as_ref().is_none_or(Vec::is_empty) {
            if !sweep.is_incomplete {
                self.metadata.wish(Entry::Swept { life });
            }
            self.sweep = None;
        }
    }
}
