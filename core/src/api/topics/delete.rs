//! DeleteTopics, by name or by id. The response is sent once the deletions are persisted.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::DeleteTopicsRequestData;
use kacrab_protocol::generated::delete_topics_response::{
    DeletableTopicResult, DeleteTopicsResponseData,
};

use crate::api::after_change::AfterChange;
use crate::api::clients::Broker;
use crate::api::context::Context;
use crate::api::controller;
use crate::api::delayed::{Delayed, DeletedTopic};
use crate::api::repeated::repeated;
use crate::error::ErrorCode;
use crate::types::TopicId;
use crate::wire::Response;

/// The first version with error messages, and the first that can identify topics by id.
const TELLS_WHY: i16 = 5;
const BY_ID: i16 = 6;
/// The first version whose clients support `TOPIC_DELETION_DISABLED`.
const KNOWS_DISABLED: i16 = 3;

pub(crate) fn delete(broker: &mut Broker, context: Context, request: DeleteTopicsRequestData) {
    let named = request.topic_names.into_iter().map(|name| (Some(name), TopicId::default()));
    let stated =
        request.topics.into_iter().map(|state| (state.name, TopicId::from(state.topic_id)));
    let asked: Vec<_> = if context.version < BY_ID { named.collect() } else { stated.collect() };
    let mut topics = Vec::new();
    let mut waits = Vec::new();
    let verdicts = judge(broker, &asked);
    for ((name, id), verdict) in asked.into_iter().zip(verdicts) {
        match verdict {
            Verdict::Delete => {}
            Verdict::Refuse(why) => {
                let code = ErrorCode::InvalidRequest;
                topics.push(DeletedTopic { name, id, code, why: Some(why) });
                continue;
            }
            Verdict::Skip => continue,
        }
        let under_way = being_deleted(broker, name.as_ref(), id);
        let one = plan(broker, name, id, context.version);
        if one.code == ErrorCode::None {
            waits.push(one.id);
        }
        waits.extend(under_way);
        topics.push(one);
    }
    if waits.is_empty() {
        return deleted(broker, &context, &topics);
    }
    let purgatory = &mut broker.clients.purgatory;
    purgatory.after_change.push(AfterChange::deleted(context.clone(), waits));
    purgatory.insert(context, Delayed::DeleteTopics(topics));
}

/// A requested topic's name and id. An entry with both or neither is rejected.
type Asked = (Option<KafkaString>, TopicId);

/// The action for one entry of the request.
enum Verdict {
    Delete,
    Refuse(&'static str),
    /// Another entry reports the result for this topic.
    Skip,
}

fn key((name, id): &Asked) -> (Option<&str>, TopicId) {
    (name.as_ref().map(KafkaString::as_str), *id)
}

/// Validates the entries of a request. A topic that is listed twice, by name or by id, is not
/// deleted and gets a single error entry (`ControllerApis.deleteTopics`).
fn judge(broker: &Broker, asked: &[Asked]) -> Vec<Verdict> {
    let twice = repeated(asked.iter().map(key));
    let ids: BTreeSet<TopicId> =
        asked.iter().filter(|(name, _)| name.is_none()).map(|(_, id)| *id).collect();
    let by_name = asked.iter().filter(|(_, id)| id.is_zero()).filter_map(|(name, _)| {
        let topic = broker.meta.topic(name.as_ref()?.as_str())?;
        Some(topic.id)
    });
    let in_both_ways: BTreeSet<TopicId> = by_name.filter(|id| ids.contains(id)).collect();
    let mut told = BTreeSet::new();
    let mut verdicts = Vec::with_capacity(asked.len());
    for one in asked {
        let is_repeated = twice.contains(&key(one));
        verdicts.push(match (&one.0, one.1.is_zero()) {
            (None, true) => Verdict::Refuse("Neither topic name nor id were specified."),
            (Some(_), false) => {
                Verdict::Refuse("You may not specify both topic name and topic id.")
            }
            _ if is_repeated && !told.insert(key(one)) => Verdict::Skip,
            (Some(_), true) if is_repeated => Verdict::Refuse("Duplicate topic name."),
            (None, false) if is_repeated => Verdict::Refuse("Duplicate topic id."),
            (None, false) if in_both_ways.contains(&one.1) => Verdict::Skip,
            (Some(name), true) => {
                let topic = broker.meta.topic(name.as_str());
                if topic.is_some_and(|topic| in_both_ways.contains(&topic.id)) {
                    Verdict::Refuse(
                        "The provided topic name maps to an ID that was already supplied.",
                    )
                } else {
                    Verdict::Delete
                }
            }
            (None, false) => Verdict::Delete,
        });
    }
    verdicts
}

/// Returns the topic's id if its deletion is in flight. The request must wait for it, because a
/// topic may be reported as unknown only once its deletion is durable.
fn being_deleted(broker: &Broker, name: Option<&KafkaString>, id: TopicId) -> Option<TopicId> {
    let topic = match name {
        Some(name) => broker.meta.topic(name.as_str()),
        None => broker.meta.topic_by_id(id),
    }?;
    broker.meta.is_being_deleted(topic.id).then_some(topic.id)
}

fn plan(broker: &mut Broker, name: Option<KafkaString>, id: TopicId, version: i16) -> DeletedTopic {
    if !broker.config.delete_topic_enable {
        let code = if version < KNOWS_DISABLED {
            ErrorCode::InvalidRequest
        } else {
            ErrorCode::TopicDeletionDisabled
        };
        return DeletedTopic { name, id, code, why: None };
    }
    let planned = match &name {
        Some(name) => broker.meta.plan_delete(name.as_str()),
        None => broker.meta.plan_delete_by_id(id),
    };
    let known = match &name {
        Some(name) => broker.meta.topic(name.as_str()),
        None => broker.meta.topic_by_id(id),
    };
    let (name, id) = match known {
        Some(topic) => (Some(topic.name.to_kafka()), topic.id),
        None => (name, id),
    };
    let code = match planned {
        Ok(records) => match broker.append_metadata(records) {
            Ok(()) => ErrorCode::None,
            Err(refused) => (&refused).into(),
        },
        Err(error) => (&error).into(),
    };
    DeletedTopic { name, id, code, why: None }
}

/// Sends the response once every deletion has been persisted or has failed.
pub(crate) fn deleted(broker: &mut Broker, context: &Context, topics: &[DeletedTopic]) {
    let responses = topics
        .iter()
        .map(|asked| {
            let still_there = broker.meta.topic_by_id(asked.id).is_some();
            let code = if asked.code == ErrorCode::None && still_there {
                controller::not_made(broker)
            } else {
                asked.code
            };
            DeletableTopicResult {
                name: asked.name.clone(),
                topic_id: asked.id.to_kafka(),
                error_code: code.code(),
                error_message: (context.version >= TELLS_WHY && code != ErrorCode::None).then(
                    || {
                        asked.why.map_or_else(
                            || KafkaString::from(alloc::format!("{code}")),
                            KafkaString::from_static,
                        )
                    },
                ),
                ..Default::default()
            }
        })
        .collect();
    let data = DeleteTopicsResponseData { responses, ..Default::default() };
    broker.respond(context.id, Response::DeleteTopics(data));
}
