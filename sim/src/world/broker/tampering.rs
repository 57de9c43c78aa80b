//! Damages or edits the disk of a node while it is down.

use verdict_core::marks::Mark;
use verdict_page::Kind;

use super::{Broker, Stopping};
use crate::choices::{Choices, Fault, Label};
use crate::history::Event;
use crate::marks;
use crate::world::env::Env;
use crate::world::pins::Harm;

impl Broker {
    /// Applies scripted and random changes to the disk after the node has stopped.
    pub(super) fn tamper(&mut self, env: &mut Env) {
        for harm in core::mem::take(&mut self.harms) {
            self.harm(env, harm);
        }
        let deleted = env.records_deleted || marks::count(Mark::RetentionMovedLogStart) > 0;
        if core::mem::take(&mut self.dies_cleaned) {
            self.disk.lose_snapshots(deleted);
        }
        if env.choices.chance(Label::DerivedDamaged, env.profile.rate(Fault::DerivedDamaged))
            && let Some(path) = self.disk.damage_derived(deleted, &mut env.choices)
        {
            self.mark(env, Kind::Fault, || format!("disk fault: {path} is damaged"));
        }
        if env.choices.chance(Label::NewerRecord, env.profile.rate(Fault::NewerRecord)) {
            self.disk.put_records_of_other_versions();
        }
        // In a cluster, epochs are advanced in the shared store instead.
        if matches!(core::mem::take(&mut self.stopping), Stopping::Done)
            && !self.is_member()
            && core::mem::take(&mut env.epochs_to_age)
        {
            self.say(env, || "producer epochs on disk are advanced to near exhaustion".to_owned());
            let aged = self.disk.age_epochs(&mut env.choices);
            env.note_aged(aged);
        }
        let rate = env.profile.rate(Fault::CheckpointLost);
        let rate = if self.disk.has_hole() { rate.max(env.holes_rot) } else { rate };
        if env.choices.chance(Label::CheckpointLost, rate) {
            let both = self.disk.lose_checkpoints(&mut env.choices);
            let what = if both { "both checkpoint files are" } else { "one checkpoint file is" };
            self.mark(env, Kind::Fault, || format!("disk fault: {what} lost"));
            if both {
                env.history.push(env.now_us, 0, Event::Damaged { records: false });
            }
        }
        if env.choices.chance(Label::Rot, env.profile.rate(Fault::Rot))
            && let Some(path) = self.disk.rot(&mut env.choices)
        {
            self.mark(env, Kind::Fault, || format!("disk fault: bit flipped in {path}"));
            // A clustered broker's disk is not the only copy of the data.
            if self.is_member() {
                self.has_rot = true;
            } else {
                env.history.push(env.now_us, 0, Event::Damaged { records: true });
            }
            env.profile.set(Fault::Rot, 0);
        }
    }

    fn harm(&mut self, env: &mut Env, harm: Harm) {
        self.mark(env, Kind::Fault, || format!("scripted disk fault: {harm:?}"));
        match harm {
            Harm::LoseCheckpoints => {
                self.disk.lose_both_checkpoints();
                env.history.push(env.now_us, 0, Event::Damaged { records: false });
            }
            // Unsynced segments can be lost in any order. The journal still has their data.
            Harm::LoseSegment(part, nth) => self.disk.lose_segment(part, nth),
            Harm::Rot(part) => {
                self.disk.rot_segment(part, &mut env.choices);
                env.history.push(env.now_us, 0, Event::Damaged { records: true });
            }
        }
    }
}
