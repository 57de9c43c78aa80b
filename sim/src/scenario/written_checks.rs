//! Writes the outcome of a run into its file as a `[[check]]`. Comments and other keys stay.

use toml_edit::{Array, ArrayOfTables, DocumentMut, InlineTable, Item, Table, Value};

use super::checks::Visibility;
use super::outcome::{ScenarioOutcome, result_of};
use super::{CHECKS_ORACLE, Scenario, ScenarioError};
use crate::env::observations::CheckPoint;
use crate::trace::Trace;
use crate::workloads::ClientOp;
use crate::world::World;
use crate::world::run::RunFailure;

const KEYS: [&str; 7] = [
    "results",
    "visible",
    "hidden",
    "absent",
    "transactions",
    "last_stable_offsets",
    "group_offsets",
];

impl Scenario {
    /// Returns the text of this scenario with the checks for the outcome of its run.
    ///
    /// # Errors
    ///
    /// Fails if the file has no outcome of its own, or if another of its runs has a different one.
    pub fn with_written_checks(&self, text: &str) -> Result<String, ScenarioError> {
        let failed =
            |message: &str| ScenarioError::File(format!("cannot write the checks: {message}"));
        if self.is_generated() {
            return Err(failed("a saved seed or a recorded run has no checks"));
        }
        let mut observed = self.without_checks();
        observed.observations.observe_only(CheckPoint::End);
        let mut values = None;
        let run = observed.run_with(Trace::quiet(), |world| {
            match &self.steps {
                Some(steps) => _ = super::step::run(world, steps),
                None => world.run(),
            }
            values = self.outcome_values(world);
        });
        if let Some(problem) = run.unused_pins.first() {
            return Err(failed(&format!("the file is stale: {problem}")));
        }
        let values = values.ok_or_else(|| failed("the run did not reach its end"))?;
        let mut file: DocumentMut = text.parse().expect("the text has been parsed as a scenario");
        let tables = file.entry("check").or_insert_with(|| ArrayOfTables::new().into());
        let tables = tables
            .as_array_of_tables_mut()
            .ok_or_else(|| failed("write each check as [[check]]"))?;
        replace_final_checks(tables, values);
        let line_end = if text.contains("\r\n") { "\r\n" } else { "\n" };
        let text = String::from_iter(file.to_string().lines().flat_map(|line| [line, line_end]));
        let written =
            Self { invariants: Vec::new(), guarantees: Vec::new(), ..Self::parse(&text)? };
        if let Some(RunFailure::Violations(found)) = written.run(Trace::quiet()).failure
            && let Some(violation) =
                found.iter().find(|violation| violation.oracle == CHECKS_ORACLE)
        {
            return Err(failed(&format!("a check would still fail: {}", violation.summary())));
        }
        Ok(text)
    }

    /// Returns the value of each of [`KEYS`].
    fn outcome_values(&self, world: &World) -> Option<[Value; KEYS.len()]> {
        let observations = world.observations();
        let end = observations.points.first()?.snapshot.as_ref()?;
        let (outcome, names) = (ScenarioOutcome::of(world), &observations.names);
        let mut ops = Vec::from_iter(&self.named_ops);
        ops.sort_by_key(|(_, named)| (named.key.client, core::cmp::Reverse(named.key.remaining)));
        let results = ops
            .iter()
            .filter(|(_, named)| {
                named.has_result() && !matches!(named.op, ClientOp::Begin | ClientOp::Save)
            })
            .map(|(name, named)| {
                (name.as_str(), result_of(outcome.op(named.key), named.op == ClientOp::Commit))
            });
        let [visible, hidden, absent] =
            [Visibility::Visible, Visibility::Hidden, Visibility::Absent].map(|wanted| {
                let found = ops
                    .iter()
                    .filter(|(_, named)| outcome.visibility_of(named.key, end) == Some(wanted));
                Array::from_iter(found.map(|(name, _)| name.as_str())).into()
            });
        let states = observations
            .transactional_ids
            .iter()
            .filter_map(|id| Some((id.as_str(), end.transactions.get(id)?.state.name())));
        let offsets =
            end.partitions.iter().map(|(part, state)| (names.partition(*part), state.last_stable));
        let mut groups = InlineTable::new();
        for (key, offset) in &end.group_offsets {
            let group =
                groups.entry(names.apply(&key.group)).or_insert_with(|| InlineTable::new().into());
            let group = group.as_inline_table_mut().expect("it was inserted as a table");
            group.insert(names.partition(key.part), (*offset).into());
        }
        let [results, states, offsets] = [
            InlineTable::from_iter(results),
            InlineTable::from_iter(states),
            InlineTable::from_iter(offsets),
        ];
        Some([
            results.into(),
            visible,
            hidden,
            absent,
            states.into(),
            offsets.into(),
            groups.into(),
        ])
    }
}

/// Puts the values into the first check that has no `at`, and removes their keys from the other such checks.
fn replace_final_checks(tables: &mut ArrayOfTables, values: [Value; KEYS.len()]) {
    let is_final = |table: &Table| !table.contains_key("at");
    if !tables.iter().any(is_final) {
        tables.push(Table::new());
    }
    let mut finals = tables.iter_mut().filter(|table| is_final(table));
    let first = finals.next().expect("one has been added");
    for (key, mut value) in KEYS.into_iter().zip(values) {
        let is_empty = value.as_array().is_some_and(Array::is_empty)
            || value.as_inline_table().is_some_and(InlineTable::is_empty);
        if is_empty {
            first.remove(key);
        } else {
            if let Some(earlier) = first.get(key).and_then(Item::as_value) {
                value.decor_mut().clone_from(earlier.decor());
            }
            first[key] = Item::Value(value);
        }
    }
    finals.for_each(|table| table.retain(|key, _| !KEYS.contains(&key)));
    tables.retain(|table| !table.is_empty());
}
