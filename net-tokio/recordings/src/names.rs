//! Maps values that vary between runs to stable symbolic names.
//!
//! Producer ids become P1, P2, … and member ids M1, M2, … in order of appearance. Topic names,
//! group ids and transactional ids get a suffix, so that runs against the same broker do not
//! collide. Times are relative to the start of the run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kacrab_protocol::KafkaString;
use verdict_core::types::TopicId;

use crate::args::StepError;

/// The smallest literal producer id that a recording may use. Kafka does not get this far, and Verdict's
/// random ids are almost never one of the few that a recording has.
const MIN_LITERAL_PRODUCER_ID: i64 = 900_000_000;

/// The level of detail at which fetched batches are printed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BatchDetail {
    /// Each batch and its producer.
    #[default]
    Batches,
    /// The records, excluding control records.
    Records,
    /// The bytes of control records and the related batch header fields.
    Bytes,
}

/// The symbolic names of one run and their values.
#[derive(Clone, Debug, Default)]
pub struct SymbolTable {
    suffix: String,
    start_ms: i64,
    producers: Vec<i64>,
    /// The literal producer ids that have been parsed, which takes only a shared reference.
    literals: Arc<Mutex<BTreeSet<i64>>>,
    members: Vec<String>,
    topic_ids: BTreeMap<String, TopicId>,
    /// Whether requests default to the versions that clients used before KIP-890 part 2.
    pub classic: bool,
    /// The level of detail at which fetched batches are printed.
    pub looks: BatchDetail,
    /// The highest transaction coordinator epoch seen in a response.
    pub coordinator_epoch: i32,
    /// Whether the current step prints the protocols, members and assignments of a group response.
    pub(crate) is_full: bool,
}

/// Converts `text` to a protocol string.
#[must_use]
pub fn wire(text: &str) -> KafkaString {
    KafkaString::from(text.to_owned())
}

impl SymbolTable {
    /// Creates an empty mapping. `suffix` is appended to the names sent to the broker.
    #[must_use]
    pub fn new(suffix: &str, start_ms: i64) -> Self {
        Self { suffix: suffix.to_owned(), start_ms, ..Self::default() }
    }

    /// Returns the broker-side name of a topic, group or transactional id.
    #[must_use]
    pub fn outside(&self, name: &str) -> KafkaString {
        let is_ours = !name.is_empty() && !name.starts_with("__");
        if is_ours { wire(&format!("{name}{}", self.suffix)) } else { wire(name) }
    }

    /// Returns the name that the recording uses for a broker-side name, or `None` if it belongs to
    /// another run.
    #[must_use]
    pub fn inside<'a>(&self, name: &'a str) -> Option<&'a str> {
        if name.starts_with("__") { Some(name) } else { name.strip_suffix(self.suffix.as_str()) }
    }

    /// Like [`Self::inside`], but returns a name without the suffix unchanged.
    #[must_use]
    pub fn own<'a>(&self, name: &'a str) -> &'a str {
        self.inside(name).unwrap_or(name)
    }

    /// Converts a time relative to the start of the run to a Unix timestamp, in milliseconds.
    #[must_use]
    pub const fn time_ms(&self, since_start_ms: i64) -> i64 {
        self.start_ms.saturating_add(since_start_ms)
    }

    /// Converts a Unix timestamp to a time relative to the start of the run, in milliseconds.
    #[must_use]
    pub(crate) const fn since_start_ms(&self, time_ms: i64) -> i64 {
        time_ms.saturating_sub(self.start_ms)
    }

    fn literals(&self) -> MutexGuard<'_, BTreeSet<i64>> {
        self.literals.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the symbolic name of a producer id, assigning one if necessary.
    pub fn producer(&mut self, id: i64) -> String {
        if id < 0 || self.literals().contains(&id) {
            return if id == -1 { "none".to_owned() } else { id.to_string() };
        }
        let at = self.producers.iter().position(|known| *known == id).unwrap_or_else(|| {
            self.producers.push(id);
            self.producers.len() - 1
        });
        format!("P{}", at + 1)
    }

    /// Resolves `P1`, `none` or a literal number to a producer id.
    ///
    /// # Errors
    /// Fails if no response has contained that producer, or if `word` is not a valid producer id.
    pub fn producer_id(&self, word: &str) -> Result<i64, StepError> {
        if word == "none" {
            return Ok(-1);
        }
        if let Some(number) = word.strip_prefix('P').and_then(|n| n.parse::<usize>().ok()) {
            let known = number.checked_sub(1).and_then(|at| self.producers.get(at));
            return known
                .copied()
                .ok_or_else(|| format!("{word} has not appeared in a response yet"));
        }
        match word.parse() {
            Ok(id) if !(0..MIN_LITERAL_PRODUCER_ID).contains(&id) => {
                self.literals().insert(id);
                Ok(id)
            }
            Ok(_) => Err(format!(
                "{word}: literal producer ids must be at least {MIN_LITERAL_PRODUCER_ID}"
            )),
            Err(_) => Err(format!("invalid producer id {word}")),
        }
    }

    /// Parses a producer and its epoch, such as `P1/0`.
    ///
    /// # Errors
    /// Fails if `word` is malformed or the producer is unknown.
    pub fn writer(&self, word: &str) -> Result<(i64, i16), StepError> {
        let pair = word
            .split_once('/')
            .ok_or_else(|| format!("expected a producer and epoch such as P1/0, got {word}"))?;
        let epoch = pair.1.parse().map_err(|error| format!("{word}: {error}"))?;
        Ok((self.producer_id(pair.0)?, epoch))
    }

    /// Returns the symbolic name of a member id, assigning one if necessary.
    pub fn member(&mut self, id: &str) -> String {
        if id.is_empty() {
            return "none".to_owned();
        }
        let at = self.members.iter().position(|known| known == id).unwrap_or_else(|| {
            self.members.push(id.to_owned());
            self.members.len() - 1
        });
        format!("M{}", at + 1)
    }

    /// Resolves `M1` to a member id. Any other word is used as a literal id.
    ///
    /// # Errors
    /// Fails if no response has contained that member.
    pub fn member_id(&self, word: &str) -> Result<KafkaString, StepError> {
        let Some(number) = word.strip_prefix('M').and_then(|n| n.parse::<usize>().ok()) else {
            return Ok(wire(word));
        };
        let known = number.checked_sub(1).and_then(|at| self.members.get(at));
        known.map(|id| wire(id)).ok_or_else(|| format!("{word} has not appeared in a response yet"))
    }

    /// Records the id of a topic.
    pub(crate) fn learn_topic(&mut self, name: &str, id: TopicId) {
        self.topic_ids.insert(name.to_owned(), id);
    }

    /// Returns the id of a topic, or an unused id if the topic was not created.
    #[must_use]
    pub fn topic_id(&self, name: &str) -> TopicId {
        self.topic_ids.get(name).copied().unwrap_or(TopicId(u128::MAX))
    }

    /// Returns the recording's name for a topic that a response identifies by name or by id.
    #[must_use]
    pub fn topic(&self, name: &str, id: TopicId) -> String {
        if !name.is_empty() {
            return self.own(name).to_owned();
        }
        let known = self.topic_ids.iter().find(|(_, known)| **known == id);
        known.map_or_else(|| "unknown".to_owned(), |(name, _)| name.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_named_in_the_order_in_which_they_appear() {
        let mut names = SymbolTable::new("", 0);
        assert_eq!(names.producer(4_000), "P1");
        assert_eq!(names.producer(3_000), "P2");
        assert_eq!(names.producer(4_000), "P1");
        assert_eq!(names.producer(-1), "none");
        assert_eq!(names.producer_id("P2"), Ok(3_000));
        assert!(names.producer_id("P3").is_err());
        assert_eq!(names.writer("900000007/3"), Ok((900_000_007, 3)));
        assert_eq!(names.member("x-1"), "M1");
        assert_eq!(names.member_id("M1"), Ok(wire("x-1")));
    }

    #[test]
    fn large_producer_id_is_a_literal_only_if_the_recording_has_it() {
        let mut names = SymbolTable::default();
        assert_eq!(names.producer_id("987654321"), Ok(987_654_321));
        assert_eq!(names.producer(987_654_321), "987654321");
        assert_eq!(names.producer(987_654_322), "P1");
    }

    #[test]
    fn names_from_other_runs_are_not_resolved() {
        let names = SymbolTable::new(".7", 0);
        assert_eq!(names.outside("t").as_str(), "t.7");
        assert_eq!(names.outside("__transaction_state").as_str(), "__transaction_state");
        assert_eq!(names.inside("t.7"), Some("t"));
        assert_eq!(names.inside("t.8"), None);
    }
}
