//! The query string of a console page.

use form_urlencoded::{Serializer, parse};

/// The number of table rows per page.
pub(super) const ROWS: usize = 50;

/// The parsed query parameters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Asked {
    /// The name of the topic or group to show.
    pub(super) name: String,
    /// The substring that names must contain.
    pub(super) search: String,
    /// The column to sort by.
    pub(super) sort: String,
    /// The zero-based page number.
    pub(super) page: usize,
}

impl Asked {
    /// Parses a query string, ignoring unknown parameters.
    pub(super) fn read(query: &str) -> Self {
        let mut asked = Self::default();
        for (key, value) in parse(query.as_bytes()) {
            match &*key {
                "name" => asked.name = value.into_owned(),
                "search" => asked.search = value.into_owned(),
                "sort" => asked.sort = value.into_owned(),
                "page" => asked.page = value.parse::<usize>().map_or(0, |page| page.max(1) - 1),
                _ => {}
            }
        }
        asked
    }

    /// Encodes the parameters as a query string.
    pub(super) fn query(&self) -> String {
        let mut query = Serializer::new(String::new());
        for (key, value) in [("name", &self.name), ("search", &self.search), ("sort", &self.sort)] {
            if !value.is_empty() {
                query.append_pair(key, value);
            }
        }
        if self.page > 0 {
            query.append_pair("page", &(self.page + 1).to_string());
        }
        query.finish()
    }

    /// Returns whether `name` contains the search text, ignoring ASCII case.
    pub(super) fn finds(&self, name: &str) -> bool {
        let (name, search) = (name.as_bytes(), self.search.as_bytes());
        search.is_empty()
            || name.windows(search.len()).any(|part| part.eq_ignore_ascii_case(search))
    }

    /// Returns the rows of the current page.
    pub(super) fn rows<'a, T>(&self, rows: &'a [T]) -> &'a [T] {
        let from = self.page.saturating_mul(ROWS).min(rows.len());
        &rows[from..rows.len().min(from + ROWS)]
    }
}

/// Returns the URL of the page for one topic or group.
pub(super) fn about(path: &str, name: &str) -> String {
    let asked = Asked { name: name.to_owned(), ..Asked::default() };
    format!("{path}?{}", asked.query())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn query_string_round_trips() {
        let asked = Asked {
            name: "a&b=c d/é\n\"<".to_owned(),
            search: "100%".to_owned(),
            sort: "lag".to_owned(),
            page: 6,
        };
        assert_eq!(Asked::read(&asked.query()), asked);
        assert_eq!(Asked::read("page=0&page=x&%zz=%ff&&="), Asked::default());
    }

    #[test]
    fn page_beyond_the_last_has_no_rows() {
        let rows: Vec<usize> = (0..120).collect();
        let page = |page| Asked { page, ..Asked::default() }.rows(&rows).len();
        assert_eq!([page(0), page(2), page(3), page(usize::MAX)], [50, 20, 0, 0]);
    }

    #[test]
    fn search_matches_any_substring() {
        let finds = |search: &str, name| {
            Asked { search: search.to_owned(), ..Asked::default() }.finds(name)
        };
        assert!(finds("", "a") && finds("ORD", "my-orders") && finds("é", "café"));
        assert!(!finds("orders", "order"));
    }
}
