//! The `[[invariant]]` tables: statements that must hold in every run, whichever faults it has.

use toml::Spanned;

use super::clients::{NamedOp, ScenarioClients};
use super::format::{InvariantEntry, Text};
use super::outcome::ScenarioOutcome;
use super::source::{ParseError, ParseResult};
use crate::workloads::ClientOp;

/// A relation between operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    Always,
    Never,
    Atomic,
    AtMostOne,
    /// If the first takes effect, the others do.
    Implies,
    Order,
    /// The operations are pairs, and the same side comes first in all of them.
    SameOrder,
}

/// One invariant.
#[derive(Clone, Debug)]
pub(super) struct Invariant {
    rule: Rule,
    names: Vec<String>,
    ops: Vec<NamedOp>,
}

pub(super) fn parse(
    tables: &[Spanned<InvariantEntry>],
    clients: &ScenarioClients,
) -> ParseResult<Vec<Invariant>> {
    let mut invariants = Vec::new();
    for table in tables {
        let entry = table.get_ref();
        let mut rules = vec![
            (Rule::Always, entry.always.clone()),
            (Rule::Never, entry.never.clone()),
            (Rule::Atomic, entry.atomic.clone()),
            (Rule::AtMostOne, entry.at_most_one.clone()),
            (Rule::Order, entry.order.clone()),
            (Rule::SameOrder, entry.same_order.concat()),
        ];
        for (first, others) in &entry.implies {
            rules.push((Rule::Implies, [core::slice::from_ref(first), others].concat()));
        }
        rules.retain(|(_, names)| !names.is_empty());
        if rules.is_empty() && !entry.is_about_services() {
            return Err(ParseError::at(table, "the invariant states nothing"));
        }
        if entry.same_order.iter().any(|pair| pair.len() != 2) {
            return Err(ParseError::at(table, "each entry of same_order is a pair of names"));
        }
        for (rule, names) in rules {
            invariants.push(Invariant::new(rule, &names, clients)?);
        }
    }
    Ok(invariants)
}

impl Invariant {
    fn new(rule: Rule, names: &[Text], clients: &ScenarioClients) -> ParseResult<Self> {
        let least = match rule {
            Rule::Always | Rule::Never => 1,
            Rule::SameOrder => 4,
            _ => 2,
        };
        if names.len() < least {
            return Err(ParseError::at(&names[0], format!("this invariant needs {least} names")));
        }
        let is_about_order = matches!(rule, Rule::Order | Rule::SameOrder);
        let mut ops = Vec::new();
        let mut previous_part = None;
        for (index, name) in names.iter().enumerate() {
            let named = clients.find_op(name)?;
            if named.is_empty_end {
                let message = "an empty transaction sends no EndTxn; use \"commit anyway\" or \"abort anyway\"";
                return Err(ParseError::at(name, message));
            }
            let part = match named.op {
                ClientOp::Send { part, .. }
                | ClientOp::Straggler { part, .. }
                | ClientOp::Plain { part } => Some(part),
                _ if is_about_order => {
                    return Err(ParseError::at(name, "this operation sends no record"));
                }
                ClientOp::Offsets { .. } | ClientOp::Save | ClientOp::Commit | ClientOp::Abort => {
                    None
                }
                _ => {
                    let message = "an invariant applies to send, offsets, commit, abort and save";
                    return Err(ParseError::at(name, message));
                }
            };
            let begins_list = index == 0 || (rule == Rule::SameOrder && index % 2 == 0);
            if is_about_order && !begins_list && part != previous_part {
                return Err(ParseError::at(name, "records of different partitions have no order"));
            }
            previous_part = part;
            ops.push(named.clone());
        }
        Ok(Self { rule, names: names.iter().map(|name| name.get_ref().clone()).collect(), ops })
    }

    /// Describes how a run violates the invariant, if it does.
    pub(super) fn violation(&self, outcome: &ScenarioOutcome<'_>) -> Option<String> {
        // A replaced offset counts only where the rule requires an effect.
        let is_required = |index: usize| match self.rule {
            Rule::Always | Rule::Atomic => true,
            Rule::Implies => index > 0,
            _ => false,
        };
        let has_effect = |(index, op): (usize, &NamedOp)| {
            outcome.took_effect(op) || (is_required(index) && outcome.is_replaced_offset(op))
        };
        let effects: Vec<bool> = self.ops.iter().enumerate().map(has_effect).collect();
        let offsets: Vec<Option<i64>> =
            self.ops.iter().map(|op| outcome.visible_offset(op)).collect();
        let count = effects.iter().filter(|effect| **effect).count();
        let has_all = count == effects.len();
        let (key, holds) = match self.rule {
            Rule::Always => ("always", has_all),
            Rule::Never => ("never", count == 0),
            Rule::Atomic => ("atomic", count == 0 || has_all),
            Rule::AtMostOne => ("at_most_one", count <= 1),
            Rule::Implies => ("implies", !effects[0] || has_all),
            Rule::Order => ("order", offsets.iter().flatten().is_sorted()),
            Rule::SameOrder => {
                let orders = offsets.chunks(2).filter_map(|pair| Some(pair[0]? < pair[1]?));
                let orders: Vec<bool> = orders.collect();
                ("same_order", orders.iter().all(|order| *order == orders[0]))
            }
        };
        if holds {
            return None;
        }
        let observed = self.names.iter().enumerate().map(|(index, name)| match offsets[index] {
            Some(offset) => format!("{name} is visible at offset {offset}"),
            None if effects[index] => format!("{name} took effect"),
            None => format!("{name} did not take effect"),
        });
        Some(format!(
            "the invariant {key} does not hold; {}",
            observed.collect::<Vec<_>>().join(", ")
        ))
    }
}
