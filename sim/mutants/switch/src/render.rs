//! Applies nested edits to a source file.

use std::ops::Range;

/// A fragment of an edit's replacement.
pub enum EditFragment {
    /// New text.
    Text(String),
    /// A range of the original text, with the edits inside it applied.
    Original(Range<usize>),
    /// The code of one mutant.
    Branch(u32, Vec<EditFragment>),
}

impl EditFragment {
    /// Returns a fragment of new text.
    pub fn text(text: impl Into<String>) -> Self {
        Self::Text(text.into())
    }
}

/// A change to the text. An edit with an empty range is an insertion.
pub struct SourceEdit {
    /// The replaced range.
    pub range: Range<usize>,
    /// The replacement.
    pub pieces: Vec<EditFragment>,
    /// The mutants in this edit. They are excluded if it does not compile.
    pub mutants: Vec<u32>,
}

/// A range of the new text that was generated for some mutants.
pub struct MutantRegion {
    /// The range in the new text.
    pub range: Range<usize>,
    /// The mutants that it was generated for.
    pub mutants: Vec<u32>,
    /// Whether the range is the mutant's own code rather than the switch around it.
    pub is_branch: bool,
}

/// The new text of a file, with the region of each mutant.
pub struct RenderedFile {
    /// The text.
    pub text: String,
    /// The regions of mutants.
    pub regions: Vec<MutantRegion>,
}

impl RenderedFile {
    /// Returns the mutants that are responsible for an error at this offset.
    pub fn blame(&self, offset: usize) -> &[u32] {
        let holds =
            |region: &&MutantRegion| region.range.start <= offset && offset < region.range.end;
        let smallest = self
            .regions
            .iter()
            .filter(holds)
            .min_by_key(|region| (!region.is_branch, region.range.len()));
        smallest.map_or(&[], |region| region.mutants.as_slice())
    }

    /// Returns the last mutant before this offset that matches the predicate.
    pub fn returned_before(&self, offset: usize, is_it: impl Fn(u32) -> bool) -> Option<u32> {
        let before = self.regions.iter().filter(|region| region.range.end <= offset);
        let before = before.filter(|region| region.is_branch);
        let ends =
            before.flat_map(|region| region.mutants.iter().map(|id| (region.range.end, *id)));
        ends.filter(|(_, id)| is_it(*id)).max().map(|(_, id)| id)
    }
}

/// Applies edits. Any two edits must be either nested or disjoint.
pub fn render(original: &str, mut edits: Vec<SourceEdit>) -> RenderedFile {
    edits.retain(|edit| !edit.range.is_empty() || !edit.pieces.is_empty());
    // Sort outer edits first, and an insertion before an edit that starts at the same offset.
    edits.sort_by_key(|edit| {
        let is_insertion = edit.range.is_empty();
        (edit.range.start, !is_insertion, std::cmp::Reverse(edit.range.end))
    });
    let mut renderer =
        EditRenderer { original, edits: &edits, text: String::new(), regions: Vec::new() };
    renderer.original(0..original.len(), 0);
    RenderedFile { text: renderer.text, regions: renderer.regions }
}

struct EditRenderer<'a> {
    original: &'a str,
    edits: &'a [SourceEdit],
    text: String,
    regions: Vec<MutantRegion>,
}

impl EditRenderer<'_> {
    /// Writes a range of the original text, applying the edits from index `first` on that lie
    /// within it.
    fn original(&mut self, range: Range<usize>, first: usize) {
        let mut at = range.start;
        let edits = self.edits;
        for (index, edit) in edits.iter().enumerate().skip(first) {
            if edit.range.start < at || edit.range.end > range.end {
                continue;
            }
            if edit.range.start >= range.end {
                break;
            }
            self.text.push_str(&self.original[at..edit.range.start]);
            let start = self.text.len();
            self.pieces(&edit.pieces, index + 1);
            let range = start..self.text.len();
            self.regions.push(MutantRegion {
                range,
                mutants: edit.mutants.clone(),
                is_branch: false,
            });
            at = edit.range.end;
        }
        self.text.push_str(&self.original[at..range.end]);
    }

    fn pieces(&mut self, pieces: &[EditFragment], first: usize) {
        for piece in pieces {
            match piece {
                EditFragment::Text(text) => self.text.push_str(text),
                EditFragment::Original(range) => self.original(range.clone(), first),
                EditFragment::Branch(mutant, pieces) => {
                    let start = self.text.len();
                    self.pieces(pieces, first);
                    let range = start..self.text.len();
                    self.regions.push(MutantRegion {
                        range,
                        mutants: vec![*mutant],
                        is_branch: true,
                    });
                }
            }
        }
    }
}
