//! Combines the connection settings from flags, the environment and the properties file.

use std::path::PathBuf;

use verdict_client::{ClientError, ClientSecurity, client_properties};

use super::{CommonOptions, usage_error};
use crate::cli::CliError;

const PROTOCOL: &str = "security.protocol";
const SERVERS: [&str; 3] = ["bootstrap.servers", "metadata.broker.list", "brokers"];

const SECURITY_PROPERTIES: &str = "sasl.jaas.config sasl.mechanism sasl.mechanisms sasl.password \
    sasl.username ssl.ca.location ssl.ca.pem ssl.certificate.location ssl.certificate.pem \
    ssl.cipher.suites ssl.enabled.protocols ssl.endpoint.identification.algorithm ssl.key.location \
    ssl.key.password ssl.key.pem ssl.keystore.certificate.chain ssl.keystore.key \
    ssl.keystore.location ssl.keystore.password ssl.keystore.type ssl.truststore.certificates \
    ssl.truststore.location ssl.truststore.password ssl.truststore.type";

/// Properties of librdkafka, each with the Java property that takes precedence.
const EQUIVALENTS: [(&str, &str); 5] = [
    ("sasl.mechanisms", "sasl.mechanism"),
    ("sasl.username", "sasl.jaas.config"),
    ("sasl.password", "sasl.jaas.config"),
    ("ssl.ca.location", "ssl.truststore.location"),
    ("ssl.certificate.location", "ssl.keystore.location"),
];

/// Where to connect, and how.
pub(super) struct ConnectionSettings {
    pub(super) bootstrap: Vec<String>,
    pub(super) security: ClientSecurity,
}

fn variable(name: &str) -> Option<String> {
    std::env::var_os(name)?.into_string().ok().filter(|value| !value.is_empty())
}

/// Returns the properties file that applies without `--command-config`.
fn default_file() -> Option<PathBuf> {
    if let Some(file) = variable("VERDICT_COMMAND_CONFIG") {
        return Some(file.into());
    }
    let directory = variable("XDG_CONFIG_HOME").or_else(|| Some(variable("HOME")? + "/.config"))?;
    let file = PathBuf::from(directory).join("verdict/client.properties");
    file.exists().then_some(file)
}

/// Splits the value of `-X`. The error repeats none of it, unlike those of the argument parser.
fn property(option: &str) -> Result<(&str, &str), CliError> {
    let is_name =
        |name: &str| name.chars().all(|it| it.is_ascii_alphanumeric() || "._-".contains(it));
    let property = option.split_once('=').filter(|(name, _)| is_name(name));
    property.ok_or_else(|| usage_error("invalid value for -X: expected KEY=VALUE"))
}

impl ConnectionSettings {
    pub(super) fn of(options: &CommonOptions) -> Result<Self, CliError> {
        let file = options.command_config.clone().or_else(default_file);
        let properties = file.as_deref().map(client_properties::read_file).transpose();
        let mut properties = properties.map_err(usage_error)?.unwrap_or_default();
        let in_file = SERVERS.iter().find_map(|name| properties.get(name)).map(str::to_owned);
        let mut servers = variable("VERDICT_BOOTSTRAP").or(in_file);
        let overrides: Vec<_> =
            options.properties.iter().map(|it| property(it)).collect::<Result<_, _>>()?;
        for &(name, value) in &overrides {
            if SERVERS.contains(&name) {
                servers = Some(value.to_owned());
            } else if name != PROTOCOL && !SECURITY_PROPERTIES.split(' ').any(|known| known == name)
            {
                return Err(usage_error(format_args!(
                    "-X {name} would have no effect; -X sets bootstrap.servers, {PROTOCOL} and these: {SECURITY_PROPERTIES}"
                )));
            }
            if let Some((_, other)) =
                EQUIVALENTS.iter().find(|it| it.0 == name && properties.get(it.1).is_some())
            {
                return Err(usage_error(format_args!(
                    "-X {name} would have no effect, because {other} is set"
                )));
            }
            properties.set(name, value);
        }
        if !options.bootstrap.is_empty() {
            servers = Some(options.bootstrap.join(","));
        }
        let mut bootstrap = Vec::new();
        for server in servers.as_deref().unwrap_or("127.0.0.1:9092").split(',') {
            let (scheme, address) = server.trim().split_once("://").unwrap_or(("", server.trim()));
            let scheme = scheme.to_uppercase();
            // Any other prefix is the name of a listener.
            if ["SSL", "SASL_PLAINTEXT", "SASL_SSL"].contains(&&*scheme)
                && properties.get(PROTOCOL).is_none()
            {
                properties.set(PROTOCOL, &scheme);
            }
            let address = address.trim_end_matches('/');
            let has_port = address.contains(':') && !address.ends_with(']');
            bootstrap.push(if has_port { address.to_owned() } else { format!("{address}:9092") });
        }
        let security = ClientSecurity::of(&properties).map_err(|error| match &file {
            Some(file) => {
                usage_error(format_args!("invalid configuration in {}: {error}", file.display()))
            }
            None => usage_error(format_args!("invalid configuration: {error}")),
        })?;
        let is_unused = |name: &str| {
            (name.starts_with("sasl.") && security.login.is_none())
                || (name.starts_with("ssl.") && security.tls.is_none())
        };
        if let Some((name, _)) = overrides.iter().find(|(name, _)| is_unused(name)) {
            return Err(usage_error(format_args!("-X {name} needs a {PROTOCOL} that uses it")));
        }
        Ok(Self { bootstrap, security })
    }
}

/// Describes a failed connection, with its likely cause and the setting to change.
pub(super) fn connection_error(
    address: &str,
    error: &ClientError,
    security: &ClientSecurity,
) -> String {
    use std::io::ErrorKind::{ConnectionRefused, ConnectionReset, InvalidData, UnexpectedEof};
    let kind = if let ClientError::Io(error) = error { Some(error.kind()) } else { None };
    let is_closed = matches!(error, ClientError::Closed)
        || matches!(kind, Some(ConnectionReset | UnexpectedEof));
    let is_rejected = matches!(error, ClientError::Refused(_))
        || (matches!(error, ClientError::Protocol(_)) && security.login.is_some());
    let hint = match (error, security.tls.is_some()) {
        _ if is_rejected => {
            "check security.protocol, sasl.mechanism and the credentials; in a properties file, a backslash starts an escape, so write it as \\\\"
        }
        _ if kind == Some(ConnectionRefused) => {
            "no broker listens there; start one, or set --bootstrap"
        }
        (_, true) if kind == Some(InvalidData) => {
            "check that ssl.ca.location has the broker's CA, that its certificate has this host name, and whether it requires ssl.certificate.location"
        }
        (_, true) if is_closed => {
            "the listener may not use TLS; check the port and security.protocol"
        }
        (_, false) if is_closed || matches!(error, ClientError::Protocol(_)) => {
            "the listener may use TLS or SASL, or may not be a Kafka listener; check the port, and set security.protocol with -X or --command-config"
        }
        _ => "check the host name, the port and the firewall",
    };
    format!("cannot connect to {address}: {error}; {hint}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_property_is_not_repeated() {
        for option in ["sasl.password:Secret", "sasl.password Secret=="] {
            assert!(!property(option).unwrap_err().message.contains("Secret"));
        }
    }
}
