//! Shrinking passes that remove clients and their operations from the plan.

use std::collections::BTreeSet;

use super::Shrinker;
use crate::clients::ClientOp;
use crate::explore::plan_of;
use crate::history::ClientId;
use crate::scenario::recorded_run::RecordedRun;
use crate::world::PlanRemovals;

/// The number of times a removal is retried with the faults at other positions.
const MOVES: u32 = 12;

impl Shrinker<'_> {
    pub(super) fn drop_clients(&mut self) {
        let clients =
            plan_of(&self.best.choices, &PlanRemovals::default()).clients.len() as ClientId;
        for client in (1..=clients).rev() {
            if !self.best.cuts.clients.contains(&client) {
                let mut candidate = self.best.clone();
                candidate.cuts.clients.insert(client);
                self.attempt_moved(candidate, MOVES);
            }
        }
    }

    /// Tries to remove ranges of whole transactions and of operations outside transactions.
    pub(super) fn drop_transactions(&mut self) {
        for (client, units) in self.units(true) {
            self.spans(units.len(), |this, from, to| {
                this.try_remove(client, units[from..to].iter().flatten());
            });
        }
    }

    /// Tries to remove ranges of single operations, including those within transactions.
    pub(super) fn drop_steps(&mut self) {
        for (client, units) in self.units(false) {
            self.spans(units.len(), |this, from, to| {
                this.try_remove(client, units[from..to].iter().flatten());
            });
        }
    }

    fn try_remove<'p>(&mut self, client: ClientId, indexes: impl Iterator<Item = &'p u32>) {
        let mut candidate: RecordedRun = self.best.clone();
        let removed = candidate.cuts.steps.entry(client).or_default();
        let before = removed.len();
        removed.extend(indexes);
        if removed.len() == before {
            return;
        }
        self.attempt_moved(candidate, MOVES);
    }

    /// Groups each producer's remaining operations into removable units. If `whole` is set, a
    /// transaction is one unit; otherwise each operation within it is. The begin and the end of a
    /// transaction are only removed together, because no client has one without the other.
    fn units(&self, whole: bool) -> Vec<(ClientId, Vec<Vec<u32>>)> {
        let gone =
            PlanRemovals { clients: self.best.cuts.clients.clone(), ..PlanRemovals::default() };
        let plan = plan_of(&self.best.choices, &gone);
        let cut = |client: ClientId| self.best.cuts.steps.get(&client);
        plan.steps()
            .map(|(client, ops)| {
                let none = BTreeSet::new();
                let cut = cut(client).unwrap_or(&none);
                (client, units_of(&ops, cut, whole))
            })
            .collect()
    }
}

pub(super) fn units_of(ops: &[&ClientOp], cut: &BTreeSet<u32>, whole: bool) -> Vec<Vec<u32>> {
    let mut units: Vec<Vec<u32>> = Vec::new();
    let mut open: Option<Vec<u32>> = None;
    for (index, op) in (0_u32..).zip(ops).filter(|(index, _)| !cut.contains(index)) {
        match op {
            ClientOp::Begin => open = Some(vec![index]),
            ClientOp::Commit | ClientOp::Abort => {
                let mut unit = open.take().unwrap_or_default();
                unit.push(index);
                if whole {
                    units.push(unit);
                }
            }
            _ => match &mut open {
                Some(unit) if whole => unit.push(index),
                _ => units.push(vec![index]),
            },
        }
    }
    units
}
