//! Compares parts of JSON responses as tables.

use serde_json::Value;

use super::json::items;
use super::{CheckResult, check_eq};

/// Rows in any order, each an array. The leading columns are the key.
#[derive(Clone, Debug, Default)]
pub(super) struct Table(pub(super) Vec<Value>);

impl Table {
    /// Flattens a response. A row takes its columns, which are separated by spaces, from the
    /// outermost object that has the last one, and from the objects around it.
    pub(super) fn of(response: &Value, columns: &str) -> Self {
        let columns: Vec<&str> = columns.split(' ').collect();
        let mut table = Self::default();
        table.collect(response, &columns, &vec![&Value::Null; columns.len()]);
        table
    }

    fn collect(&mut self, value: &Value, columns: &[&str], outer: &[&Value]) {
        for map in items(value).iter().filter_map(Value::as_object) {
            let row = columns
                .iter()
                .zip(outer)
                .map(|(name, inherited)| map.get(*name).unwrap_or(inherited));
            let row: Vec<&Value> = row.collect();
            if map.contains_key(columns[columns.len() - 1]) {
                self.0.push(row.into_iter().cloned().collect());
            } else {
                map.values().for_each(|value| self.collect(value, columns, &row));
            }
        }
    }

    pub(super) fn get(&self, key: &Value) -> Option<&Value> {
        self.0.iter().find(|row| items(row).starts_with(items(key)))
    }

    pub(super) fn remove(&mut self, key: &Value) {
        self.0.retain(|row| !items(row).starts_with(items(key)));
    }

    pub(super) fn put(&mut self, key_columns: usize, row: Value) {
        self.remove(&items(&row)[..key_columns].into());
        self.0.push(row);
    }

    pub(super) fn filter(&self, is_kept: &dyn Fn(&Value) -> bool) -> Self {
        Self(self.0.iter().filter(|row| is_kept(row)).cloned().collect())
    }

    pub(super) fn check(&self, what: &str, expected: &Self) -> CheckResult {
        let only_in = |one: &Self, other: &Self| {
            Value::from(one.filter(&|row| !other.0.contains(row)).0).to_string()
        };
        check_eq(what, only_in(self, expected), only_in(expected, self))?;
        check_eq(what, self.0.len(), expected.0.len())
    }
}
