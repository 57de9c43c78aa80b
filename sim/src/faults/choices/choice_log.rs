//! The choice log of a run, by stream, and its text format.
//!
//! A stream is named `label` or `label@owner`, and its choices are written as words. `x57` is a run
//! of 57 default choices. `3/10` is the pick 3 out of 10, and `/10` is omitted if it is the same as
//! in the previous word.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use super::source::ChoiceStream;
use super::{Choice, DrawPoint, Label};

/// The choices made in a run.
#[derive(Clone, Debug, Default, Eq)]
pub struct ChoiceLog {
    streams: BTreeMap<ChoiceStream, Vec<Choice>>,
    /// Empty unless a run has just recorded this log. The points do not affect a replay, so they
    /// are neither saved nor compared.
    pub(crate) points: DrawPoints,
}

impl PartialEq for ChoiceLog {
    fn eq(&self, other: &Self) -> bool {
        self.streams == other.streams
    }
}

/// The point at which each choice of a run was drawn.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DrawPoints(BTreeMap<ChoiceStream, Vec<DrawPoint>>);

impl DrawPoints {
    pub(super) fn push(&mut self, stream: ChoiceStream, point: DrawPoint) {
        self.0.entry(stream).or_default().push(point);
    }

    /// Returns the points of a stream's choices, in the same order.
    pub(crate) fn of(&self, stream: ChoiceStream) -> &[DrawPoint] {
        self.0.get(&stream).map_or(&[], Vec::as_slice)
    }

    /// Returns the number of the last event that drew a choice.
    pub(crate) fn last_event(&self) -> u64 {
        self.0.values().filter_map(|points| Some(points.last()?.event)).max().unwrap_or(0)
    }
}

/// An error from parsing a choice log. It contains the invalid stream name or word.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChoiceLogError(pub String);

impl core::fmt::Display for ChoiceLogError {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "invalid stream name or choice \"{}\" in the recorded choices", self.0)
    }
}

impl core::error::Error for ChoiceLogError {}

/// The maximum number of choices in one stream. No run makes this many, so a file with more is
/// rejected.
const MAX_CHOICES: usize = 10_000_000;

impl ChoiceLog {
    /// Appends a choice to its stream.
    pub(crate) fn append(&mut self, stream: ChoiceStream, choice: Choice) {
        self.streams.entry(stream).or_default().push(choice);
    }

    /// Returns the streams with their choices.
    pub fn streams(&self) -> impl Iterator<Item = (ChoiceStream, &Vec<Choice>)> {
        self.streams.iter().map(|(&stream, choices)| (stream, choices))
    }

    /// Returns the choices of one stream.
    #[must_use]
    pub(crate) fn stream(&self, stream: ChoiceStream) -> &[Choice] {
        self.streams.get(&stream).map_or(&[], Vec::as_slice)
    }

    /// Sets the choices of one stream.
    pub fn set_stream(&mut self, stream: ChoiceStream, choices: Vec<Choice>) {
        self.streams.insert(stream, choices);
    }

    /// Returns the number of non-default choices.
    #[must_use]
    pub fn non_default_count(&self) -> usize {
        self.streams.values().flatten().filter(|choice| choice.picked > 0).count()
    }

    /// Returns the number of faults that fired: the non-default choices with a fault label.
    #[must_use]
    pub fn faults(&self) -> usize {
        let of_faults = self.streams.iter().filter(|((label, _), _)| label.is_fault());
        of_faults.flat_map(|(_, choices)| choices).filter(|choice| choice.picked > 0).count()
    }

    /// Returns a copy without the trailing default choices of each stream, which replays
    /// identically.
    #[must_use]
    pub fn trimmed(&self) -> Self {
        let trim = |choices: &Vec<Choice>| {
            let end = choices.iter().rposition(|choice| choice.picked > 0).map_or(0, |at| at + 1);
            choices[..end].to_vec()
        };
        let streams = self.streams.iter().map(|(&stream, choices)| (stream, trim(choices)));
        let streams = streams.filter(|(_, choices)| !choices.is_empty()).collect();
        Self { streams, points: DrawPoints::default() }
    }

    /// Returns the text of each stream, without trailing default choices.
    #[must_use]
    pub(crate) fn to_texts(&self) -> BTreeMap<String, String> {
        let name = |(label, owner): ChoiceStream| match owner {
            0 => label.name().to_owned(),
            owner => format!("{}@{owner}", label.name()),
        };
        let trimmed = self.trimmed();
        trimmed.streams.iter().map(|(&stream, choices)| (name(stream), text(choices))).collect()
    }

    /// Parses the text of each stream.
    ///
    /// # Errors
    ///
    /// Returns an error if a stream name or a word is invalid.
    pub(crate) fn from_texts(texts: &BTreeMap<String, String>) -> Result<Self, ChoiceLogError> {
        let mut log = Self::default();
        for (name, text) in texts {
            let error = || ChoiceLogError(name.clone());
            let (label, owner) = name.split_once('@').unwrap_or((name, "0"));
            let label = Label::from_name(label).ok_or_else(error)?;
            let owner = owner.parse().map_err(|_| error())?;
            log.set_stream((label, owner), parse(text)?);
        }
        Ok(log)
    }
}

fn text(choices: &[Choice]) -> String {
    let mut text = String::new();
    let mut defaults = 0_usize;
    let mut n = 0;
    for choice in choices {
        if choice.picked == 0 {
            defaults += 1;
            continue;
        }
        if defaults > 0 {
            let _ = write!(text, "x{defaults} ");
            defaults = 0;
        }
        let _ = write!(text, "{}", choice.picked);
        if choice.n != n {
            let _ = write!(text, "/{}", choice.n);
            n = choice.n;
        }
        text.push(' ');
    }
    text.truncate(text.trim_end().len());
    text
}

fn parse(text: &str) -> Result<Vec<Choice>, ChoiceLogError> {
    let mut choices = Vec::new();
    let mut known_n = 2;
    for word in text.split_whitespace() {
        let error = || ChoiceLogError(word.to_owned());
        if let Some(count) = word.strip_prefix('x') {
            let count: usize = count.parse().map_err(|_| error())?;
            if choices.len().saturating_add(count) > MAX_CHOICES {
                return Err(error());
            }
            choices.resize(choices.len() + count, Choice { n: known_n, picked: 0 });
            continue;
        }
        let (picked, n) = match word.split_once('/') {
            Some((picked, n)) => (picked, n.parse().map_err(|_| error())?),
            None => (word, known_n),
        };
        known_n = n;
        let picked = picked.parse().ok().filter(|&picked| picked < n).ok_or_else(error)?;
        choices.push(Choice { n, picked });
    }
    Ok(choices)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn recorded(picks: &[u32]) -> ChoiceLog {
        let mut log = ChoiceLog::default();
        for &picked in picks {
            log.append((Label::Latency, 3), Choice { n: 951, picked });
        }
        log
    }

    #[test]
    fn default_choices_are_run_length_encoded_and_trimmed() {
        let texts = recorded(&[0, 0, 7, 0, 8, 9, 0, 0]).to_texts();
        let expected = [("net.latency@3".to_owned(), "x2 7/951 x1 8 9".to_owned())];
        assert_eq!(texts, BTreeMap::from(expected));
    }

    #[test]
    fn text_format_round_trips() {
        let first = recorded(&[0, 0, 7, 0, 8, 950, 0]);
        let read = ChoiceLog::from_texts(&first.to_texts()).expect("the text was just serialized");
        let picks = |log: &ChoiceLog| -> Vec<u32> {
            log.stream((Label::Latency, 3)).iter().map(|choice| choice.picked).collect()
        };
        assert_eq!(picks(&read), picks(&first.trimmed()));
        assert_eq!(read.to_texts(), first.to_texts());
    }

    #[test]
    fn invalid_stream_names_and_words_are_rejected() {
        let stream = |name: &str, text: &str| BTreeMap::from([(name.to_owned(), text.to_owned())]);
        for (name, text) in [
            ("net.latency@x", "1/2"),
            ("no.such.label", "1/2"),
            ("net.latency", "x99999999999"),
            ("net.latency", "5/5"),
            ("net.latency", "a/b"),
        ] {
            assert!(ChoiceLog::from_texts(&stream(name, text)).is_err(), "{name} {text}");
        }
    }
}
