//! A client whose ACLs change, and the admin client that changes them.

pub(crate) mod admin;
pub(crate) mod restricted;

use self::admin::AclAdmin;
use self::restricted::RestrictedClient;
use crate::faults::choices::{ChoiceSource, Choices, Label};
use crate::workloads::Client;
use crate::workloads::spec::Setup;

/// Every client that does not authenticate is a super user.
const AUTHORIZER: [(&str, &str); 2] = [
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS"),
];

/// Adds both clients to one world in six. The others are then super users.
pub(crate) fn draw(setup: Setup, choices: &mut ChoiceSource) -> Vec<Client> {
    if choices.of(setup.id).below(Label::ClientKind, 6) < 5 {
        return Vec::new();
    }
    vec![
        Client::new(RestrictedClient::new(setup.id, setup.shared_parts)),
        Client::new(AclAdmin::new(setup.id + 1)),
    ]
}
