//! Lets a test compare a generated part of the manual with the code, or regenerate it.
//!
//! A part stands between `<!-- generated: NAME -->` and `<!-- end -->`, which may be inside a table
//! cell. `VERDICT_BLESS=1 cargo test --workspace manual_lists` regenerates all parts.
//!
//! This crate is internal to Verdict, and can change in any release.

use std::ops::Range;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

/// Several tests of one process can rewrite the same page.
static PAGES: Mutex<()> = Mutex::new(());

/// Compares the part `name` of a page in `docs/manual` with `generated`.
///
/// # Panics
/// Panics if the page has no such part, or if the part differs and `VERDICT_BLESS` is not set.
#[track_caller]
pub fn check(page: &str, name: &str, generated: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/manual").join(page);
    check_file(&path, name, generated, std::env::var_os("VERDICT_BLESS").is_some());
}

#[track_caller]
fn check_file(path: &Path, name: &str, generated: &str, regenerates: bool) {
    let _pages = PAGES.lock().unwrap_or_else(PoisonError::into_inner);
    let mut text = std::fs::read_to_string(path).expect("the page is readable");
    let page = path.display();
    let Some(part) = find_part(&text, name) else { panic!("{page} has no part \"{name}\"") };
    if text[part.clone()] == *generated {
        return;
    }
    assert!(
        regenerates,
        "\"{name}\" in {page} is stale: VERDICT_BLESS=1 cargo test --workspace manual_lists"
    );
    text.replace_range(part, generated);
    std::fs::write(path, text).expect("the page is writable");
}

fn find_part(text: &str, name: &str) -> Option<Range<usize>> {
    let marker = format!("<!-- generated: {name} -->");
    let start = text.find(&marker)? + marker.len();
    let length = text[start..].find("<!--")?;
    // Another comment here means that the end marker is missing, and the part would include prose.
    text[start + length..].starts_with("<!-- end -->").then_some(start..start + length)
}

/// Formats a Markdown table, for a part whose markers are on lines of their own.
pub fn table<const COLUMNS: usize>(
    headings: [&str; COLUMNS],
    rows: impl IntoIterator<Item = [String; COLUMNS]>,
) -> String {
    let mut text = format!("\n| {} |\n|{}\n", headings.join(" | "), "---|".repeat(COLUMNS));
    for row in rows {
        text += &format!("| {} |\n", row.join(" | "));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str =
        "<!-- generated: a -->1<!-- end --> prose <!-- generated: b -->2<!-- end -->\n";

    /// Checks a temporary page, and returns its text afterwards.
    fn checked(text: &str, name: &str, generated: &str, regenerates: bool) -> String {
        let page = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&page, text).unwrap();
        check_file(page.path(), name, generated, regenerates);
        std::fs::read_to_string(&page).unwrap()
    }

    #[test]
    #[should_panic(expected = "is stale")]
    fn stale_part_fails() {
        checked(PAGE, "b", "3", false);
    }

    #[test]
    fn regeneration_changes_only_the_named_part() {
        assert_eq!(checked(PAGE, "a", "new", true), PAGE.replace('1', "new"));
    }

    #[test]
    #[should_panic(expected = "has no part")]
    fn part_without_an_end_marker_is_not_regenerated() {
        checked(&PAGE.replacen("<!-- end -->", "", 1), "a", "new", true);
    }
}
