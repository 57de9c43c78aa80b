//! SASL requests on a listener without SASL. A misconfigured client gets an error immediately
//! instead of waiting for a timeout (`KafkaApis.handleSaslHandshakeRequest`).

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::{SaslAuthenticateResponseData, SaslHandshakeResponseData};

use crate::api::context::RequestContext;
use crate::api::state::ApiBroker;
use crate::error::ErrorCode;
use crate::wire::Response;

pub(in crate::api) fn handshake(broker: &mut ApiBroker, context: &RequestContext) {
    let error_code = ErrorCode::IllegalSaslState.code();
    let data = SaslHandshakeResponseData { error_code, ..Default::default() };
    broker.respond(context.id, Response::SaslHandshake(data));
}

pub(in crate::api) fn authenticate(broker: &mut ApiBroker, context: &RequestContext) {
    let message = "SaslAuthenticate request received after successful authentication";
    let data = SaslAuthenticateResponseData {
        error_code: ErrorCode::IllegalSaslState.code(),
        error_message: Some(KafkaString::from_static(message)),
        ..Default::default()
    };
    broker.respond(context.id, Response::SaslAuthenticate(data));
}
