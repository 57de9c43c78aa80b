//! Decides which records a search finds.

use verdict_core::batch::Record;

use super::format::escaped_bytes;
use super::query::PageQuery;

pub(super) struct RecordFilter<'a> {
    /// The whole key, or empty for any.
    key: &'a str,
    /// A part of the key, the value or a header, in lower case.
    text: String,
}

impl<'a> RecordFilter<'a> {
    pub(super) fn new(query: &'a PageQuery) -> Self {
        Self { key: &query.key, text: query.search.to_lowercase() }
    }

    pub(super) const fn is_search(&self) -> bool {
        !self.key.is_empty() || !self.text.is_empty()
    }

    pub(super) fn matches(&self, record: &Record) -> bool {
        let headers =
            record.headers.iter().flat_map(|it| std::iter::once(&it.key).chain(&it.value));
        let mut fields = record.key.iter().chain(&record.value).chain(headers);
        (self.key.is_empty() || record.key.as_deref().is_some_and(|key| self.is_key(key)))
            && (self.text.is_empty() || fields.any(|it| self.is_in(it)))
    }

    /// A page does not escape backslashes, so its text cannot be parsed. The key is escaped instead.
    fn is_key(&self, key: &[u8]) -> bool {
        // Copying from a page often adds a space.
        [self.key, self.key.trim()].into_iter().any(|wanted| {
            key == wanted.as_bytes() || (wanted.contains('\\') && escaped_bytes(key) == wanted)
        })
    }

    fn is_in(&self, field: &[u8]) -> bool {
        let contains = |field: &str| field.to_lowercase().contains(&self.text);
        contains(&String::from_utf8_lossy(field))
            || (self.text.contains('\\') && contains(&escaped_bytes(field)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filter(query: &PageQuery) -> RecordFilter<'_> {
        RecordFilter::new(query)
    }

    #[test]
    fn key_must_be_equal() {
        let query = PageQuery::parse("key=a42+");
        let found = ["a42", "a42 ", "a420", "A42"].map(|it| filter(&query).is_key(it.as_bytes()));
        assert_eq!(found, [true, true, false, false]);
    }

    #[test]
    fn binary_key_is_found_as_a_page_shows_it() {
        let key = b"\0\0\x01\xff\\n\n";
        let shown = escaped_bytes(key);
        let query = PageQuery { key: shown.clone(), search: shown, ..PageQuery::default() };
        assert!(filter(&query).is_key(key) && filter(&query).is_in(key));
        assert!(!filter(&query).is_key(&key[1..]));
    }

    #[test]
    fn text_is_found_in_any_case() {
        assert!(filter(&PageQuery::parse("search=über+")).is_in("Die Übergabe".as_bytes()));
    }
}
