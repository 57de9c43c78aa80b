//! Names and descriptions of clients for the HTML timeline.

use super::{Client, ProducerKind};
use crate::env::names::Names;
use crate::trace::timeline::ClientRole;

impl Client {
    /// Returns the roles of a world's clients, with the names that its scenario gives them.
    pub(crate) fn roles(clients: &[Self], names: &Names) -> Vec<ClientRole> {
        let mut roles: Vec<_> = clients.iter().map(Self::role).collect();
        for (client, name) in &names.clients {
            roles[usize::from(*client)].name.clone_from(name);
        }
        roles
    }

    /// Returns the client's name and description.
    pub(crate) fn role(&self) -> ClientRole {
        let reads = |committed| {
            if committed {
                "a consumer with isolation.level=read_committed"
            } else {
                "a consumer with isolation.level=read_uncommitted"
            }
        };
        let (name, description) = match self {
            Self::Producer(client) => match client.kind() {
                _ if client.is_plain() => ("producer", "a producer without idempotence"),
                ProducerKind::Idempotent => ("producer", "an idempotent producer"),
                ProducerKind::Classic => {
                    ("producer", "a classic transactional producer (before transaction version 2)")
                }
                ProducerKind::V2 => ("producer", "a transactional producer"),
            },
            Self::Reader(client) => ("reader", reads(client.reads_committed())),
            Self::Follower(client) => ("session reader", reads(client.reads_committed())),
            Self::Offsets(_) => ("offsets", "commits and fetches a group's offsets"),
            Self::Member(member) if member.is_service() => ("service", "an instance of a service"),
            Self::Member(_) => {
                ("member", "a group member that consumes, transforms and produces in transactions")
            }
            Self::TwoPhase(_) => {
                ("producer", "a producer that runs two-phase commit with an external database")
            }
            Self::Admin(_) => ("admin", "an admin client"),
            Self::Streams(_) => ("stream thread", "a member of a streams group"),
            Self::Share(_) => ("share consumer", "a member of a share group"),
            Self::Guest(_) => ("restricted", "a client whose ACLs change during the run"),
            Self::Guard(_) => ("acl admin", "grants and revokes the ACLs of the restricted client"),
            Self::Auditor(_) => {
                ("auditor", "creates the topic at the start and reads everything at the end")
            }
            Self::Examiner(_) => {
                ("conformance", "runs conformance checks after the workload has finished")
            }
            Self::Gone => ("removed", "a client that shrinking removed"),
        };
        let id = self.transactional_id();
        let name = id.as_ref().map_or_else(|| name.to_owned(), |(id, _)| id.clone());
        ClientRole { name, description, id }
    }
}
