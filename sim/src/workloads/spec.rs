//! What a workload needs to be created for a world, and to be written as a `[[client]]` table.

use core::ops::RangeInclusive;

use toml::{Table, Value};

use crate::history::{ClientId, PartitionNumber};

/// The world that a new client joins.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Setup {
    /// The id of the client. Further clients take the following ones.
    pub(crate) id: ClientId,
    pub(crate) parts: PartitionNumber,
    /// The partitions to which every producer may write.
    pub(crate) shared_parts: PartitionNumber,
    pub(crate) groups: u16,
    /// Whether clients have the timeouts and sizes of the Java client.
    pub(crate) uses_defaults: bool,
}

/// A `[[client]]` table. An invalid value counts as absent, and the scenario reports it afterwards.
pub(crate) trait Spec {
    fn flag(&mut self, setting: &'static str) -> bool;

    fn number(&mut self, setting: &'static str, range: RangeInclusive<u16>) -> Option<u16>;

    /// Returns the position in `known` of each operation. Without this call, the client accepts none.
    fn ops(&mut self, what: &str, known: &[&str]) -> Vec<usize>;

    fn reject(&mut self, reason: &str);
}

/// A table under construction. A key that has its default value is left out.
#[derive(Default)]
pub(crate) struct Keys(pub(crate) Table);

impl Keys {
    pub(crate) fn of_kind(kind: &str) -> Self {
        Self::default().with("kind", kind)
    }

    pub(crate) fn with(mut self, key: &str, value: impl Into<Value>) -> Self {
        self.0.insert(key.to_owned(), value.into());
        self
    }

    pub(crate) fn with_if(self, is_set: bool, key: &str, value: impl Into<Value>) -> Self {
        if is_set { self.with(key, value) } else { self }
    }

    pub(crate) fn flag(self, key: &str, is_set: bool) -> Self {
        self.with_if(is_set, key, true)
    }

    pub(crate) fn number(self, key: &str, value: impl TryInto<i64>, default: i64) -> Self {
        let value = value.try_into().unwrap_or(i64::MAX);
        self.with_if(value != default, key, value)
    }

    pub(crate) fn table(self, key: &str, inner: Self) -> Self {
        self.with_if(!inner.0.is_empty(), key, inner.0)
    }

    pub(crate) fn list<T: Into<Value>>(self, key: &str, items: impl Iterator<Item = T>) -> Self {
        let items: Vec<Value> = items.map(Into::into).collect();
        self.with_if(!items.is_empty(), key, items)
    }
}
