//! Rejects security settings that would have no effect, because the operator relies on them. Each error
//! says how to start without the protection on purpose.

use verdict_core::config::BrokerConfig;
use verdict_transport::config_error::InvalidConfig;
use verdict_transport::listeners::{
    LISTENER_PREFIX, Listener, ListenerProperties, SecurityProtocol,
};
use verdict_transport::properties::Properties;

const CLIENT_AUTH: &str = "ssl.client.auth";
const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";

/// The settings without which a listener silently accepts more clients.
const VERIFYING_SETTINGS: [&str; 4] = [
    CLIENT_AUTH,
    "oauthbearer.sasl.server.callback.handler.class",
    "oauthbearer.sasl.oauthbearer.jwks.endpoint.url",
    "sasl.oauthbearer.jwks.endpoint.url",
];

/// The Java plugins that restrict clients.
const PLUGINS: [&str; 4] = [
    "alter.config.policy.class.name",
    "client.quota.callback.class",
    "create.topic.policy.class.name",
    "security.providers",
];

pub(super) fn check_plugins(properties: &Properties) -> impl Iterator<Item = InvalidConfig> {
    let reason = "Verdict cannot run Java plugins, so this one would not be enforced; remove the \
                  property, or set it to an empty value, to start without it";
    let set = PLUGINS.into_iter().filter(|name| properties.get(name).is_some());
    set.map(move |name| InvalidConfig::new(name, reason))
}

/// Rejects a configuration that asks to deny requests by default, but has no authorizer.
pub(super) fn check_authorizer(broker: &BrokerConfig) -> Option<InvalidConfig> {
    let denies = broker.given.contains(ALLOW_EVERYONE) && !broker.allow_everyone_if_no_acl_found;
    let is_absent =
        broker.authorizer_class_name.is_none() && !broker.given.contains("authorizer.class.name");
    let reason = "would have no effect without an authorizer; set authorizer.class.name to \
                  org.apache.kafka.metadata.authorizer.StandardAuthorizer, or to an empty value to \
                  allow every request";
    (denies && is_absent).then(|| InvalidConfig::new(ALLOW_EVERYONE, reason))
}

/// Rejects `ssl.client.auth=required` if it misses the TLS listeners for which it must be meant.
pub(super) fn check_client_auth(
    properties: &Properties,
    configured: &ListenerProperties,
    listeners: &[Listener],
) -> Vec<InvalidConfig> {
    let is_required = |value: &str| value.eq_ignore_ascii_case("required");
    let is_set_for_all = properties.get(CLIENT_AUTH).is_some_and(is_required);
    // As in Kafka, the unprefixed property applies only to listeners without SASL.
    let is_used = configured.has_ssl_controller()
        || listeners.iter().any(|it| it.protocol == SecurityProtocol::Ssl);
    let check = |listener: &Listener| {
        let scope = properties.for_listener(&listener.name);
        let inherits = is_set_for_all && listener.protocol == SecurityProtocol::Ssl;
        if inherits || scope.own(CLIENT_AUTH).is_some() {
            return None;
        }
        let misspelled = scope.misspelled(CLIENT_AUTH).filter(|(_, value)| is_required(value));
        let unused = (is_set_for_all && !is_used).then_some(CLIENT_AUTH);
        let name = misspelled.map(|(name, _)| name).or(unused)?;
        let reason = format!(
            "would have no effect, and listener {} would accept clients without a certificate; set \
             listener.name.{}.{CLIENT_AUTH} to required, or to none to accept them",
            listener.name,
            listener.name.to_lowercase()
        );
        Some(InvalidConfig::new(name, reason))
    };
    listeners.iter().filter(|it| it.protocol.is_encrypted()).filter_map(check).collect()
}

/// Rejects a setting that verifies clients if its prefix names no listener, and a listener lacks it.
pub(super) fn check_unknown_prefixes(
    properties: &Properties,
    configured: &ListenerProperties,
    listeners: &[Listener],
) -> Vec<InvalidConfig> {
    let mut errors = Vec::new();
    // The checks of each listener find a prefix that differs only in case.
    let is_listener = |name: &&str| listeners.iter().any(|it| it.name.eq_ignore_ascii_case(name));
    for unknown in
        configured.undeclared_listeners(properties).into_iter().filter(|it| !is_listener(it))
    {
        for setting in VERIFYING_SETTINGS {
            let name = format!("{LISTENER_PREFIX}{unknown}.{setting}");
            let value = properties.get(&name).filter(|it| !it.eq_ignore_ascii_case("none"));
            let general = setting.trim_start_matches("oauthbearer.");
            let lacks_it = |listener: &&Listener| {
                let scope = properties.for_listener(&listener.name).for_mechanism("oauthbearer");
                let mechanisms = scope.get("sasl.enabled.mechanisms").unwrap_or_default();
                let could_use_it = match setting {
                    CLIENT_AUTH => listener.protocol.is_encrypted(),
                    _ => listener.protocol.has_sasl() && mechanisms.contains("OAUTHBEARER"),
                };
                could_use_it && scope.own(general).is_none() && scope.get(general) != value
            };
            if let Some(listener) = value.and(listeners.iter().find(lacks_it)) {
                let reason = format!(
                    "would have no effect, because no listener is named {unknown}; use the prefix \
                     {LISTENER_PREFIX}{}. for listener {}, or remove the property",
                    listener.name.to_lowercase(),
                    listener.name
                );
                errors.push(InvalidConfig::new(&name, reason));
            }
        }
    }
    errors
}
