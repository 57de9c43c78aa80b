//! What a page is asked for: the part of its address behind the question mark.

use form_urlencoded::{Serializer, parse};

/// Rows of a table on one page.
pub(super) const ROWS: usize = 50;

/// What is asked for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Asked {
    /// The one thing that the page is about.
    pub(super) name: String,
    /// What names have to contain.
    pub(super) search: String,
    /// What comes first.
    pub(super) sort: String,
    /// Which page of a table, from 0 on.
    pub(super) page: usize,
}

impl Asked {
    /// Reads a query; what it does not know counts for nothing.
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

    /// The same as a query.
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

    /// Whether a name is looked for; capitals do not matter.
    pub(super) fn finds(&self, name: &str) -> bool {
        let (name, search) = (name.as_bytes(), self.search.as_bytes());
        search.is_empty()
            || name.windows(search.len()).any(|part| part.eq_ignore_ascii_case(search))
    }

    /// Those of the rows that are on the page.
    pub(super) fn rows<'a, T>(&self, rows: &'a [T]) -> &'a [T] {
        let from = self.page.saturating_mul(ROWS).min(rows.len());
        &rows[from..rows.len().min(from + ROWS)]
    }
}

/// The address of the page about one thing.
pub(super) fn about(path: &str, name: &str) -> String {
    let asked = Asked { name: name.to_owned(), ..Asked::default() };
    format!("{path}?{}", asked.query())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_asked_comes_back_from_its_own_query() {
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
    fn a_page_beyond_the_last_one_has_no_rows() {
        let rows: Vec<usize> = (0..120).collect();
        let page = |page| Asked { page, ..Asked::default() }.rows(&rows).len();
        assert_eq!([page(0), page(2), page(3), page(usize::MAX)], [50, 20, 0, 0]);
    }

    #[test]
    fn names_are_found_by_any_part_of_them() {
        let finds = |search: &str, name| {
            Asked { search: search.to_owned(), ..Asked::default() }.finds(name)
        };
        assert!(finds("", "a") && finds("ORD", "my-orders") && finds("é", "café"));
        assert!(!finds("orders", "order"));
    }
}
