//! The simulated clients. Each is a state machine that sends typed requests over its own
//! connections, retries like a real client, and records its observations in the history.

pub(crate) mod acl;
pub(crate) mod admin;
mod auditor;
pub(crate) mod client;
pub(crate) mod conformance;
pub(crate) mod consumer;
mod member;
pub(crate) mod modelled;
mod offsets;
mod producer;
pub(crate) mod share;
pub(crate) mod streams;
mod timeline_labels;
mod two_phase;

use verdict_core::io::ConnId;
use verdict_core::wire::Response;
pub(crate) use verdict_core::wire::code_of;

pub use self::acl::admin::AclAdmin;
pub use self::acl::restricted::RestrictedClient;
pub use self::admin::AdminClient;
pub(crate) use self::admin::{delete_records, list, list_offsets};
pub use self::auditor::Auditor;
pub(crate) use self::client::fetching::{fetch, read_fetch};
pub use self::conformance::ConformanceClient;
pub use self::consumer::fetch_session::FetchSessionConsumer;
pub use self::consumer::simple::SimpleConsumer;
pub(crate) use self::member::service::config as service;
pub(crate) use self::member::service::config::NamedTopic;
pub(crate) use self::member::view::MemberView;
pub use self::member::{Member, MemberPlan, MemberScript, MemberTimeouts};
pub use self::offsets::OffsetClient;
pub(crate) use self::producer::ProducerView;
pub use self::producer::op_sequences::{InvalidOp, InvalidOpReason, check_ops};
pub use self::producer::ops::{ClientOp, OpError, parse_op};
pub(crate) use self::producer::ops::{TxnWorkload, draw_sends, draw_transactions, insert_sleep};
pub use self::producer::{Producer, ProducerKind};
pub use self::share::ShareConsumer;
pub use self::streams::StreamsMember;
pub use self::two_phase::TwoPhaseClient;
use crate::env::Env;

/// A simulated client.
#[derive(Clone, Debug)]
pub enum Client {
    /// An idempotent or transactional producer.
    Producer(Box<Producer>),
    /// A consumer with either isolation level and no fetch session.
    Reader(SimpleConsumer),
    /// A consumer with either isolation level that uses a fetch session.
    Follower(Box<FetchSessionConsumer>),
    /// Commits and fetches group offsets.
    Offsets(OffsetClient),
    /// A group member that consumes, transforms and produces.
    Member(Box<Member>),
    /// A producer that runs two-phase commit with an external database.
    TwoPhase(Box<TwoPhaseClient>),
    /// Sends admin and invalid requests alongside the checked workload.
    Admin(AdminClient),
    /// A client whose ACLs change during the run.
    Guest(RestrictedClient),
    /// Grants and revokes that client's ACLs.
    Guard(AclAdmin),
    /// Creates the topic at the start and reads everything at the end.
    Auditor(Auditor),
    /// Runs the conformance checks after the workload has finished.
    Examiner(ConformanceClient),
    /// A member of a share group.
    Share(Box<ShareConsumer>),
    /// A member of a streams group.
    Streams(Box<StreamsMember>),
    /// A placeholder for a client that shrinking removed. It keeps the client IDs stable.
    Gone,
}

impl Client {
    /// Starts the client.
    pub fn start(&mut self, env: &mut Env) {
        self.wake(env);
    }

    /// Handles a scheduled wake-up.
    pub fn wake(&mut self, env: &mut Env) {
        match self {
            Self::Producer(client) => client.wake(env),
            Self::Reader(client) => client.wake(env),
            Self::Follower(client) => client.wake(env),
            Self::Offsets(client) => client.wake(env),
            Self::Auditor(client) => client.wake(env),
            Self::Admin(client) => client.wake(env),
            Self::Guest(client) => client.wake(env),
            Self::Guard(client) => client.wake(env),
            Self::Share(client) => client.wake(env),
            Self::Streams(client) => client.wake(env),
            Self::Member(client) => client.wake(env),
            Self::TwoPhase(client) => client.wake(env),
            Self::Examiner(_) | Self::Gone => {}
        }
    }

    /// Handles a response.
    pub fn on_response(&mut self, env: &mut Env, conn: ConnId, corr: u32, response: Response) {
        match self {
            Self::Producer(client) => client.on_response(env, conn, corr, response),
            Self::Reader(client) => client.on_response(env, conn, corr, response),
            Self::Follower(client) => client.on_response(env, conn, corr, response),
            Self::Offsets(client) => client.on_response(env, conn, corr, response),
            Self::Auditor(client) => client.on_response(env, conn, corr, response),
            Self::Admin(client) => client.on_response(env, conn, corr, response),
            Self::Guest(client) => client.on_response(env, conn, corr, response),
            Self::Guard(client) => client.on_response(env, conn, corr, response),
            Self::Share(client) => client.on_response(env, conn, corr, response),
            Self::Streams(client) => client.on_response(env, conn, corr, response),
            Self::Member(client) => client.on_response(env, conn, corr, response),
            Self::TwoPhase(client) => client.on_response(env, conn, corr, response),
            Self::Examiner(client) => client.on_response(conn, corr, response),
            Self::Gone => {}
        }
    }

    /// Handles a closed connection.
    pub fn on_disconnect(&mut self, env: &mut Env, conn: ConnId) {
        match self {
            Self::Producer(client) => client.on_disconnect(env, conn),
            Self::Reader(client) => client.on_disconnect(env, conn),
            Self::Follower(client) => client.on_disconnect(env, conn),
            Self::Offsets(client) => client.on_disconnect(env, conn),
            Self::Auditor(client) => client.on_disconnect(env, conn),
            Self::Admin(client) => client.on_disconnect(env, conn),
            Self::Guest(client) => client.on_disconnect(env, conn),
            Self::Guard(client) => client.on_disconnect(env, conn),
            Self::Share(client) => client.on_disconnect(env, conn),
            Self::Streams(client) => client.on_disconnect(env, conn),
            Self::Member(client) => client.on_disconnect(env, conn),
            Self::TwoPhase(client) => client.on_disconnect(env, conn),
            Self::Examiner(client) => client.on_disconnect(conn),
            Self::Gone => {}
        }
    }

    /// Returns whether the client has finished its work.
    #[must_use]
    pub fn is_done(&self) -> bool {
        match self {
            Self::Producer(client) => client.is_done(),
            Self::Reader(client) => client.is_done(),
            Self::Follower(client) => client.is_done(),
            Self::Offsets(client) => client.is_done(),
            Self::Auditor(client) => client.is_done(),
            Self::Admin(client) => client.is_done(),
            Self::Guest(client) => client.is_done(),
            Self::Guard(client) => client.is_done(),
            Self::Share(client) => client.is_done(),
            Self::Streams(client) => client.is_done(),
            Self::Member(client) => client.is_done(),
            Self::TwoPhase(client) => client.is_done(),
            Self::Examiner(_) | Self::Gone => true,
        }
    }

    /// Crashes the client together with the broker. The client discards its state, because the
    /// broker may have lost data that the client saw.
    pub fn lose_power(&mut self, env: &mut Env) {
        match self {
            Self::Producer(client) => client.lose_power(env),
            Self::Reader(client) => client.lose_power(env),
            Self::Follower(client) => client.lose_power(env),
            Self::Offsets(client) => client.lose_power(env),
            Self::Admin(client) => client.lose_power(env),
            Self::Auditor(client) => client.lose_power(env),
            Self::Member(client) => client.crash(env),
            // Worlds with power loss do not have these clients. An external database would keep
            // what the broker may lose, and ACLs cannot be checked if they may be lost.
            Self::TwoPhase(_)
            | Self::Guest(_)
            | Self::Guard(_)
            | Self::Share(_)
            | Self::Streams(_) => {}
            Self::Examiner(_) | Self::Gone => {}
        }
    }

    /// Crashes the client, which then restarts.
    pub(crate) fn crash(&mut self, env: &mut Env) -> Result<(), &'static str> {
        match self {
            Self::Producer(client) => client.crash(env),
            Self::Member(client) => client.crash(env),
            Self::TwoPhase(client) => client.crash(env),
            _ => return Err("only a producer or a group member can crash"),
        }
        Ok(())
    }

    /// Returns the member, if the client is an instance of a service.
    pub(crate) fn as_service(&self) -> Option<&Member> {
        match self {
            Self::Member(member) if member.is_service() => Some(member),
            _ => None,
        }
    }

    /// Returns the workload of the client that changes the settings.
    pub(crate) fn reconfiguration(
        &mut self,
    ) -> Option<&mut modelled::reconfiguration::Reconfiguration> {
        if let Self::Admin(admin) = self { admin.reconfiguration() } else { None }
    }

    /// Returns the client's transactional ID and the ID's number in the history.
    #[must_use]
    pub fn transactional_id(&self) -> Option<(String, u32)> {
        match self {
            Self::Producer(client) => client.transactional_id(),
            Self::Member(client) => client.transactional_id(),
            Self::TwoPhase(client) => Some(client.transactional_id()),
            _ => None,
        }
    }

    /// Notifies the client that fault injection has ended, so that it finishes its work in
    /// progress.
    pub fn heal(&mut self, env: &mut Env) {
        match self {
            Self::Producer(client) => client.heal(env),
            Self::Reader(client) => client.heal(),
            Self::Offsets(client) => client.heal(),
            Self::Admin(client) => client.heal(env),
            Self::Guest(client) => client.heal(env),
            Self::Guard(client) => client.heal(env),
            Self::Member(client) => client.heal(env),
            Self::TwoPhase(client) => client.heal(env),
            Self::Streams(client) => client.heal(),
            Self::Follower(_)
            | Self::Share(_)
            | Self::Auditor(_)
            | Self::Examiner(_)
            | Self::Gone => {}
        }
    }

    /// Describes what the client is waiting for, as a clause without its subject, for the report of
    /// a stuck run.
    #[must_use]
    pub fn waits_for(&self) -> String {
        match self {
            Self::Producer(client) => client.waits_for(),
            Self::Follower(client) => client.waits_for(),
            Self::Reader(_) => "is waiting for its last fetch".to_owned(),
            Self::Offsets(_) => "is waiting for its last offset request".to_owned(),
            Self::Guest(_) | Self::Guard(_) => "is waiting for its last request".to_owned(),
            Self::Streams(_) => "is waiting for its streams group to have all its tasks".to_owned(),
            Self::Share(client) => client.waits_for(),
            Self::Admin(client) => client.waits_for(),
            Self::Auditor(client) => client.waits_for(),
            Self::Member(client) => client.waits_for(),
            Self::TwoPhase(client) => client.waits_for(),
            Self::Examiner(_) | Self::Gone => "is idle".to_owned(),
        }
    }
}
