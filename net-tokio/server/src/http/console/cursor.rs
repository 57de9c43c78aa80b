//! The position in each partition at which the next page of records continues. It is part of the URL.

use std::fmt;

use verdict_core::types::Offset;

use super::leader_requests::BrowseError;

/// The number of partitions that a page reads, which limits the length of its URL.
pub(super) const PARTITIONS_MAX: i32 = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    Older,
    Newer,
}

impl Direction {
    pub(super) const fn opposite(self) -> Self {
        match self {
            Self::Older => Self::Newer,
            Self::Newer => Self::Older,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Cursor {
    pub(super) direction: Direction,
    /// The partition of the first position.
    pub(super) first_partition: i32,
    /// The number of offsets that the earlier pages of a search have covered.
    pub(super) searched: u64,
    /// Older records are below a position, and newer ones begin at it. A partition without a position has
    /// not been read yet.
    pub(super) positions: Vec<Option<Offset>>,
}

impl Cursor {
    pub(super) const fn new(direction: Direction, first_partition: i32) -> Self {
        Self { direction, first_partition, searched: 0, positions: Vec::new() }
    }

    pub(super) fn parse(text: &str) -> Result<Self, BrowseError> {
        Self::parse_fields(text).ok_or(BrowseError::InvalidCursor)
    }

    fn parse_fields(text: &str) -> Option<Self> {
        // The last field shows that the URL was not cut off.
        let [direction, first, searched, positions, "end"] =
            text.split('-').collect::<Vec<_>>()[..]
        else {
            return None;
        };
        let position = |text: &str| match text {
            "" => Some(None),
            _ => Offset::from_str_radix(text, 16).ok().map(Some),
        };
        Some(Self {
            direction: match direction {
                "older" => Direction::Older,
                "newer" => Direction::Newer,
                _ => return None,
            },
            first_partition: first.parse().ok()?,
            searched: searched.parse().ok()?,
            positions: positions.split_terminator('.').map(position).collect::<Option<_>>()?,
        })
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let direction = match self.direction {
            Direction::Older => "older",
            Direction::Newer => "newer",
        };
        write!(out, "{direction}-{}-{}-", self.first_partition, self.searched)?;
        for position in &self.positions {
            match position {
                Some(position) => write!(out, "{position:x}.")?,
                None => out.write_str(".")?,
            }
        }
        out.write_str("-end")
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn cursor_round_trips(
            first in 0..i32::MAX,
            searched: u64,
            positions in prop::collection::vec(prop::option::of(0..Offset::MAX), 0..5),
        ) {
            let cursor = Cursor { searched, positions, ..Cursor::new(Direction::Older, first) };
            prop_assert_eq!(Cursor::parse(&cursor.to_string()), Ok(cursor));
        }
    }

    #[test]
    fn truncated_cursor_is_rejected() {
        let text = "newer-0-7-1f.2a.-end";
        assert!(Cursor::parse(text).is_ok());
        assert!((0..text.len()).all(|end| Cursor::parse(&text[..end]).is_err()));
    }
}
