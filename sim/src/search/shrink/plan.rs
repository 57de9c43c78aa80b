//! Shrinking passes that remove clients and their operations from the plan.

use std::collections::BTreeSet;

use super::Shrinker;
use crate::history::ClientId;
use crate::scenario::recorded_run::RecordedRun;
use crate::workloads::ClientOp;
use crate::world::PlanRemovals;
use crate::world::run::recorded_plan;

impl Shrinker<'_> {
    pub(super) fn drop_clients(&mut self) {
        let clients =
            recorded_plan(&self.best.choices, &PlanRemovals::default()).clients.len() as ClientId;
        for client in (1..=clients).rev() {
            let mut candidate = self.best.clone();
            candidate.cuts.clients.insert(client);
            self.attempt_with_retries(candidate);
        }
    }

    /// Searches for the first transaction from which on each producer's operations are not needed.
    pub(super) fn drop_last_operations(&mut self) {
        for client in self.producers() {
            let units = self.units(client, true);
            let mut low = 0;
            let mut high = units.len();
            while low < high {
                let middle = low + (high - low) / 2;
                if self.attempt(self.without_units(client, &units[middle..])) {
                    high = middle;
                } else {
                    low = middle + 1;
                }
            }
        }
    }

    /// Tries to remove ranges of transactions if `whole` is set, or else of single operations.
    pub(super) fn drop_operations(&mut self, whole: bool) {
        for client in self.producers() {
            self.remove_ranges(
                1,
                |this| this.units(client, whole),
                |this, units| this.attempt_with_retries(this.without_units(client, units)),
            );
        }
    }

    fn producers(&self) -> Vec<ClientId> {
        recorded_plan(&self.best.choices, &self.best.cuts)
            .steps()
            .map(|(client, _)| client)
            .collect()
    }

    fn without_units(&self, client: ClientId, units: &[Vec<u32>]) -> RecordedRun {
        let mut candidate = self.best.clone();
        candidate.cuts.steps.entry(client).or_default().extend(units.iter().flatten());
        candidate
    }

    /// Groups a producer's remaining operations into removable units. If `whole` is set, a
    /// transaction is one unit; otherwise each operation within it is. The begin and the end of a
    /// transaction are only removed together.
    fn units(&self, client: ClientId, whole: bool) -> Vec<Vec<u32>> {
        let plan = recorded_plan(&self.best.choices, &PlanRemovals::default());
        let ops = plan.steps().find(|(of, _)| *of == client).map(|(_, ops)| ops);
        let none = BTreeSet::new();
        let cut = self.best.cuts.steps.get(&client).unwrap_or(&none);
        units_of(&ops.unwrap_or_default(), cut, whole)
    }
}

/// Also removes the operations that a producer can no longer execute. Removals are indexes into the
/// generated operations, so after a change to the choices they may remove a `begin` alone.
pub(super) fn without_invalid_operations(mut run: RecordedRun) -> RecordedRun {
    while let Some((client, invalid)) = recorded_plan(&run.choices, &run.cuts).invalid_op() {
        let removed = run.cuts.steps.entry(client).or_default();
        let generated = (0..).filter(|index| !removed.contains(index)).nth(invalid.index);
        removed.extend(generated);
    }
    run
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
    units.extend(open.filter(|_| whole));
    units
}
