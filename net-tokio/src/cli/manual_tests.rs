//! Generates the manual's exit codes from the command line's definition.

use verdict_manual_tables::{check, table};

use super::*;

#[test]
fn manual_lists_every_exit_code() {
    let pages = [
        ("operations.md", &exit_codes::ALL[..]),
        ("rehearse-reference.md", &exit_codes::OF_REHEARSE[..]),
    ];
    for (page, codes) in pages {
        let rows = codes.iter().map(|it| [it.code.to_string(), it.meaning.to_owned()]);
        check(page, "exit codes", &table(["exit code", "meaning"], rows));
    }
}
