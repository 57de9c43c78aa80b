//! The simulated clients.

use core::borrow::{Borrow, BorrowMut};

use verdict_core::io::ConnId;
use verdict_core::wire::Response;

#[deprecated]
#[doc(hidden)]
pub use super::former_names::clients::*;
use crate::env::Env;
pub use crate::env::external_database::ExternalDatabases;
use crate::history::{ClientId, PartitionNumber};
pub use crate::requests::{SIDE_TOPIC, TOPIC};
use crate::workloads::{self as own, Removed, Workload};
pub use crate::workloads::{
    AclAdmin, Auditor, ClientOp, ConformanceClient, FetchSessionConsumer, InvalidOp,
    InvalidOpReason, Member, MemberPlan, MemberScript, MemberTimeouts, OffsetClient, OpError,
    Producer, ProducerKind, RestrictedClient, ShareConsumer, SimpleConsumer, StreamsMember,
    TwoPhaseClient, check_ops, parse_op,
};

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

macro_rules! convert {
    ($($variant:ident($workload:ty),)*) => {
        impl Client {
            pub(super) fn of(client: own::Client) -> Self {
                $(if let Some(workload) = client.get::<$workload>() {
                    return Self::$variant(workload.clone().into());
                })*
                match client.get::<own::AdminClient>() {
                    Some(admin) => Self::Admin(AdminClient(AdminWorkload::Random(admin.clone()))),
                    None if client.is::<Removed>() => Self::Gone,
                    None => Self::Admin(AdminClient(AdminWorkload::Other(client))),
                }
            }

            pub(super) fn workload(&self) -> &dyn Workload {
                match self {
                    $(Self::$variant(workload) => Borrow::<$workload>::borrow(workload),)*
                    Self::Admin(AdminClient(AdminWorkload::Random(admin))) => admin,
                    Self::Admin(AdminClient(AdminWorkload::Other(client))) => &**client,
                    Self::Gone => &Removed,
                }
            }

            fn with(&mut self, call: impl FnOnce(&mut dyn Workload)) {
                match self {
                    $(Self::$variant(workload) => call(BorrowMut::<$workload>::borrow_mut(workload)),)*
                    Self::Admin(AdminClient(AdminWorkload::Random(admin))) => call(admin),
                    Self::Admin(AdminClient(AdminWorkload::Other(client))) => call(&mut **client),
                    Self::Gone => {}
                }
            }
        }
    };
}

convert! {
    Producer(Producer),
    Reader(SimpleConsumer),
    Follower(FetchSessionConsumer),
    Offsets(OffsetClient),
    Member(Member),
    TwoPhase(TwoPhaseClient),
    Guest(RestrictedClient),
    Guard(AclAdmin),
    Auditor(Auditor),
    Examiner(ConformanceClient),
    Share(ShareConsumer),
    Streams(StreamsMember),
}

impl Client {
    /// Starts the client.
    pub fn start(&mut self, env: &mut Env) {
        self.with(|workload| workload.wake(env));
    }

    /// Handles a scheduled wake-up.
    pub fn wake(&mut self, env: &mut Env) {
        self.with(|workload| workload.wake(env));
    }

    /// Handles a response.
    pub fn on_response(&mut self, env: &mut Env, conn: ConnId, corr: u32, response: Response) {
        self.with(|workload| workload.on_response(env, conn, corr, response));
    }

    /// Handles a closed connection.
    pub fn on_disconnect(&mut self, env: &mut Env, conn: ConnId) {
        self.with(|workload| workload.on_disconnect(env, conn));
    }

    /// Crashes the client together with the broker.
    pub fn lose_power(&mut self, env: &mut Env) {
        self.with(|workload| workload.lose_power(env));
    }

    /// Notifies the client that fault injection has ended.
    pub fn heal(&mut self, env: &mut Env) {
        self.with(|workload| workload.heal(env));
    }

    /// Returns whether the client has finished its work.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.workload().is_done()
    }

    /// Returns the client's transactional ID and the ID's number in the history.
    #[must_use]
    pub fn transactional_id(&self) -> Option<(String, u32)> {
        self.workload().transactional_id()
    }

    /// Describes what the client is waiting for.
    #[must_use]
    pub fn waits_for(&self) -> String {
        self.workload().waits_for()
    }
}

/// A simulated admin client. In a generated plan, it also holds any workload for which [`Client`] has no
/// variant, so that the plan still gives the world of its seed.
#[derive(Clone, Debug)]
pub struct AdminClient(AdminWorkload);

#[derive(Clone, Debug)]
enum AdminWorkload {
    Random(own::AdminClient),
    Other(own::Client),
}

impl AdminClient {
    /// Creates an admin client for a main topic with `parts` partitions.
    #[must_use]
    pub fn new(client: ClientId, parts: PartitionNumber, trims: bool) -> Self {
        Self(AdminWorkload::Random(own::AdminClient::new(client, parts, trims)))
    }

    /// Sets whether the client frequently deletes all records of a partition.
    #[must_use]
    pub const fn with_frequent_trims(mut self, often: bool) -> Self {
        if let AdminWorkload::Random(admin) = &mut self.0 {
            admin.trims_often = often;
        }
        self
    }

    /// Makes the client change `transaction.version`, and restore the given level at the end.
    #[must_use]
    pub const fn with_txn_version_changes(mut self, home: i16) -> Self {
        if let AdminWorkload::Random(admin) = &mut self.0 {
            admin.initial_level = Some(home);
        }
        self
    }
}
