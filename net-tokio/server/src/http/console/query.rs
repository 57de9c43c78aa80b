//! The query string of a console page.

use form_urlencoded::{Serializer, parse};
use verdict_core::types::{Offset, TopicPartition};

use super::format::number;
use super::start::EPOCH_MS_MIN;

/// The number of table rows per page.
pub(super) const ROWS_PER_PAGE: usize = 50;

/// The parsed query parameters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct PageQuery {
    /// The name of the topic or group to show.
    pub(super) name: String,
    /// The substring that names must contain.
    pub(super) search: String,
    /// The column to sort by.
    pub(super) sort: String,
    /// The zero-based page number.
    pub(super) page: usize,
    /// The partition whose records to show, or `None` for all.
    pub(super) partition: Option<i32>,
    /// Whether the page reloads itself.
    pub(super) follows: bool,
    /// The offset or time of the first record to show.
    pub(super) from: String,
    /// The key that records must have.
    pub(super) key: String,
    /// The [position](super::cursor) at which a list of records continues.
    pub(super) cursor: String,
}

impl PageQuery {
    /// Parses a query string, ignoring unknown parameters.
    pub(super) fn parse(query: &str) -> Self {
        let mut page_query = Self::default();
        for (key, value) in parse(query.as_bytes()) {
            match &*key {
                "name" => page_query.name = value.into_owned(),
                "search" => page_query.search = value.trim().to_owned(),
                "key" => page_query.key = value.into_owned(),
                "cursor" => page_query.cursor = value.into_owned(),
                "sort" => page_query.sort = value.into_owned(),
                "from" => page_query.from = value.into_owned(),
                "partition" if !value.is_empty() => {
                    page_query.partition = Some(value.parse().unwrap_or(-1));
                }
                "follow" => page_query.follows = true,
                "page" => {
                    page_query.page = value.parse::<usize>().map_or(0, |page| page.max(1) - 1);
                }
                _ => {}
            }
        }
        page_query
    }

    /// Encodes the parameters as a query string.
    fn encode(&self) -> String {
        let mut query = Serializer::new(String::new());
        for (key, value) in [
            ("name", &self.name),
            ("search", &self.search),
            ("sort", &self.sort),
            ("from", &self.from),
            ("key", &self.key),
            ("cursor", &self.cursor),
        ] {
            if !value.is_empty() {
                query.append_pair(key, value);
            }
        }
        if let Some(partition) = self.partition {
            query.append_pair("partition", &partition.to_string());
        }
        if self.follows {
            query.append_pair("follow", "on");
        }
        if self.page > 0 {
            query.append_pair("page", &(self.page + 1).to_string());
        }
        query.finish()
    }

    /// Returns the URL of a page with these parameters.
    pub(super) fn url(&self, path: &str) -> String {
        format!("{path}?{}", self.encode())
    }

    /// Returns whether `name` contains the search text, ignoring case.
    pub(super) fn matches(&self, name: &str) -> bool {
        self.search.is_empty() || name.to_lowercase().contains(&self.search.to_lowercase())
    }

    /// Returns the partition to which `from` refers.
    pub(super) fn topic_partition(&self) -> TopicPartition {
        TopicPartition::new(&*self.name, self.partition.unwrap_or(0))
    }

    /// Returns the number of the current page of a list, which may have shrunk since the link was made.
    pub(super) fn page_of(&self, rows: usize) -> usize {
        self.page.min(rows.saturating_sub(1) / ROWS_PER_PAGE)
    }

    /// Returns the rows of the current page.
    pub(super) fn rows<'a, T>(&self, rows: &'a [T]) -> &'a [T] {
        let from = self.page_of(rows.len()) * ROWS_PER_PAGE;
        &rows[from..rows.len().min(from + ROWS_PER_PAGE)]
    }
}

/// Returns the URL of a page about a position in a partition.
pub(super) fn records_url(path: &str, partition: &TopicPartition, offset: Offset) -> String {
    let query = PageQuery {
        name: partition.topic.to_string(),
        partition: Some(partition.partition),
        from: if offset < EPOCH_MS_MIN { offset.to_string() } else { number(offset) },
        ..PageQuery::default()
    };
    query.url(path)
}

/// Returns the URL of the page for one topic or group.
pub(super) fn detail_url(path: &str, name: &str) -> String {
    let page_query = PageQuery { name: name.to_owned(), ..PageQuery::default() };
    page_query.url(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn query_string_round_trips() {
        let page_query = PageQuery {
            name: "a&b=c d/é\n\"<".to_owned(),
            search: "100%".to_owned(),
            sort: "lag".to_owned(),
            page: 6,
            partition: Some(2),
            follows: true,
            from: "2026-01-31 09:30".to_owned(),
            key: " \\xff".to_owned(),
            cursor: "older-0-0--end".to_owned(),
        };
        assert_eq!(PageQuery::parse(&page_query.encode()), page_query);
        assert_eq!(PageQuery::parse("page=0&page=x&%zz=%ff&&="), PageQuery::default());
    }

    #[test]
    fn page_beyond_the_last_is_the_last() {
        let rows: Vec<usize> = (0..120).collect();
        let page = |page| PageQuery { page, ..PageQuery::default() }.rows(&rows).len();
        assert_eq!([page(0), page(2), page(3), page(usize::MAX)], [50, 20, 20, 20]);
    }

    #[test]
    fn search_matches_any_substring() {
        let is_match = |search: &str, name| {
            PageQuery { search: search.to_owned(), ..PageQuery::default() }.matches(name)
        };
        assert!(is_match("", "a") && is_match("ORD", "my-orders") && is_match("É", "café"));
        assert!(!is_match("orders", "order"));
    }
}
