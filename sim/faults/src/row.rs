//! The columns of the table.

use crate::Label;

/// Everything about a fault except its handlers.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    /// The name in every tool.
    pub name: &'static str,
    /// The description in the manual.
    pub effect: &'static str,
    /// The tools that can inject it, each with the former names that it accepts, separated by commas.
    pub tools: &'static [(Tool, &'static str)],
    /// Its name in the list of faults of a recorded run, if that differs. Programs read the list.
    pub recorded_as: Option<&'static str>,
    /// The direction of the message that it affects, if its name says so.
    pub message: Option<Message>,
    /// The words after its name in a scenario.
    pub arguments: &'static [Argument],
    /// The triggers at which a scenario can inject it.
    pub sites: &'static [Site],
    /// The brokers that such a scenario needs.
    pub topology: Topology,
    /// How generated worlds draw it.
    pub rate: Rate,
    /// Where a search tries it.
    pub attempts: &'static [Attempt],
    /// Its clause in a counterexample. `{client}`, `{broker}`, `{peer}` and `{number}` stand for arguments.
    pub story: &'static str,
}

impl Row {
    pub(crate) const DEFAULT: Self = Self {
        name: "",
        effect: "",
        tools: &[],
        recorded_as: None,
        message: None,
        arguments: &[],
        sites: &[Site::Anywhere],
        topology: Topology::Any,
        rate: Rate::NEVER,
        attempts: &[],
        story: "",
    };

    /// Returns the syntax in a scenario, such as `pause-client CLIENT MS`.
    #[must_use]
    pub fn form(&self) -> String {
        let arguments = self.arguments.iter().flat_map(|argument| [" ", argument.form()]);
        [self.name].into_iter().chain(arguments).collect()
    }

    /// Returns whether the fault changes the message or the operation that triggers it.
    #[must_use]
    pub const fn intercepts(&self) -> bool {
        !matches!(self.sites, [Site::Anywhere | Site::BrokerOutput])
    }
}

macro_rules! described {
    ($(#[$doc:meta])* $name:ident { $($variant:ident = $text:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name { $(#[doc = $text] $variant,)* }

        impl core::fmt::Display for $name {
            fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
                f.write_str(match self { $(Self::$variant => $text,)* })
            }
        }
    };
}

described! {
    /// A place in which a user names a fault. `rehearse` also has all faults of the test kits.
    Tool {
        Scenario = "a scenario",
        Random = "`[random]`",
        Play = "`play`",
        Kit = "a test kit",
        Rehearse = "`rehearse`",
        Torture = "`torture`",
    }
}

described! {
    /// The direction of a message.
    Message {
        Request = "a request",
        Response = "a response",
    }
}

described! {
    /// A class of triggers.
    Site {
        Anywhere = "any trigger",
        Request = "a request trigger",
        Response = "a response trigger",
        Disk = "a disk trigger",
        JournalWrite = "a journal write (`disk = \"WriteSync\", path = \"journal\"`)",
        Bucket = "a bucket trigger",
        Put = "the trigger `bucket = \"put\"`",
        Commit = "the trigger `bucket = \"commit\"`",
        BrokerOutput = "a response, disk, bucket or peer trigger",
        StandaloneOutput = "an output of a standalone broker",
        ClientRequest = "a request of a client",
        PeerRequest = "a request to another broker",
        WriteRequest = "a request that writes records or changes a transaction",
        ClientResponse = "a response to a client",
        InstanceResponse = "a response to an instance of a service",
        LocalStep = "a step of an instance of a service",
        Assignment = "the trigger `step = \"assignment\"`",
        Observable = "any event whose effect a request could observe",
    }
}

described! {
    /// The brokers that a fault needs.
    Topology {
        Any = "any brokers",
        Standalone = "a single broker without a bucket",
        Several = "several brokers",
        InBucket = "a cluster with a bucket",
    }
}

/// A word after the name of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Argument {
    /// A broker.
    Broker,
    /// A broker that may be left out.
    OptionalBroker,
    /// A second broker.
    Peer,
    /// The broker to which a partition moves, by default the next one. Its `b` may be left out.
    Leader,
    /// A transactional ID or a group.
    Coordinated,
    /// An optional time by which a copy follows its original.
    CopyDelay,
    /// The name or the number of a client.
    Client,
    /// A client that is an instance of a service.
    Instance,
    /// A time above 0.
    Duration,
    /// The time until a restart, which has a default.
    Downtime,
    /// An optional time after which a bucket applies an operation.
    BucketDelay,
    /// An optional `late MS`.
    Late,
    /// A positive or negative time.
    Shift,
    /// A number of turns.
    Turns,
    /// A number of places in the order of a group's members.
    Places,
    /// The number of a held request, by default 1.
    Held,
    /// The clients' topic or an internal one.
    Topic,
    /// Like `Topic`, and by default the clients' topic.
    OptionalTopic,
    /// A partition of that topic.
    Partition,
    /// A segment of that partition.
    Segment,
}

impl Argument {
    const fn form(self) -> &'static str {
        match self {
            Self::Broker | Self::Peer => "bN",
            Self::OptionalBroker | Self::Leader => "[bN]",
            Self::Coordinated => "NAME",
            Self::OptionalTopic => "[TOPIC]",
            Self::Client => "CLIENT",
            Self::Instance => "INSTANCE",
            Self::Duration | Self::Shift => "MS",
            Self::Downtime | Self::BucketDelay | Self::CopyDelay => "[MS]",
            Self::Late => "[late MS]",
            Self::Turns => "TURNS",
            Self::Places => "N",
            Self::Held => "[N]",
            Self::Topic => "TOPIC",
            Self::Partition => "PARTITION",
            Self::Segment => "SEGMENT",
        }
    }
}

/// How generated worlds draw a fault. Rates are per 10,000 opportunities.
#[derive(Clone, Copy, Debug)]
pub struct Rate {
    /// The choice that decides whether it fires. A fault without one lasts for the whole run.
    pub label: Option<Label>,
    /// The highest rate that a seed draws.
    pub most: u32,
    /// The limit to which a small world scales up a rate per input, message or file operation.
    pub most_scaled: Option<u32>,
    /// One seed in this many enables it. It is 0 if the plan of a world sets the rate.
    pub rarity: u32,
    /// Whether it needs several brokers or a bucket.
    pub is_clustered: bool,
    /// Whether it can keep clients from committing for a while.
    pub starts_outage: bool,
}

impl Rate {
    const NEVER: Self = Self {
        label: None,
        most: 0,
        most_scaled: None,
        rarity: 0,
        is_clustered: false,
        starts_outage: false,
    };

    pub(crate) const fn whole_run(most: u32) -> Self {
        Self { most, rarity: 2, ..Self::NEVER }
    }

    /// A rate per restart, outage or run, whose number does not depend on the size of the world.
    pub(crate) const fn per_occasion(label: Label, most: u32) -> Self {
        Self { label: Some(label), ..Self::whole_run(most) }
    }

    pub(crate) const fn per_operation(label: Label, most: u32) -> Self {
        Self { most_scaled: Some(4 * most), ..Self::per_occasion(label, most) }
    }

    pub(crate) const fn planned(label: Label, most: u32) -> Self {
        Self::per_occasion(label, most).one_seed_in(0)
    }

    pub(crate) const fn one_seed_in(self, rarity: u32) -> Self {
        Self { rarity, ..self }
    }

    pub(crate) const fn clustered(self) -> Self {
        Self { is_clustered: true, ..self }
    }

    pub(crate) const fn outage(self) -> Self {
        Self { starts_outage: true, ..self }
    }

    /// Returns the highest rate that a generated world has.
    #[must_use]
    pub fn highest(self) -> u32 {
        self.most_scaled.unwrap_or(self.most)
    }
}

/// One way in which a search tries a fault.
#[derive(Clone, Copy, Debug)]
pub struct Attempt {
    /// At each point, the lower ranks are tried first, and therefore appear in counterexamples.
    pub rank: u8,
    /// The value of `--kinds` that selects it.
    pub kind: Kind,
    /// The points.
    pub sites: &'static [Site],
    /// The duration.
    pub length: Length,
}

/// A group of attempts. `verdict_sim::search::FaultKind` has the same variants in the same order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the help of `--kinds` has the descriptions")]
pub enum Kind {
    Lost,
    Late,
    Crash,
    Timeout,
    Instance,
    Storage,
    Partition,
    Exception,
    Replacement,
}

/// The duration of a fault in a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Length {
    /// The default of its argument, which outlasts no timeout.
    Brief,

    /// Between each two timeouts of the scenario, and longer than them all.
    Outage,
    /// Only the longest of those, which the search also ends at each later point.
    Longest,
}
