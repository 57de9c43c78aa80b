//! Grants and revokes the read and write permissions of a [`crate::workloads::RestrictedClient`].

use kacrab_protocol::generated as k;
use verdict_core::access::{Operation, PatternType, Permission, ResourceType};
use verdict_core::io::ConnId;
use verdict_core::wire::{Request, Response};

use super::restricted::ACL_TOPIC;
use crate::env::Env;
use crate::faults::choices::{Choices, Label};
use crate::history::{ClientId, Event, OpOutcome};
use crate::requests::text;
use crate::workloads::client::connections::ClientSession;
use crate::workloads::spec::{Keys, Setup, Spec};
use crate::workloads::{Client, Role, Workload};

/// One step of an ACL change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct AclChange {
    write: bool,
    granted: bool,
    /// The next step, if any.
    then: Option<AclFollowUp>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AclFollowUp {
    Allow,
}

/// The client that changes the ACLs.
#[derive(Clone, Debug)]
pub(crate) struct AclAdmin {
    client: ClientId,
    session: ClientSession<AclChange>,
    next_us: u64,
    done: bool,
}

impl AclAdmin {
    pub(crate) fn parse(setup: Setup, _: &mut dyn Spec) -> Client {
        Client::new(Self::new(setup.id))
    }

    /// Creates an ACL admin client.
    #[must_use]
    pub(crate) fn new(client: ClientId) -> Self {
        Self { client, session: ClientSession::new(client, 1), next_us: 0, done: false }
    }

    /// Builds a CreateAcls request with a literal, prefixed or wildcard pattern for the topic.
    fn add(&self, env: &mut Env, write: bool, permission: Permission) -> Request {
        let (pattern, name) = [
            (PatternType::Literal, ACL_TOPIC),
            (PatternType::Prefixed, ACL_TOPIC),
            (PatternType::Literal, "*"),
        ][env.choices.of(self.client).below(Label::Count, 3) as usize];
        let creation = k::create_acls_request::AclCreation {
            resource_type: ResourceType::Topic.code(),
            resource_name: text(name),
            resource_pattern_type: pattern.code(),
            principal: text(&format!("User:{}", crate::requests::RESTRICTED_USER)),
            host: text("*"),
            operation: operation(write).code(),
            permission_type: permission.code(),
            ..Default::default()
        };
        let creations = vec![creation];
        Request::CreateAcls(k::CreateAclsRequestData { creations, ..Default::default() })
    }

    fn record_outcome(&self, env: &mut Env, change: AclChange, outcome: OpOutcome) {
        let AclChange { write, granted, .. } = change;
        env.note(self.client, Event::RightEnded { write, granted, outcome });
    }
}

impl Workload for AclAdmin {
    fn role(&self) -> Role {
        Role {
            stem: Some("admin"),
            needs_standalone: true,
            exclusive: Some(0),
            ..Role::new("acl admin", "grants and revokes the ACLs of the restricted client")
        }
    }

    fn describe(&self) -> Option<Keys> {
        Some(Keys::of_kind("acl-admin"))
    }

    fn wake(&mut self, env: &mut Env) {
        if let Some(call) = self.session.wake(env) {
            self.record_outcome(env, call.kind, OpOutcome::Maybe);
        }
        if self.done || !self.session.is_idle() || env.now_us < self.next_us {
            return;
        }
        let write = env.choices.of(self.client).below(Label::Target, 2) == 1;
        let granted = env.choices.of(self.client).below(Label::Decision, 2) == 0;
        env.note(self.client, Event::RightAsked { write, granted });
        let change = AclChange { write, granted, then: None };
        if granted {
            // Delete any DENY ACLs first.
            let change = AclChange { then: Some(AclFollowUp::Allow), ..change };
            return self.session.call(env, change, 3, remove(write, Some(Permission::Deny)));
        }
        let denies = env.choices.of(self.client).below(Label::Operation, 2) == 1;
        let request =
            if denies { self.add(env, write, Permission::Deny) } else { remove(write, None) };
        self.session.call(env, change, 3, request);
    }

    fn on_response(&mut self, env: &mut Env, conn: ConnId, corr: u32, response: Response) {
        let Some((index, call)) = self.session.take(conn, corr) else { return };
        if !is_done(&response) {
            return self.session.retry(env, index, call);
        }
        let change = call.kind;
        if let Some(AclFollowUp::Allow) = change.then {
            let request = self.add(env, change.write, Permission::Allow);
            return self.session.call(env, AclChange { then: None, ..change }, 3, request);
        }
        self.record_outcome(env, change, OpOutcome::Ok);
        let think = env.choices.of(self.client).between(Label::Think, 20, 900);
        self.next_us = env.now_us + think * 1_000;
        env.wake(self.client, self.next_us);
    }

    fn on_disconnect(&mut self, env: &mut Env, conn: ConnId) {
        self.session.on_disconnect(env, conn);
    }

    fn heal(&mut self, env: &mut Env) {
        self.done = true;
        for call in self.session.abandon(env) {
            self.record_outcome(env, call.kind, OpOutcome::Maybe);
        }
    }

    fn is_done(&self) -> bool {
        self.done
    }

    fn properties(&self) -> Vec<(&'static str, &'static str)> {
        super::AUTHORIZER.into()
    }
}

/// Returns whether every part of a CreateAcls or DeleteAcls request succeeded.
fn is_done(response: &Response) -> bool {
    match response {
        Response::CreateAcls(data) => data.results.iter().all(|result| result.error_code == 0),
        Response::DeleteAcls(data) => data.filter_results.iter().all(|result| {
            result.error_code == 0 && result.matching_acls.iter().all(|acl| acl.error_code == 0)
        }),
        _ => false,
    }
}

const fn operation(write: bool) -> Operation {
    if write { Operation::Write } else { Operation::Read }
}

/// Builds a DeleteAcls request for the read or write ACLs, optionally only those of one permission
/// type.
fn remove(write: bool, permission: Option<Permission>) -> Request {
    const ANY: i8 = 1;
    let filter = k::delete_acls_request::DeleteAclsFilter {
        resource_type_filter: ANY,
        pattern_type_filter: ANY,
        operation: operation(write).code(),
        permission_type: permission.map_or(ANY, Permission::code),
        ..Default::default()
    };
    let filters = vec![filter];
    Request::DeleteAcls(k::DeleteAclsRequestData { filters, ..Default::default() })
}
