//! Parses a recording from text.

use thiserror::Error;

use super::{Act, Ask, Line, Recording};
use crate::peer::Snapshots;
use crate::verbs;

/// An invalid line in a recording.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{file}:{line}: {fault}")]
pub struct ParseError {
    /// The file name of the recording.
    pub file: String,
    /// The line number, starting at 1.
    pub line: usize,
    /// The error message.
    pub fault: String,
}

impl Recording {
    /// Parses a recording.
    ///
    /// # Errors
    /// Returns an error for the first invalid line.
    pub fn parse(name: &str, text: &str) -> Result<Self, ParseError> {
        let lines = (1..).zip(text.lines()).map(|(number, text)| {
            line(text).map_err(|fault| ParseError {
                file: format!("{name}.txt"),
                line: number,
                fault,
            })
        });
        Ok(Self { name: name.to_owned(), lines: lines.collect::<Result<_, _>>()? })
    }
}

fn line(text: &str) -> Result<Line, String> {
    let trimmed = text.trim();
    if trimmed.is_empty() || trimmed.starts_with('#') {
        return Ok(Line::Text(trimmed.to_owned()));
    }
    let (question, answer) = match trimmed.split_once("->") {
        Some((question, answer)) => (question, Some(answer.trim())),
        None => (trimmed, None),
    };
    let mut words = question.split_whitespace();
    let first = words.next().ok_or("missing request before ->")?;
    let rest: Vec<String> = words.map(str::to_owned).collect();
    if let Some(line) = unasked(first, &rest)? {
        return match answer {
            Some(_) => Err(format!("{first} cannot have a response")),
            None => Ok(line),
        };
    }
    let mut rest = rest.into_iter();
    let verb = rest.next().ok_or_else(|| format!("missing step after connection {first}"))?;
    if !verbs::is_verb(&verb) {
        return Err(format!("unknown step {verb}"));
    }
    let (kafka, ours) = match answer.unwrap_or_default().split_once(" | ") {
        Some((kafka, ours)) => (kafka.trim().to_owned(), Some(ours.trim().to_owned())),
        None => (answer.unwrap_or_default().to_owned(), None),
    };
    Ok(Line::Ask(Ask { conn: first.to_owned(), verb, words: rest.collect(), kafka, ours }))
}

/// Parses a line that does not start with a connection name. Returns `None` for any other line.
fn unasked(first: &str, rest: &[String]) -> Result<Option<Line>, String> {
    let line = match (first, rest) {
        ("set", [setting]) => {
            let (name, value) = setting.split_once('=').ok_or("expected set name=value")?;
            Line::Set(name.to_owned(), value.to_owned())
        }
        ("classic", []) => Line::Act(Act::Classic),
        ("topic", [_, ..]) => Line::Act(Act::Topic(rest.to_vec())),
        ("wait", [ms]) => {
            Line::Act(Act::Wait(ms.parse().map_err(|_| format!("invalid duration in ms: {ms}"))?))
        }
        ("restart", words) => Line::Act(Act::Restart(snapshots(words)?)),
        ("crash", words) => Line::Act(Act::Crash(snapshots(words)?)),
        ("set" | "classic" | "topic" | "wait", _) => {
            return Err(format!("wrong number of arguments for {first}"));
        }
        _ => return Ok(None),
    };
    Ok(Some(line))
}

/// Parses the `snapshots=` argument of `restart` and `crash`.
fn snapshots(words: &[String]) -> Result<Snapshots, String> {
    let [word] = words else {
        let fault =
            "restart and crash accept only one argument, snapshots=gone|empty|cut".to_owned();
        return if words.is_empty() { Ok(Snapshots::Kept) } else { Err(fault) };
    };
    let known = word.strip_prefix("snapshots=").and_then(Snapshots::read);
    known.ok_or_else(|| format!("{word}: expected snapshots=gone|empty|cut"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fault(text: &str) -> String {
        Recording::parse("x", text).expect_err("the text is invalid").to_string()
    }

    #[test]
    fn parse_error_reports_file_and_line() {
        assert_eq!(fault("# x\n\na dance t-0"), "x.txt:3: unknown step dance");
        assert_eq!(fault("wait long"), "x.txt:1: invalid duration in ms: long");
        assert_eq!(fault("wait 5 -> NONE"), "x.txt:1: wait cannot have a response");
        assert_eq!(fault("topic"), "x.txt:1: wrong number of arguments for topic");
        assert_eq!(fault("crash hard"), "x.txt:1: hard: expected snapshots=gone|empty|cut");
    }

    #[test]
    fn kafka_and_verdict_responses_are_both_parsed() {
        let read = Recording::parse("x", "a end tx P1/0 commit -> INVALID_TXN_STATE | NONE P1/1");
        let Line::Ask(ask) = &read.expect("the text is valid").lines[0] else {
            panic!("expected a request step")
        };
        assert_eq!((ask.conn.as_str(), ask.verb.as_str()), ("a", "end"));
        assert_eq!(ask.words, ["tx", "P1/0", "commit"]);
        assert_eq!((ask.kafka.as_str(), ask.expected()), ("INVALID_TXN_STATE", "NONE P1/1"));
    }
}
