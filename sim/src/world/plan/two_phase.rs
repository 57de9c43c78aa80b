//! Generates the clients that use two-phase commit with an external database, and the admin client
//! that changes `transaction.version` during the run.

use super::WorldParams;
use crate::faults::choices::{ChoiceSource, Choices, Label};
use crate::history::ClientId;
use crate::workloads::{AdminClient, Client, TwoPhaseClient};

/// The number of the first transactional id, chosen not to collide with those of producers and
/// group members.
const FIRST_ID: u32 = 2_000;

/// In one world in four, adds one or two two-phase commit clients, which may share a transactional
/// id and a database. Drawn late so that other worlds are unchanged.
pub(super) fn draw_two_phase(
    choices: &mut ChoiceSource,
    params: &WorldParams,
    properties: &mut Vec<(String, String)>,
    clients: &mut Vec<Client>,
) {
    if params.version < 2 || params.loses_power || choices.below(Label::ClientKind, 4) < 3 {
        return;
    }
    properties.push(("transaction.two.phase.commit.enable".to_owned(), "true".to_owned()));
    let shared = choices.below(Label::ClientKind, 2) == 1;
    for index in 0..1 + choices.below(Label::Size, 2) {
        let client = clients.len() as ClientId + 1;
        let choices = &mut choices.of(client);
        let count = 3 + choices.below(Label::Count, 10);
        let decisions = (0..count).map(|_| choices.below(Label::Decision, 5) != 4).collect();
        let number = FIRST_ID + if shared { 0 } else { index };
        let id = (format!("two-phase-{number}"), number);
        let client = TwoPhaseClient::new(client, id, params.parts, decisions);
        clients.push(Client::new(client));
    }
}

/// In one world in eight, adds an admin client that changes the feature level regardless of the
/// state of open transactions.
pub(super) fn draw_levels(
    choices: &mut ChoiceSource,
    params: &WorldParams,
    clients: &mut Vec<Client>,
) {
    let possible = params.standalone && params.group.is_none();
    if !possible || choices.below(Label::Property, 8) < 7 {
        return;
    }
    let client = clients.len() as ClientId + 1;
    let admin =
        AdminClient::new(client, params.parts, false).with_txn_version_changes(params.version);
    clients.push(Client::new(admin));
}
