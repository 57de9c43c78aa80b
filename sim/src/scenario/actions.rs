//! Parses the `do` of a `[[fault]]` by its row in the table of faults, and rejects an action that cannot
//! apply at its trigger.

use verdict_faults::{Argument, NameError, Site, Spelled, Tool, Topology};

use super::roles::FileScope;
use super::source::{MS_MAX, look_up, numbered, unknown};
use crate::faults::Action;
use crate::faults::action::{BrokerRole, COMPACTED_SEGMENT, MovedTopic, TOPICS};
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

/// Returns whether the next word is not this optional argument. Consumes the keyword of one that is.
fn is_left_out(argument: Argument, words: &mut Words<'_>) -> bool {
    match (argument, words.peek()) {
        (Argument::OptionalBroker, word) => {
            !word.is_some_and(|word| word.starts_with('b') || word.contains('('))
        }
        (Argument::OptionalTopic, word) => {
            !word.is_some_and(|word| TOPICS.iter().any(|(name, _)| name == word))
        }
        (Argument::Leader, word) => word.is_none_or(|word| *word == "late"),
        (
            Argument::Downtime | Argument::BucketDelay | Argument::CopyDelay | Argument::Held,
            word,
        ) => word.is_none(),
        (Argument::Late, _) => words.next_if_eq(&"late").is_none(),
        _ => false,
    }
}

pub(super) struct ActionParser<'a> {
    pub(super) scope: FileScope<'a>,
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
            Topology::Standalone => !self.scope.cluster.is_clustered(),
            Topology::Several => self.scope.cluster.brokers > 1,
            Topology::InBucket => self.scope.cluster.has_bucket,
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
        if is_left_out(argument, words) {
            let role = (argument == Argument::Leader).then_some(BrokerRole::NextLeader);
            action.peer_role = action.peer_role.or(role);
            return Ok(());
        }
        let word = words.next().ok_or(Mismatch::Form)?;
        let role = self.scope.role(word).transpose().map_err(Mismatch::Value)?;
        match argument {
            Argument::Broker | Argument::OptionalBroker if role.is_some() => {
                action.broker_role = role;
                // A single broker has every role, and can crash within the event that is the trigger.
                action.broker = (self.scope.cluster.brokers > 1).then_some(0);
            }
            Argument::Leader | Argument::Peer if role.is_some() => action.peer_role = role,
            Argument::Coordinated => {
                (action.topic, action.partition) =
                    self.scope.coordinated(word).map_err(Mismatch::Value)?;
            }
            Argument::CopyDelay => {
                action.us = count(word)? * 1_000;
                require(self.trigger.is_at(Site::Request), "a request trigger if it has a time")?;
            }
            Argument::Broker | Argument::OptionalBroker => action.broker = Some(self.broker(word)?),
            Argument::Leader => {
                action.peer = self.broker(&format!("b{}", word.trim_start_matches('b')))?;
            }
            Argument::Peer => {
                action.peer = self.broker(word)?;
                require(
                    action.broker_role.is_some() || action.broker != Some(action.peer),
                    "two different brokers",
                )?;
            }
            Argument::Client | Argument::Instance => {
                action.client = self.scope.clients.find(word).map_err(Mismatch::Value)?;
                require(
                    argument == Argument::Client
                        || self.scope.clients.may_be_instance(action.client),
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
            Argument::Topic | Argument::OptionalTopic => {
                action.topic = look_up("topic", word, TOPICS).map_err(Mismatch::Value)?;
            }
            Argument::Partition if action.topic == MovedTopic::Records => {
                let name = word
                    .parse::<u16>()
                    .map_or_else(|_| word.to_owned(), |number| format!("p{number}"));
                action.partition = self.scope.partition(&name).map_err(Mismatch::Value)?;
            }
            Argument::Partition => action.partition = word.parse().map_err(|_| Mismatch::Form)?,
        }
        Ok(())
    }

    fn broker(&self, word: &str) -> Result<usize, Mismatch> {
        count(word.strip_prefix('b').ok_or(Mismatch::Form)?)?;
        numbered("broker", 'b', word, self.scope.cluster.brokers)
            .map(usize::from)
            .map_err(Mismatch::Value)
    }
}
