//! The `[[topic]]` tables, and the groups of the services. The rest of a file is parsed with numbers in
//! the place of their names.

use toml::Spanned;

use super::clients::check_name;
use super::format::{ClientEntry, ScenarioFile, Text};
use super::source::{ParseError, ParseResult, number, resolve};
use crate::history::ClientId;
use crate::trace::names::Names;
use crate::workloads::NamedTopic;

const PARTITIONS_MAX: u16 = 100;
const TOPICS_MAX: usize = 10;

/// The named topics and groups of a file.
#[derive(Clone, Debug, Default)]
pub(super) struct Topology {
    pub(super) topics: Vec<NamedTopic>,
    pub(super) names: Names,
    /// The producers that write the topics' `records`.
    pub(super) sources: Vec<ClientId>,
}

/// Rejects an invalid name, and one that could be taken for a number such as `p0`.
pub(super) fn check_own_name(name: &Text) -> ParseResult<()> {
    let text = name.get_ref();
    check_name(text).map_err(|message| ParseError::at(name, message))?;
    if text.strip_prefix(['b', 'c', 'g', 'p']).is_some_and(|rest| rest.parse::<u16>().is_ok()) {
        return Err(ParseError::at(name, format!("the simulator uses names such as {text:?}")));
    }
    Ok(())
}

impl Topology {
    /// Reads the names, replaces them in `file`, and adds a producer for each topic with `records`.
    pub(super) fn extract(file: &mut ScenarioFile) -> ParseResult<Self> {
        let mut topology = Self::default();
        let Some(first) = file.topics.first() else {
            let service = file.services.first();
            let error = service
                .map(|service| ParseError::at(&service.name, "the file has no [[topic]] table"));
            return error.map_or(Ok(topology), Err);
        };
        if let Some(partitions) = &file.cluster.partitions {
            return Err(ParseError::at(partitions, "the [[topic]] tables set the partitions"));
        }
        if file.topics.len() > TOPICS_MAX {
            return Err(ParseError::at(&first.name, format!("the limit is {TOPICS_MAX} topics")));
        }
        let span = first.name.span();
        let mut end = 0;
        for entry in &file.topics {
            check_own_name(&entry.name)?;
            let name = entry.name.get_ref().clone();
            if topology.topics.iter().any(|other| other.name == name) {
                return Err(ParseError::at(&entry.name, "another topic has the same name"));
            }
            let parts = end..end + number(entry.partitions.as_ref(), 1, 1..=PARTITIONS_MAX)?;
            end = parts.end;
            let labels = parts.clone().map(|part| (part, format!("{name}-{}", part - parts.start)));
            topology.names.partitions.extend(labels);
            topology.topics.push(NamedTopic { name, parts });
        }
        let mut groups = number(file.cluster.groups.as_ref(), 0, 0..=100)?;
        for service in &file.services {
            let name = service.group.as_ref().unwrap_or(&service.name);
            check_own_name(name)?;
            if topology.group(name.get_ref()).is_none() {
                topology.names.groups.insert(groups, name.get_ref().clone());
                groups += 1;
            }
        }
        file.cluster.partitions = Some(Spanned::new(span.clone(), end));
        if !file.services.is_empty() {
            file.cluster.groups = Some(Spanned::new(span, groups));
        }
        topology.number_keys(file)?;
        topology.replace_names(file);
        topology.add_sources(file);
        Ok(topology)
    }

    /// Numbers the keys in the order of their first records, so that they spread over the partitions.
    fn number_keys(&mut self, file: &ScenarioFile) -> ParseResult<()> {
        let mut numbers = std::collections::BTreeMap::new();
        for entry in &file.topics {
            for record in entry.keys.keys() {
                resolve(
                    "record",
                    record,
                    entry.records.iter().map(|it| (it.get_ref().as_str(), ())),
                )?;
            }
            for record in &entry.records {
                let Some(key) = entry.keys.get(record) else { continue };
                let next = numbers.len();
                self.names
                    .keys
                    .insert(record.get_ref().clone(), *numbers.entry(key).or_insert(next));
            }
        }
        Ok(())
    }

    pub(super) fn topic(&self, name: &Text) -> ParseResult<&NamedTopic> {
        resolve("topic", name, self.topics.iter().map(|topic| (topic.name.as_str(), topic)))
    }

    pub(super) fn group(&self, name: &str) -> Option<u16> {
        self.names.groups.iter().find(|(_, known)| *known == name).map(|(group, _)| *group)
    }

    /// Returns the word for a partition, such as `orders-1`. A topic stands for its first partition.
    pub(super) fn partition_word(&self, word: &str) -> String {
        let of_topic =
            self.topics.iter().find(|topic| topic.name == word).map(|topic| topic.parts.start);
        let labelled = self.names.partitions.iter().find(|(_, label)| *label == word);
        let part = of_topic.or(labelled.map(|(part, _)| *part));
        part.map_or_else(|| word.to_owned(), |part| format!("p{part}"))
    }

    pub(super) fn group_word(&self, word: &str) -> String {
        self.group(word).map_or_else(|| word.to_owned(), |group| format!("g{group}"))
    }

    fn replace_names(&self, file: &mut ScenarioFile) {
        let ops = file.clients.iter_mut().flat_map(|client| &mut client.ops);
        for text in ops {
            let mut words: Vec<String> =
                text.get_ref().split_whitespace().map(String::from).collect();
            match words.as_mut_slice() {
                [verb, group, part, ..] if verb == "offsets" => {
                    *group = self.group_word(group);
                    *part = self.partition_word(part);
                }
                [verb, part, ..] if OPS_WITH_PARTITION.contains(&verb.as_str()) => {
                    *part = self.partition_word(part);
                }
                _ => continue,
            }
            *text.get_mut() = words.join(" ");
        }
        let partition = |key: &Text| Spanned::new(key.span(), self.partition_word(key.get_ref()));
        for check in file.checks.iter_mut().map(Spanned::get_mut) {
            for offsets in [&mut check.last_stable_offsets, &mut check.high_watermarks] {
                *offsets = offsets.iter().map(|(key, offset)| (partition(key), *offset)).collect();
            }
            let groups = core::mem::take(&mut check.group_offsets).into_iter();
            let groups = groups.map(|(group, offsets)| {
                let group = Spanned::new(group.span(), self.group_word(group.get_ref()));
                (
                    group,
                    offsets.into_iter().map(|(key, offset)| (partition(&key), offset)).collect(),
                )
            });
            check.group_offsets = groups.collect();
        }
    }

    fn add_sources(&mut self, file: &mut ScenarioFile) {
        for (entry, topic) in file.topics.iter().zip(&self.topics) {
            let send = |(record, part): (&Text, u16)| {
                let part =
                    self.names.keys.get(record.get_ref()).map_or(part, |key| topic.partition(*key));
                Spanned::new(record.span(), format!("send p{part} as {}", record.get_ref()))
            };
            let ops: Vec<_> =
                entry.records.iter().zip(topic.parts.clone().cycle()).map(send).collect();
            if !ops.is_empty() {
                let text = |text: String| Spanned::new(entry.name.span(), text);
                let name = text(format!("{}-producer", topic.name));
                file.clients.push(ClientEntry::new(name, text("idempotent".to_owned()), ops));
                self.sources.push(file.clients.len() as ClientId);
            }
        }
    }
}

const OPS_WITH_PARTITION: [&str; 8] =
    ["send", "straggler", "marker", "late-marker", "plain", "add-bad", "delete-records", "fetch"];
