//! DescribeUserScramCredentials and AlterUserScramCredentials, validated as in Kafka's
//! `ScramControlManager`.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kacrab_protocol::generated::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kacrab_protocol::generated::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use kacrab_protocol::generated::{
    AlterUserScramCredentialsRequestData, AlterUserScramCredentialsResponseData,
    DescribeUserScramCredentialsRequestData, DescribeUserScramCredentialsResponseData,
};

use super::after_change::AfterChange;
use super::changes;
use super::clients::Broker;
use super::context::Context;
use super::repeated::repeated;
use crate::access::{Access, AccessRecord, ScramCredential, ScramMechanism};
use crate::error::ErrorCode;
use crate::wire::{Request, Response};

pub(super) fn describe(
    broker: &mut Broker,
    context: &Context,
    request: &DescribeUserScramCredentialsRequestData,
) {
    let mut known: BTreeMap<&str, Vec<CredentialInfo>> = BTreeMap::new();
    for (user, mechanism, credential) in broker.meta.access().scram_users() {
        known.entry(user).or_default().push(CredentialInfo {
            mechanism: mechanism.code(),
            iterations: credential.iterations,
            ..Default::default()
        });
    }
    let asked = || request.users.iter().flatten().map(|user| user.name.as_str());
    let results = if asked().next().is_none() {
        known.into_iter().map(|(user, infos)| described(user, infos)).collect()
    } else {
        let twice = repeated(asked());
        let once: alloc::collections::BTreeSet<&str> = asked().collect();
        let one = |user: &str| match known.remove(user) {
            _ if twice.contains(user) => {
                let why = "Cannot describe SCRAM credentials for the same user twice in a single \
                           request";
                not_described(user, ErrorCode::DuplicateResource, why)
            }
            Some(infos) => described(user, infos),
            None => {
                let why = "Attempt to describe a user credential that does not exist";
                not_described(user, ErrorCode::ResourceNotFound, why)
            }
        };
        once.into_iter().map(one).collect()
    };
    let data = DescribeUserScramCredentialsResponseData { results, ..Default::default() };
    broker.respond(context.id, Response::DescribeUserScramCredentials(data));
}

fn described(user: &str, infos: Vec<CredentialInfo>) -> DescribeUserScramCredentialsResult {
    DescribeUserScramCredentialsResult {
        user: KafkaString::from(String::from(user)),
        credential_infos: infos,
        ..Default::default()
    }
}

fn not_described(user: &str, code: ErrorCode, why: &str) -> DescribeUserScramCredentialsResult {
    DescribeUserScramCredentialsResult {
        user: KafkaString::from(String::from(user)),
        error_code: code.code(),
        error_message: Some(KafkaString::from(alloc::format!("{why}: {user}"))),
        ..Default::default()
    }
}

/// The record for one user's change, or the error that rejects it.
type Planned = Result<Bytes, (ErrorCode, &'static str)>;

pub(super) fn alter(
    broker: &mut Broker,
    context: Context,
    request: AlterUserScramCredentialsRequestData,
) {
    if broker.is_changing() {
        let later = AfterChange::change(context, Request::AlterUserScramCredentials(request));
        return broker.clients.purgatory.after_change.push(later);
    }
    let access = broker.meta.access();
    let deletions = request.deletions.iter().map(|one| (one.name.as_str(), deletion(access, one)));
    let upsertions = request.upsertions.iter().map(|one| (one.name.as_str(), upsertion(one)));
    let mut users: BTreeMap<&str, Planned> = BTreeMap::new();
    for (user, planned) in deletions.chain(upsertions) {
        let twice = "A user credential cannot be altered twice in the same request";
        users
            .entry(user)
            .and_modify(|planned| *planned = Err((ErrorCode::DuplicateResource, twice)))
            .or_insert(planned);
    }
    let records: Vec<Bytes> = users.values().flatten().cloned().collect();
    let answer = |end: ErrorCode| {
        let results = users.iter().map(|(user, planned)| {
            let (code, why) = planned.as_ref().map_or_else(|refused| *refused, |_| (end, ""));
            AlterUserScramCredentialsResult {
                user: KafkaString::from(String::from(*user)),
                error_code: code.code(),
                error_message: (!why.is_empty()).then(|| KafkaString::from_static(why)),
                ..Default::default()
            }
        });
        let results = results.collect();
        let data = AlterUserScramCredentialsResponseData { results, ..Default::default() };
        Response::AlterUserScramCredentials(data)
    };
    changes::append_all(broker, context, records, answer);
}

fn mechanism_of(name: &str, code: i8) -> Result<ScramMechanism, (ErrorCode, &'static str)> {
    if name.is_empty() {
        return Err((ErrorCode::UnacceptableCredential, "Username must not be empty"));
    }
    let unknown = (ErrorCode::UnsupportedSaslMechanism, "Unknown SCRAM mechanism");
    ScramMechanism::from_code(code).ok_or(unknown)
}

fn deletion(access: &Access, one: &ScramCredentialDeletion) -> Planned {
    let mechanism = mechanism_of(one.name.as_str(), one.mechanism)?;
    if access.scram(one.name.as_str(), mechanism).is_none() {
        let why = "Attempt to delete a user credential that does not exist";
        return Err((ErrorCode::ResourceNotFound, why));
    }
    let user = Arc::from(one.name.as_str());
    Ok(AccessRecord::RemoveScram { user, mechanism }.encode())
}

fn upsertion(one: &ScramCredentialUpsertion) -> Planned {
    let mechanism = mechanism_of(one.name.as_str(), one.mechanism)?;
    if one.iterations < ScramMechanism::ITERATIONS_MIN {
        return Err((ErrorCode::UnacceptableCredential, "Too few iterations"));
    }
    if one.iterations > ScramMechanism::ITERATIONS_MAX {
        return Err((ErrorCode::UnacceptableCredential, "Too many iterations"));
    }
    let credential =
        ScramCredential::of_salted(mechanism, &one.salt, &one.salted_password, one.iterations);
    Ok(AccessRecord::Scram { user: Arc::from(one.name.as_str()), mechanism, credential }.encode())
}
