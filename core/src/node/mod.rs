//! A broker without clocks, sockets and files, as its driver sees it.
//!
//! [`Input`] goes in, [`Output`] comes out (`crate::io`). Behind this stand the [broker](crate::broker)
//! with its machines, and the [API](crate::api) with the requests that wait.

mod figures;
#[cfg(test)]
mod group_tests;
mod shared;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;

pub use self::figures::{
    CommittedOffset, Figures, GroupFigures, HeldPartition, PartitionFigures, Survey, TopicFigures,
};
use self::shared::Shared;
use crate::access::Access;
use crate::api::{self, Broker, Clients, Context};
use crate::cluster::{Contact, Lag};
use crate::config::{BrokerConfig, LogLevels};
use crate::io::{ConnId, Input, Output, Ticket};
use crate::meta::Unenforced;
use crate::partition::Partition;
use crate::quota::Quotas;
use crate::store::Load;
use crate::store::TurnId;
use crate::time::{Now, Timestamp};
use crate::txn::TxnCoordinator;
use crate::types::Offset;

/// A broker.
#[derive(Clone, Debug)]
pub struct Node {
    broker: Broker,
    /// What joins it to others, if it keeps its logs in a bucket.
    shared: Option<alloc::boxed::Box<Shared>>,
}

impl Node {
    /// A node that has read nothing yet; [`Input::Start`] begins its life.
    #[must_use]
    pub fn new(config: BrokerConfig) -> Self {
        let clients = Clients::new(&config);
        Self { broker: Broker::new(config, clients), shared: None }
    }

    /// A node that leads what it is told to lead, as one of several. Whoever drives it is the store
    /// that takes its changes.
    #[must_use]
    pub fn member(config: BrokerConfig) -> Self {
        let clients = Clients::new(&config);
        Self { broker: Broker::member(config, clients), shared: None }
    }

    /// A node that keeps its logs in a bucket, with others that do.
    #[must_use]
    pub fn in_bucket(config: BrokerConfig) -> Self {
        let clients = Clients::new(&config);
        let mut broker = Broker::in_bucket(config, clients);
        let shared = Some(alloc::boxed::Box::new(Shared::new(&mut broker)));
        Self { broker, shared }
    }

    /// Takes one input. All outputs of the previous one must have been polled.
    ///
    /// # Panics
    ///
    /// In debug builds when the drain rule is broken.
    pub fn handle(&mut self, now: Now, input: Input) {
        let broker = &mut self.broker;
        debug_assert!(
            broker.is_drained(),
            "the drain rule: every output is polled before the next input"
        );
        broker.now = now;
        if let Some(shared) = &mut self.shared {
            match shared.takes(broker, now, input) {
                Some(input) => take(broker, input),
                None => return,
            }
        } else {
            take(broker, input);
        }
        broker.end_input();
    }

    /// The next output; `None` when the input, and every message it led to, is worked off.
    pub fn poll_output(&mut self, now: Now) -> Option<Output> {
        match &mut self.shared {
            Some(shared) => shared.poll_output(&mut self.broker, now),
            None => self.broker.poll_output(now),
        }
    }

    /// When a [`Input::Tick`] is wanted, if at all.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Timestamp> {
        let shared = self.shared.as_ref().and_then(|shared| shared.membership.next_timeout());
        self.broker.next_timeout().into_iter().chain(shared).min()
    }

    /// A read-only view for oracles and tools.
    #[must_use]
    pub fn view(&self) -> View<'_> {
        View { broker: &self.broker, shared: self.shared.as_deref() }
    }
}

/// Hands an input to whoever it is for.
fn take(broker: &mut Broker, input: Input) {
    let now = broker.now;
    match input {
        Input::Start => broker.start(),
        Input::Request { id, conn, version, client_id, request } => {
            let context = Context {
                id,
                conn,
                version,
                client_id,
                admitted: false,
                charged: false,
                resumed: false,
            };
            api::dispatch(broker, context, request);
        }
        Input::ConnectionOpened { conn, host } => broker.clients.connected(conn, host),
        Input::LoggedIn { conn, principal } => broker.clients.logged_in(conn, principal),
        Input::ConnectionClosed { conn } => api::disconnected(broker, conn),
        Input::FileDone { ticket, result } => broker.store.done(now, ticket, result),
        Input::JobDone { ticket, done } => broker.store.job_done(ticket, done),
        Input::Tick => broker.tick(),
        Input::Cluster(input) => broker.cluster_input(*input),
        Input::HoldMarkers(hold) => broker.hold_markers(hold),
        Input::Stop => broker.stop(),
    }
}

/// What an oracle may look at: never a way to change anything.
#[derive(Clone, Copy, Debug)]
pub struct View<'a> {
    broker: &'a Broker,
    shared: Option<&'a Shared>,
}

impl<'a> View<'a> {
    /// Every partition that is open.
    pub fn partitions(&self) -> impl Iterator<Item = &'a Partition> {
        self.broker.partitions.values()
    }

    /// The transaction coordinator.
    #[must_use]
    pub const fn txn(&self) -> &'a TxnCoordinator {
        &self.broker.txn
    }

    /// The last turn that was made, and the last one that is persisted: [`Store::turns`](crate::store::Store::turns).
    #[must_use]
    pub const fn turns(&self) -> (TurnId, TurnId) {
        self.broker.store.turns()
    }

    /// Who may do what, and logs in by what.
    #[must_use]
    pub const fn access(&self) -> &'a Access {
        self.broker.meta.access()
    }

    /// Grows with the metadata: as long as it stays, so does all that they say.
    #[must_use]
    pub const fn metadata_end(&self) -> Offset {
        self.broker.metadata_end()
    }

    /// The settings that this broker was given while it ran, the weaker first. Most are obeyed here;
    /// the driver obeys those of connections and listeners.
    pub fn dynamic_settings(&self) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.broker.meta.dynamic_configs()
    }

    /// How much the driver is to log.
    #[must_use]
    pub const fn log_levels(&self) -> &'a LogLevels {
        &self.broker.clients.log_levels
    }

    /// How much clients may use. The driver obeys the limits of addresses.
    #[must_use]
    pub const fn quotas(&self) -> &'a Quotas {
        self.broker.meta.quotas()
    }

    /// Until when the driver is to take nothing more from a connection whose client is over a quota; it
    /// may be over. To be asked when a request of it was answered, or ended without an answer.
    #[must_use]
    pub fn muted_until(&self, conn: ConnId) -> Option<Timestamp> {
        self.broker.clients.muted_until(conn)
    }

    /// What Apache Kafka would enforce by the metadata, and this release does not.
    #[must_use]
    pub const fn unenforced(&self) -> &'a Unenforced {
        self.broker.meta.unenforced()
    }

    /// Everybody who is there, this node included; nobody where it is in no bucket, or not yet.
    #[must_use]
    pub fn members(&self) -> &'a [Contact] {
        self.shared.map_or(&[], |shared| shared.membership.contacts())
    }

    /// Whether this node keeps its logs in a bucket and is a member now, as far as it knows: others
    /// lead in its place when it is not.
    #[must_use]
    pub fn is_in_bucket(&self) -> bool {
        let membership = self.shared.map(|shared| &shared.membership);
        membership.is_some_and(|it| !it.is_out() && !it.is_cut_off(self.broker.now.at))
    }

    /// What waits for the bucket; nothing where there is none.
    #[must_use]
    pub fn lag(&self) -> Lag {
        self.shared.map(|shared| shared.membership.lag()).unwrap_or_default()
    }

    /// What the storage is busy with.
    #[must_use]
    pub fn load(&self) -> Load {
        self.broker.store.load()
    }

    /// Whether turns are persisted when this file operation succeeds.
    #[must_use]
    pub fn persists_turns(&self, ticket: Ticket) -> bool {
        self.broker.store.persists_turns(ticket)
    }

    /// Whether requests are served.
    #[must_use]
    pub fn is_serving(&self) -> bool {
        self.broker.is_serving()
    }
}
