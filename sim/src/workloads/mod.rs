//! The simulated clients. Each is a state machine that sends typed requests over its own
//! connections, retries like a real client, and records its observations in the history.
//!
//! A [`Workload`] keeps its client, its model and its checks in one module. [`acl`] is a small example.
//! List a new one in [`KINDS`] for scenarios, and in [`OPTIONAL`] for generated worlds.

pub(crate) mod acl;
pub(crate) mod admin;
mod auditor;
pub(crate) mod client;
pub(crate) mod conformance;
pub(crate) mod consumer;
pub(crate) mod member;
pub(crate) mod modelled;
mod offsets;
mod producer;
pub(crate) mod share;
pub(crate) mod spec;
pub(crate) mod streams;
mod two_phase;

use core::any::Any;
use core::fmt::Debug;
use core::ops::{Deref, DerefMut};

use verdict_core::io::ConnId;
use verdict_core::wire::Response;
pub(crate) use verdict_core::wire::code_of;

pub(crate) use self::acl::admin::AclAdmin;
pub(crate) use self::acl::restricted::RestrictedClient;
pub(crate) use self::admin::AdminClient;
pub(crate) use self::auditor::Auditor;
pub(crate) use self::client::fetching::{fetch, read_fetch};
pub(crate) use self::client::transaction::ProducerKind;
pub(crate) use self::conformance::ConformanceClient;
pub(crate) use self::consumer::fetch_session::FetchSessionConsumer;
pub(crate) use self::consumer::simple::SimpleConsumer;
pub(crate) use self::member::service::config as service;
pub(crate) use self::member::service::config::NamedTopic;
pub(crate) use self::member::view::MemberView;
pub(crate) use self::member::{Member, MemberPlan, MemberScript, MemberTimeouts};
pub(crate) use self::modelled::{ModelTopics, Operator};
pub(crate) use self::offsets::OffsetClient;
pub(crate) use self::producer::Producer;
pub(crate) use self::producer::ProducerView;
pub(crate) use self::producer::op_sequences::{InvalidOp, InvalidOpReason, check_ops};
pub(crate) use self::producer::ops::{ClientOp, OpError, parse_op};
pub(crate) use self::producer::ops::{TxnWorkload, draw_sends, draw_transactions, insert_sleep};
pub(crate) use self::share::ShareConsumer;
use self::spec::{Keys, Setup, Spec};
pub(crate) use self::streams::StreamsMember;
pub(crate) use self::two_phase::TwoPhaseClient;
use crate::env::Env;
use crate::faults::choices::ChoiceSource;
use crate::history::ClientId;
use crate::trace::names::Names;
use crate::trace::timeline::ClientRole;

/// Builds a client from its `[[client]]` table.
pub(crate) type Parse = fn(Setup, &mut dyn Spec) -> Client;
/// Decides whether a generated world has a workload, and returns its clients.
pub(crate) type Draw = fn(Setup, &mut ChoiceSource) -> Vec<Client>;

/// The values of `kind` in a scenario, apart from those whose operations have their own syntax.
pub(crate) const KINDS: &[(&str, Parse)] = &[
    ("consumer", FetchSessionConsumer::parse),
    ("reader", SimpleConsumer::parse),
    ("offsets", OffsetClient::parse),
    ("restricted", RestrictedClient::parse),
    ("acl-admin", AclAdmin::parse),
    ("operator", Operator::parse),
    ("model-topics", ModelTopics::parse),
    ("conformance", ConformanceClient::parse),
];

/// The workloads that some generated worlds add to their producers and consumers.
pub(crate) const OPTIONAL: &[Draw] = &[share::draw, streams::draw];

/// What the world and the scenario format know about a workload.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Role {
    /// The name of its lane in a timeline.
    pub(crate) name: &'static str,
    pub(crate) description: &'static str,
    /// The start of its name in a saved scenario, if a fault can refer to it.
    pub(crate) stem: Option<&'static str>,
    pub(crate) needs_standalone: bool,
    /// Whether its checks assume that no power loss undoes an acknowledged change.
    pub(crate) needs_durability: bool,
    /// Set if its checks assume that no other client of its type has the same value.
    pub(crate) exclusive: Option<u16>,
}

impl Role {
    const fn new(name: &'static str, description: &'static str) -> Self {
        Self {
            name,
            description,
            stem: Some("client"),
            needs_standalone: false,
            needs_durability: false,
            exclusive: None,
        }
    }
}

/// A simulated client with its model and its checks.
///
/// The world starts it with [`wake`](Self::wake). After the faults it calls [`heal`](Self::heal),
/// [`prove`](Self::prove) and [`check`](Self::check), and then waits until it [is done](Self::is_done).
pub(crate) trait Workload: Any + Debug + Send + Sync + CloneClient {
    fn role(&self) -> Role;

    /// Returns the `[[client]]` table from which a scenario builds the same client.
    fn describe(&self) -> Option<Keys>;

    /// Returns the broker properties on which its checks rely.
    fn properties(&self) -> Vec<(&'static str, &'static str)> {
        Vec::new()
    }

    /// Returns the number of steps that shrinking counts for it.
    fn size(&self) -> usize {
        1
    }

    /// Returns its transactional ID and the ID's number in the history.
    fn transactional_id(&self) -> Option<(String, u32)> {
        None
    }

    fn wake(&mut self, env: &mut Env);

    fn on_response(&mut self, env: &mut Env, conn: ConnId, corr: u32, response: Response);

    fn on_disconnect(&mut self, env: &mut Env, conn: ConnId);

    /// Crashes and restarts the client. Returns `false` if it cannot do that.
    fn try_crash(&mut self, _: &mut Env) -> bool {
        false
    }

    /// Discards its state after a power loss, because the broker may have lost what the client saw.
    fn lose_power(&mut self, _: &mut Env) {}

    /// Returns whether the faults, or after them the liveness check, must wait until it is done.
    fn holds_up(&self, _has_healed: bool) -> bool {
        false
    }

    /// Finishes the work in progress, because the faults have stopped.
    fn heal(&mut self, _: &mut Env) {}

    /// Starts work that shows liveness, while no other client does. Returns whether there is any.
    fn prove(&mut self, _: &mut Env) -> bool {
        false
    }

    /// Notes that the final read begins.
    fn on_final_read(&mut self) {}

    /// Starts its last checks. The final read is in the history, and has found these end offsets.
    fn check(&mut self, _: &mut Env, _ends: &[i64]) {}

    fn is_done(&self) -> bool;

    /// Describes what it is waiting for, as a clause without its subject.
    fn waits_for(&self) -> String {
        "is waiting for its last request".to_owned()
    }
}

/// Lets a search copy a world.
pub(crate) trait CloneClient {
    fn clone_client(&self) -> Client;
}

impl<W: Workload + Clone> CloneClient for W {
    fn clone_client(&self) -> Client {
        Client::new(self.clone())
    }
}

/// A workload of any type.
#[derive(Debug)]
pub(crate) struct Client(Box<dyn Workload>);

impl Client {
    pub(crate) fn new(workload: impl Workload) -> Self {
        Self(Box::new(workload))
    }

    pub(crate) fn is<W: Workload>(&self) -> bool {
        self.get::<W>().is_some()
    }

    pub(crate) fn get<W: Workload>(&self) -> Option<&W> {
        <dyn Any>::downcast_ref(&*self.0)
    }

    pub(crate) fn get_mut<W: Workload>(&mut self) -> Option<&mut W> {
        <dyn Any>::downcast_mut(&mut *self.0)
    }

    /// Returns the member, if the client is an instance of a service.
    pub(crate) fn as_service(&self) -> Option<&Member> {
        self.get::<Member>().filter(|member| member.is_service())
    }

    /// Returns whether the checks of this client assume that the other does not exist.
    pub(crate) fn excludes(&self, other: &Self) -> bool {
        let task = |client: &Self| Some((<dyn Any>::type_id(&*client.0), client.role().exclusive?));
        task(self).is_some() && task(self) == task(other)
    }

    /// Returns the lanes of a world's clients, with the names that its scenario gives them.
    pub(crate) fn lanes(clients: &[Self], names: &Names) -> Vec<ClientRole> {
        let lane = |(number, client): (ClientId, &Self)| {
            let Role { name, description, .. } = client.role();
            let id = client.transactional_id();
            let given = names.clients.get(&number).or(id.as_ref().map(|(id, _)| id));
            let is_observer = given.is_none() && (number == 0 || client.is::<SimpleConsumer>());
            ClientRole {
                name: given.map_or(name, String::as_str).to_owned(),
                description,
                id,
                is_observer,
            }
        };
        (0..).zip(clients).map(lane).collect()
    }
}

impl Clone for Client {
    fn clone(&self) -> Self {
        self.0.clone_client()
    }
}

impl Deref for Client {
    type Target = dyn Workload;

    fn deref(&self) -> &Self::Target {
        &*self.0
    }
}

impl DerefMut for Client {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut *self.0
    }
}

/// Takes the place of a removed client, so that the others keep their ids.
#[derive(Clone, Debug)]
pub(crate) struct Removed;

impl Workload for Removed {
    fn role(&self) -> Role {
        Role { stem: None, ..Role::new("removed", "a client that shrinking removed") }
    }

    fn describe(&self) -> Option<Keys> {
        None
    }

    fn size(&self) -> usize {
        0
    }

    fn wake(&mut self, _: &mut Env) {}

    fn on_response(&mut self, _: &mut Env, _: ConnId, _: u32, _: Response) {}

    fn on_disconnect(&mut self, _: &mut Env, _: ConnId) {}

    fn is_done(&self) -> bool {
        true
    }
}
