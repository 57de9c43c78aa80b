//! The list that `cargo mutants --list --json` prints.

use std::path::Path;

use serde::Deserialize;

/// A position in a file. Lines and columns start at 1, and columns count characters.
#[derive(Clone, Copy, Debug, Deserialize)]
pub struct SourcePosition {
    line: usize,
    column: usize,
}

impl SourcePosition {
    /// Returns the byte offset of this position in `text`.
    pub fn offset(self, text: &str) -> Option<usize> {
        let line = text.split_inclusive('\n').take(self.line.checked_sub(1)?);
        let line_start: usize = line.map(str::len).sum();
        let rest = text.get(line_start..)?;
        let before = rest.chars().take(self.column.checked_sub(1)?).map(char::len_utf8);
        Some(line_start + before.sum::<usize>())
    }
}

/// A source range.
#[derive(Clone, Copy, Debug, Deserialize)]
pub struct SourceSpan {
    /// The position of its first character.
    pub start: SourcePosition,
}

/// The kind of change that a mutant makes.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
pub enum MutantGenre {
    /// A function returns a fixed value.
    FnValue,
    /// A binary operator is replaced.
    BinaryOperator,
    /// A unary operator is deleted.
    UnaryOperator,
    /// A match arm is deleted.
    MatchArm,
    /// A match guard is replaced with `true` or `false`.
    MatchArmGuard,
    /// A field of a struct expression is deleted, so it comes from the base expression.
    StructField,
}

/// A mutant. Its id is its index in the list.
#[derive(Clone, Debug, Deserialize)]
pub struct Mutant {
    /// The file, relative to the workspace root.
    pub file: String,
    /// A description of the change, including its position.
    pub name: String,
    /// The kind of change.
    pub genre: MutantGenre,
    /// The changed source range.
    pub span: SourceSpan,
    /// The replacement text.
    pub replacement: String,
}

/// Reads a list.
pub fn read(path: &Path) -> Result<Vec<Mutant>, String> {
    let text =
        std::fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))?;
    serde_json::from_str(&text).map_err(|error| format!("{}: {error}", path.display()))
}
