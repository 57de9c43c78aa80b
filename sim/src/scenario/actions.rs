//! Parses the `do` of a `[[fault]]` by its row in the table of faults, and rejects an action that cannot
//! apply at its trigger.

use verdict_faults::{Argument, NameError, Site, Spelled, Tool, Topology};

use super::clients::ScenarioClients;
use super::cluster::ClusterSettings;
use super::source::{MS_MAX, look_up, numbered, unknown};
use crate::faults::Action;
use crate::faults::action::{COMPACTED_SEGMENT, MovedTopic, TOPICS};
use crate::faults::scripted::FaultTrigger;

type Words<'a> = core::iter::Peekable<core::str::SplitWhitespace<'a>>;

/// The reason why a text is not a valid use of one fault.
enum Mismatch {
    Form,
    Value(String),
    Needs(Vec<String>),
}

fn require(is_met: bool, needed: impl ToString) -> Result<(), Mismatch> {
    if is_met { Ok(()) } else { Err(Mismatch::Needs(vec![needed.to_string()])) }
}

fn count(word: &str) -> Result<u64, Mismatch> {
    word.parse().ok().filter(|count| *count <= MS_MAX).ok_or(Mismatch::Form)
}

pub(super) struct ActionParser<'a> {
    pub(super) cluster: ClusterSettings,
    pub(super) clients: &'a ScenarioClients,
    pub(super) trigger: &'a FaultTrigger,
}

impl ActionParser<'_> {
    pub(super) fn parse(&self, text: &str) -> Result<Action, String> {
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        let name = text.split(' ').next().unwrap_or_default();
        let mut candidates = Tool::Scenario.candidates(&text).map_err(|error| match error {
            NameError::Unknown(tool) => unknown("action", name, tool.names()),
            other => other.to_string(),
        })?;
        // With a time, the former name `drop` would apply the operation that it otherwise discards.
        if name == "drop" && text != name {
            return Err(format!("invalid action {text:?}; the form is: drop"));
        }
        // The former name `pause` means a client if one has the name of a broker.
        candidates
            .sort_by_key(|candidate| !candidate.fault.row().arguments.contains(&Argument::Client));
        let mut forms = Vec::new();
        let mut invalid = None;
        let mut needs = Vec::new();
        for candidate in candidates {
            match self.action(candidate) {
                Ok(action) => return Ok(action),
                Err(Mismatch::Form) => forms.push(candidate.fault.row().form()),
                Err(Mismatch::Value(message)) => invalid = Some(message),
                Err(Mismatch::Needs(more)) => {
                    needs.retain(|known| !more.contains(known));
                    needs.extend(more);
                }
            }
        }
        if !needs.is_empty() {
            return Err(format!("{name:?} cannot apply here; it needs {}", needs.join(" or ")));
        }
        Err(invalid.unwrap_or_else(|| {
            format!("invalid action {text:?}; the form is: {}", forms.join(", or "))
        }))
    }

    fn action(&self, Spelled { fault, arguments }: Spelled<'_>) -> Result<Action, Mismatch> {
        let row = fault.row();
        let mut action = Action::of(fault);
        let mut words = arguments.split_whitespace().peekable();
        for &argument in row.arguments {
            self.read(argument, &mut words, &mut action)?;
        }
        if words.next().is_some() {
            return Err(Mismatch::Form);
        }
        if !row.sites.iter().any(|site| self.trigger.is_at(*site)) {
            require(
                !self.trigger.is_at(Site::Commit),
                "another trigger; a commit can only be delayed",
            )?;
            let usual = row.sites.iter().filter(|site| **site != Site::Commit);
            return Err(Mismatch::Needs(usual.map(Site::to_string).collect()));
        }
        let has_brokers = match row.topology {
            Topology::Any => true,
            Topology::Standalone => !self.cluster.is_clustered(),
            Topology::Several => self.cluster.brokers > 1,
            Topology::InBucket => self.cluster.has_bucket,
        };
        require(has_brokers, format_args!("{}; see the [cluster] table", row.topology))?;
        Ok(action)
    }

    fn read(
        &self,
        argument: Argument,
        words: &mut Words<'_>,
        action: &mut Action,
    ) -> Result<(), Mismatch> {
        const NOT_ZERO: &str = "a time other than 0";
        let is_left_out = match argument {
            Argument::OptionalBroker => !words.peek().is_some_and(|word| word.starts_with('b')),
            Argument::Downtime | Argument::BucketDelay | Argument::Held => words.peek().is_none(),
            Argument::Late => words.next_if_eq(&"late").is_none(),
            _ => false,
        };
        if is_left_out {
            return Ok(());
        }
        let word = words.next().ok_or(Mismatch::Form)?;
        match argument {
            Argument::Broker | Argument::OptionalBroker => action.broker = Some(self.broker(word)?),
            Argument::Leader => {
                action.peer = self.broker(&format!("b{}", word.trim_start_matches('b')))?;
            }
            Argument::Peer => {
                action.peer = self.broker(word)?;
                require(action.broker != Some(action.peer), "two different brokers")?;
            }
            Argument::Client | Argument::Instance => {
                action.client = self.clients.find(word).map_err(Mismatch::Value)?;
                require(
                    argument == Argument::Client || self.clients.may_be_instance(action.client),
                    "an instance of a service",
                )?;
            }
            Argument::Duration => {
                action.us = count(word)? * 1_000;
                require(action.us > 0, NOT_ZERO)?;
            }
            Argument::BucketDelay => {
                action.us = count(word)? * 1_000;
                require(self.trigger.is_at(Site::Bucket), "a bucket trigger if it has a time")?;
            }
            Argument::Downtime | Argument::Late => action.us = count(word)? * 1_000,
            Argument::Shift => {
                require(count(word.trim_start_matches('-'))? > 0, NOT_ZERO)?;
                action.shift_ms = word.parse().map_err(|_| Mismatch::Form)?;
            }
            Argument::Segment if word == "compacted" => action.number = COMPACTED_SEGMENT,
            Argument::Turns | Argument::Places | Argument::Held | Argument::Segment => {
                action.number = count(word)? as usize;
            }
            Argument::Topic => {
                action.topic = look_up("topic", word, TOPICS).map_err(Mismatch::Value)?;
            }
            Argument::Partition if action.topic == MovedTopic::Records => {
                let name = format!("p{}", word.trim_start_matches('p'));
                action.partition = self.cluster.partition(&name).map_err(Mismatch::Value)?;
            }
            Argument::Partition => action.partition = word.parse().map_err(|_| Mismatch::Form)?,
        }
        Ok(())
    }

    fn broker(&self, word: &str) -> Result<usize, Mismatch> {
        count(word.strip_prefix('b').ok_or(Mismatch::Form)?)?;
        numbered("broker", 'b', word, self.cluster.brokers)
            .map(usize::from)
            .map_err(Mismatch::Value)
    }
}
