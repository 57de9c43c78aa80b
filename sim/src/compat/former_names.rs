//! Former names of released public items. They stay available so that programs written against an
//! earlier release still compile; new code must not use them.

use verdict_core::io::ConnId;
use verdict_core::wire::{Request, Response};
use verdict_judge::history::{ClientId, PartitionNumber};

use super::clients::{AdminClient, Client};
use crate::env::Env;
use crate::faults::FaultProfile;
use crate::faults::choices::{ChoiceLog, ChoiceSource};
use crate::trace::Trace;
use crate::workloads::{Member, Producer, TwoPhaseClient};

/// Released names in `verdict_sim`.
pub(crate) mod root {

    #[deprecated]
    #[doc(hidden)]
    pub mod out {
        pub use crate::stdout::{found, line};
    }

    #[deprecated]
    #[doc(hidden)]
    pub mod record {
        pub use crate::scenario::recorded_run::{RecordedRun, RecordedTable};
    }

    #[deprecated]
    #[doc(hidden)]
    pub mod tale {
        pub use crate::trace::timeline::TimelineBuilder as Teller;
    }
}

/// Released names in `verdict_sim::canary`.
pub(crate) mod canary {
    pub use crate::search::canary::check as ring;
}

/// Released names in `verdict_sim::choices`.
pub(crate) mod choices {
    pub use crate::choices::{
        ChoiceLog as Recording, ChoiceLogError as RecordingError, ChoiceSource as Source,
        ChoiceStream as Lane, FaultProfile as Profile, OwnerChoices as Owned,
    };
}

/// Released names in `verdict_sim::clients`.
pub(crate) mod clients {
    pub use crate::clients::{
        AclAdmin as Guard, AdminClient as Admin, ClientOp as Op, ConformanceClient as Examiner,
        ExternalDatabases as Outside, FetchSessionConsumer as Follower, MemberScript as Script,
        MemberTimeouts as Timeouts, OffsetClient as OffsetKeeper, RestrictedClient as Guest,
        SimpleConsumer as Reader, TwoPhaseClient as TwoPhase,
    };
}

/// Released names in `verdict_sim::exhaust`.
pub(crate) mod event_orders {
    pub use crate::search::event_orders::{
        SearchBound as Bound, SearchResult as Covered, TxnIdSharing as Ids,
    };
}

/// Released names in `verdict_sim::explore`.
pub(crate) mod explore {
    pub use crate::explore::{
        ExplorationSummary as Summary, RunFailure as Failure, RunResult as Run,
    };
}

/// Released names in `verdict_sim::nightly`.
pub(crate) mod nightly {
    pub use crate::search::nightly::{NightlyConfig as Nightly, NightlyResult as Night};
}

/// Released names in `verdict_sim::scenario`.
pub(crate) mod scenario {
    pub use crate::scenario::{ExpectedResult as Expect, RecordedFailure as Found};
}

/// Released names in `verdict_sim::shrink`.
pub(crate) mod shrink {
    pub use crate::search::shrink::ShrinkResult as Shrunk;
}

/// Released names in `verdict_sim::trace`.
pub(crate) mod trace {
    pub use crate::trace::{TraceDetail as Detail, TraceEventKind as What};
}

/// Released names in `verdict_sim::world`.
pub(crate) mod world {
    pub use crate::world::{
        BrokerPlan as Brokers, PlanRemovals as Cuts, RunOutcome as Outcome,
        WorldOverrides as Given, WorldSize as Size,
    };

    #[deprecated]
    #[doc(hidden)]
    pub mod pins {
        pub use crate::env::scripted_faults::{
            DiskDamage as Harm, FaultAction as Act, FaultTrigger as At, MovedTopic,
            ScriptedFault as Pin, ScriptedFaults as Pins,
        };
    }
}

impl FaultProfile {
    #[deprecated = "renamed to `no_faults`"]
    #[doc(hidden)]
    pub const fn dull() -> Self {
        Self::no_faults()
    }
}

impl ChoiceLog {
    #[deprecated = "renamed to `non_default_count`"]
    #[doc(hidden)]
    pub fn lively(&self) -> usize {
        self.non_default_count()
    }
}

impl ChoiceSource {
    #[deprecated = "renamed to `all_default`"]
    #[doc(hidden)]
    pub fn dull() -> Self {
        Self::all_default()
    }
}

impl Client {
    #[deprecated = "renamed to `on_response`"]
    #[doc(hidden)]
    pub fn answer(&mut self, env: &mut Env, conn: ConnId, corr: u32, response: Response) {
        self.on_response(env, conn, corr, response);
    }

    #[deprecated = "renamed to `on_disconnect`"]
    #[doc(hidden)]
    pub fn cut(&mut self, env: &mut Env, conn: ConnId) {
        self.on_disconnect(env, conn);
    }
}

impl AdminClient {
    #[deprecated = "renamed to `with_txn_version_changes`"]
    #[doc(hidden)]
    pub const fn moving_levels(self, home: i16) -> Self {
        self.with_txn_version_changes(home)
    }
}

impl Member {
    #[deprecated = "renamed to `start_liveness_check`"]
    #[doc(hidden)]
    pub fn prove_now(&mut self, env: &mut Env) {
        self.start_liveness_check(env);
    }
}

impl Producer {
    #[deprecated = "renamed to `with_unsupported_version`"]
    #[doc(hidden)]
    pub fn with_misfit(self, misfit: bool) -> Self {
        self.with_unsupported_version(misfit)
    }

    #[deprecated = "renamed to `start_liveness_check`"]
    #[doc(hidden)]
    pub fn prove_now(&mut self, env: &mut Env) {
        self.start_liveness_check(env);
    }
}

impl TwoPhaseClient {
    #[deprecated = "renamed to `start_liveness_check`"]
    #[doc(hidden)]
    pub fn prove_now(&mut self, env: &mut Env) {
        self.start_liveness_check(env);
    }
}

impl Trace {
    #[deprecated = "renamed to `with_timeline`"]
    #[doc(hidden)]
    pub fn told(self) -> Self {
        self.with_timeline()
    }
}

impl Env {
    #[deprecated = "renamed to `retry_backoff`"]
    #[doc(hidden)]
    pub fn more_and_more(&self, us: u64, failed_attempts: u32) -> u64 {
        self.retry_backoff(us, failed_attempts)
    }

    #[deprecated = "renamed to `is_response_stale`"]
    #[doc(hidden)]
    pub const fn is_answered_by_old(&self) -> bool {
        self.is_response_stale()
    }

    #[deprecated = "renamed to `send_detached`"]
    #[doc(hidden)]
    pub fn send_aside(&mut self, client: ClientId, version: i16, request: Request, delay_us: u64) {
        self.send_detached(client, version, request, delay_us);
    }

    #[deprecated = "renamed to `is_first_producer`"]
    #[doc(hidden)]
    pub fn is_pioneer(&mut self, part: PartitionNumber, pid: i64) -> bool {
        self.is_first_producer(part, pid)
    }

    #[deprecated = "renamed to `note_client_crash`"]
    #[doc(hidden)]
    pub fn note_dead(&mut self, client: ClientId) {
        self.note_client_crash(client);
    }

    #[deprecated = "renamed to `trace_line`"]
    #[doc(hidden)]
    pub fn say(&mut self, client: ClientId, text: impl FnOnce() -> String) {
        self.trace_line(client, text);
    }

    #[deprecated = "renamed to `topic_created`"]
    #[doc(hidden)]
    pub fn topic_is_there(&mut self) {
        self.topic_created();
    }
}
