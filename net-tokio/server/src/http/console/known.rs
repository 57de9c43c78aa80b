//! Values that the console may have been unable to obtain.
//!
//! A page gets its data from the [model](super::model) only in these types. They render what is missing as
//! "unknown", and have no method that turns it into 0, an empty list or "not found".

use std::iter::Sum;

use maud::{Output, ToHtml};

use super::format::{count, number};

const UNKNOWN: &str = "unknown";

/// A single value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Known<T> {
    Is(T),
    #[default]
    Unknown,
}

impl<T> Known<T> {
    pub(super) fn map<U>(self, convert: impl FnOnce(T) -> U) -> Known<U> {
        match self {
            Self::Is(value) => Known::Is(convert(value)),
            Self::Unknown => Known::Unknown,
        }
    }
}

impl<T> From<Option<T>> for Known<T> {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Unknown, Self::Is)
    }
}

impl<T: ToHtml> ToHtml for Known<T> {
    fn append_html_to(&self, output: &mut Output) {
        match self {
            Self::Is(value) => output.push(value),
            Self::Unknown => output.push(UNKNOWN),
        }
    }
}

/// A sum, which is only a lower bound if one of its parts is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Count {
    at_least: u64,
    is_exact: bool,
}

impl Count {
    pub(super) const ZERO: Self = Self::new(0, true);

    pub(super) const fn new(at_least: u64, is_exact: bool) -> Self {
        Self { at_least, is_exact }
    }

    pub(super) const fn exactly(count: usize) -> Self {
        Self::new(count as u64, true)
    }

    pub(super) const fn at_least(self) -> u64 {
        self.at_least
    }

    /// Formats the count with a unit.
    pub(super) fn with(self, format: impl FnOnce(u64) -> String) -> String {
        match self {
            Self { at_least, is_exact: true } => format(at_least),
            Self { at_least: 0, .. } => UNKNOWN.into(),
            Self { at_least, .. } => format!("≥ {}", format(at_least)),
        }
    }

    /// Formats the count with the singular or plural noun.
    pub(super) fn of(self, singular: &str, plural: &str) -> String {
        match self {
            Self { at_least, is_exact: true } => count(at_least, singular, plural),
            Self { at_least: 0, .. } => format!("an unknown number of {plural}"),
            Self { at_least, .. } => format!("at least {}", count(at_least, singular, plural)),
        }
    }
}

impl Sum<Known<u64>> for Count {
    fn sum<I: Iterator<Item = Known<u64>>>(parts: I) -> Self {
        parts.fold(Self::ZERO, |sum, part| match part {
            Known::Is(part) => Self { at_least: sum.at_least.saturating_add(part), ..sum },
            Known::Unknown => Self { is_exact: false, ..sum },
        })
    }
}

impl ToHtml for Count {
    fn append_html_to(&self, output: &mut Output) {
        output.push(self.with(number));
    }
}

/// The reason why a lookup has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Missing {
    /// The item does not exist, or is hidden from the visitor.
    Absent,
    Unknown,
}

/// A list to which some brokers may not have contributed.
#[derive(Clone, Debug)]
pub(super) struct Listing<T> {
    items: Vec<T>,
    is_complete: bool,
}

impl<T> Listing<T> {
    pub(super) fn new(items: impl IntoIterator<Item = T>, is_complete: bool) -> Self {
        Self { items: items.into_iter().collect(), is_complete }
    }

    /// Returns the items that are known. Use [`Self::count`] to say that there are none.
    pub(super) fn known(&self) -> &[T] {
        &self.items
    }

    pub(super) const fn is_complete(&self) -> bool {
        self.is_complete
    }

    pub(super) const fn count(&self) -> Count {
        Count::new(self.items.len() as u64, self.is_complete)
    }

    pub(super) fn find(self, is_wanted: impl FnMut(&T) -> bool) -> Result<T, Missing> {
        let missing = if self.is_complete { Missing::Absent } else { Missing::Unknown };
        self.items.into_iter().find(is_wanted).ok_or(missing)
    }

    pub(super) fn filter_map<U>(self, convert: impl FnMut(T) -> Option<U>) -> Listing<U> {
        Listing::new(self.items.into_iter().filter_map(convert), self.is_complete)
    }

    pub(super) fn filter(self, mut keep: impl FnMut(&T) -> bool) -> Self {
        self.filter_map(|item| keep(&item).then_some(item))
    }

    pub(super) fn sorted_by_key<K: Ord>(mut self, key: impl FnMut(&T) -> K) -> Self {
        self.items.sort_by_cached_key(key);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sum_with_an_unknown_part_is_a_lower_bound() {
        let sum = |parts: &[Known<u64>]| parts.iter().copied().sum::<Count>().with(number);
        assert_eq!(sum(&[Known::Is(0)]), "0");
        assert_eq!(sum(&[Known::Is(0), Known::Unknown]), "unknown");
        assert_eq!(sum(&[Known::Unknown, Known::Is(7)]), "≥ 7");
    }

    #[test]
    fn item_is_absent_only_from_a_complete_listing() {
        let find = |is_complete| Listing::new([1], is_complete).find(|it| *it == 2);
        assert_eq!([find(true), find(false)], [Err(Missing::Absent), Err(Missing::Unknown)]);
    }
}
