//! The names that a scenario gives to its clients, records, partitions and groups.
//!
//! The simulator and the oracles write numbers, such as `record 3`, `p0` and `c2`. A finished text gets
//! the names in their place.

use verdict_collections::ChunkMap;
use verdict_page::Timeline;

use crate::history::{ClientId, PartitionNumber};

/// The names of one run. Whatever has none keeps its number.
#[derive(Clone, Debug, Default)]
pub(crate) struct Names {
    pub(crate) clients: ChunkMap<ClientId, String>,
    pub(crate) partitions: ChunkMap<PartitionNumber, String>,
    pub(crate) groups: ChunkMap<u16, String>,
    pub(crate) records: ChunkMap<u64, String>,
    /// The number of the key of each original record that has one, by the record's name.
    pub(crate) keys: ChunkMap<String, usize>,
    /// The number of records that have asked for each name.
    uses: ChunkMap<String, u32>,
}

fn is_in_word(letter: char) -> bool {
    letter.is_alphanumeric() || matches!(letter, '-' | '_')
}

impl Names {
    /// Names a record. Further records with the same name get `#2` and so on.
    pub(crate) fn add_record(&mut self, app: u64, name: &str) {
        let uses = self.uses.entry(name.to_owned()).or_default();
        *uses += 1;
        let name = if *uses == 1 { name.to_owned() } else { format!("{name} #{uses}") };
        self.records.insert(app, name);
    }

    pub(crate) fn record(&self, app: u64) -> String {
        self.records.get(&app).cloned().unwrap_or_else(|| app.to_string())
    }

    pub(crate) fn key(&self, app: u64) -> Option<usize> {
        self.keys.get(self.records.get(&app)?).copied()
    }

    pub(crate) fn partition(&self, part: PartitionNumber) -> String {
        self.partitions.get(&part).cloned().unwrap_or_else(|| format!("p{part}"))
    }

    pub(crate) fn group(&self, group: u16) -> String {
        self.groups.get(&group).cloned().unwrap_or_else(|| format!("g{group}"))
    }

    /// Returns the name for a word, which follows the word `subject`.
    fn replacement(&self, subject: &str, word: &str) -> Option<String> {
        let (subject, number) = match word.split_at_checked(1)? {
            ("c", number) => ("client", number),
            ("p", number) => ("partition", number),
            ("g", number) => ("group", number),
            _ => (subject, word),
        };
        match subject {
            "record" | "records" => {
                Some(format!("\"{}\"", self.records.get(&number.parse().ok()?)?))
            }
            "client" if number == "0" && !self.clients.is_empty() => Some("auditor".to_owned()),
            "client" => self.clients.get(&number.parse().ok()?).cloned(),
            "partition" => self.partitions.get(&number.parse().ok()?).cloned(),
            "group" => self.groups.get(&number.parse().ok()?).cloned(),
            _ => None,
        }
    }

    /// Replaces the numbers in a text. Words between double quotes stay.
    pub(crate) fn apply(&self, text: &str) -> String {
        let mut named = String::with_capacity(text.len());
        let mut subject = "";
        let mut is_quoted = false;
        for token in text.split_inclusive(|letter| !is_in_word(letter)) {
            let word = token.trim_end_matches(|letter| !is_in_word(letter));
            let separator = &token[word.len()..];
            let name = self.replacement(subject, word).filter(|_| !is_quoted);
            if name.is_some() && subject == "client" {
                named.truncate(named.len() - "client ".len());
            }
            named += name.as_deref().unwrap_or(word);
            named += separator;
            is_quoted ^= separator == "\"";
            let is_in_list = subject == "records"
                && word.bytes().all(|byte| byte.is_ascii_digit())
                && (separator == "," || (word.is_empty() && matches!(separator, " " | "[")));
            if !is_in_list {
                subject = if separator == " " { word } else { "" };
            }
        }
        named
    }

    pub(crate) fn apply_to_timeline(&self, timeline: &mut Timeline) {
        for lane in
            timeline.lanes.iter_mut().filter(|lane| lane.kind == verdict_page::LaneKind::Partition)
        {
            lane.name = self.apply(&lane.name);
        }
        for step in &mut timeline.steps {
            step.text = self.apply(&step.text);
            step.detail = self.apply(&step.detail);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_numbers_of_named_objects_are_replaced() {
        let mut names = Names::default();
        names.clients.insert(2, "billing".to_owned());
        names.partitions.insert(0, "orders-0".to_owned());
        names.add_record(1, "order");
        names.add_record(3, "order");
        for (text, expected) in [
            ("record 1 to p0 at offset 1", "record \"order\" to orders-0 at offset 1"),
            ("records [1, 2, 3] and 1 more", "records [\"order\", 2, \"order #2\"] and 1 more"),
            ("from client 2, client 3 and c2", "from billing, client 3 and billing"),
            ("record 1, 3 times in \"p0\" and p1", "record \"order\", 3 times in \"p0\" and p1"),
            ("é → partition 0", "é → partition orders-0"),
        ] {
            assert_eq!(names.apply(text), expected);
        }
    }
}
