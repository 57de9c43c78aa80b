//! Reads client properties in the dialects of Kafka's Java tools and of librdkafka.

use std::collections::BTreeMap;
use std::path::Path;

use verdict_core::config::{decode, entries, load};
use verdict_transport::config_providers::ConfigProviders;
use verdict_transport::placeholders::ResolvedValue;
use verdict_transport::properties::Properties;

/// The prefixes of the properties that a connection needs. An application's file can have others, with
/// references to providers that only the application has.
const CONNECTION_PREFIXES: [&str; 6] =
    ["bootstrap.servers", "brokers", "metadata.broker.list", "sasl.", "security.", "ssl."];

/// Reads a properties file, and resolves its references to config providers.
///
/// # Errors
/// Fails if the file cannot be read or parsed, or if a provider fails.
pub fn read_file(file: &Path) -> Result<Properties, String> {
    let text =
        std::fs::read(file).map_err(|error| format!("cannot read {}: {error}", file.display()))?;
    let mut values = BTreeMap::new();
    for entry in load(&decode(&text)) {
        let entry = entry.map_err(|error| format!("cannot parse {}: {error}", file.display()))?;
        values.insert(entry.name, entry.value);
    }
    // Java reads a file as ISO 8859-1, but only librdkafka has these properties.
    for entry in std::str::from_utf8(&text).map(entries).unwrap_or_default() {
        if matches!(entry.name.as_str(), "sasl.username" | "sasl.password") {
            values.insert(entry.name, entry.value);
        }
    }
    let invalid = |reason| format!("invalid configuration in {}: {reason}", file.display());
    let (providers, errors) = ConfigProviders::read(|name| values.get(name).map(String::as_str));
    let mut properties = Properties::default();
    for (name, value) in &values {
        if !value.contains("${") || !CONNECTION_PREFIXES.iter().any(|it| name.starts_with(it)) {
            properties.set(name, value);
            continue;
        }
        if let Some(error) = errors.first() {
            return Err(invalid(error.to_string()));
        }
        let value =
            providers.resolve(value).map_err(|error| invalid(format!("{name}: {error}")))?;
        properties.set_resolved(name, value);
    }
    Ok(properties)
}

/// Adds the Java form of each security property of librdkafka, unless that form is already set.
pub(crate) fn with_java_names(properties: &Properties) -> Result<Properties, String> {
    let mut java = properties.clone();
    let mut set = |name: &str, value: &str| {
        if properties.get(name).is_none() {
            java.set_resolved(name, ResolvedValue::provided(value));
        }
    };
    // The Java form is not examined for placeholders, so its source must be.
    let protocol = properties.get("security.protocol").unwrap_or_default();
    if protocol.to_uppercase().starts_with("SASL") && properties.get("sasl.jaas.config").is_none() {
        for name in ["sasl.username", "sasl.password"] {
            properties.secret(name).map_err(|error| error.to_string())?;
        }
    }
    if let Some(mechanism) = properties.get("sasl.mechanisms") {
        set("sasl.mechanism", mechanism);
    }
    if let Some(user) = properties.get("sasl.username") {
        let mechanism = properties.get("sasl.mechanism").or(properties.get("sasl.mechanisms"));
        let module = match mechanism {
            Some("PLAIN") => "plain.PlainLoginModule",
            Some(_) => "scram.ScramLoginModule",
            None => {
                return Err(
                    "sasl.username needs sasl.mechanism: PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512"
                        .to_owned(),
                );
            }
        };
        let password =
            properties.get("sasl.password").ok_or("sasl.username needs sasl.password")?;
        let [user, password] =
            [user, password].map(|it| it.replace('\\', "\\\\").replace('"', "\\\""));
        let options = format!("username=\"{user}\" password=\"{password}\"");
        set(
            "sasl.jaas.config",
            &format!("org.apache.kafka.common.security.{module} required {options};"),
        );
    }
    for (name, store, field) in [
        ("ssl.ca", "ssl.truststore", "certificates"),
        ("ssl.certificate", "ssl.keystore", "certificate.chain"),
        ("ssl.key", "ssl.keystore", "key"),
    ] {
        if properties.get(&format!("{store}.location")).is_some() {
            continue;
        }
        let pem = match (
            properties.get(&format!("{name}.pem")),
            properties.get(&format!("{name}.location")),
        ) {
            (Some(pem), _) => pem.to_owned(),
            (None, Some(path)) => std::fs::read_to_string(path)
                .map_err(|error| format!("{name}.location: cannot read {path}: {error}"))?,
            (None, None) => continue,
        };
        set(&format!("{store}.type"), "PEM");
        set(&format!("{store}.{field}"), &pem);
    }
    if properties.get("ssl.endpoint.identification.algorithm") == Some("none") {
        java.set("ssl.endpoint.identification.algorithm", "");
    }
    Ok(java)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ClientSecurity;

    /// Both forms of the credentials, whose password is `SECRET`.
    const LOGINS: [&str; 2] = [
        "sasl.jaas.config=a.B required username=\"u\" password=\"SECRET\";",
        "sasl.username=u\nsasl.password=SECRET",
    ];

    /// Returns the first SASL token. `$DIR` has the file `password`, which the provider `dir` can read.
    fn plain_token(lines: &str) -> Result<String, String> {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("password"), "a${b}").unwrap();
        let text = format!(
            "config.providers=dir,vault\nconfig.providers.vault.class=org.example.Vault\n\
             config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider\n\
             security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n{lines}"
        );
        let file = dir.path().join("client.properties");
        std::fs::write(&file, text.replace("$DIR", dir.path().to_str().unwrap())).unwrap();
        let (token, _) = ClientSecurity::read(&file)?.login.unwrap().begin().unwrap();
        Ok(String::from_utf8(token).unwrap())
    }

    #[test]
    fn password_of_a_provider_is_sent_as_it_is() {
        for login in LOGINS {
            let token = plain_token(&login.replace("SECRET", "${dir:$DIR:password}"));
            assert_eq!(token.unwrap(), "\0u\0a${b}");
        }
    }

    #[test]
    fn unresolved_password_is_not_sent() {
        for login in LOGINS {
            for reference in ["${dir:$DIR:missing}", "${env:HOME}", "${vault:a}", "${PASSWORD}"] {
                let error = plain_token(&login.replace("SECRET", reference)).unwrap_err();
                assert!(error.contains("config provider"), "{error}");
            }
        }
    }

    #[test]
    fn unrelated_property_can_use_a_custom_provider() {
        let lines = format!("{}\nbasic.auth.user.info=${{vault:a}}", LOGINS[0]);
        assert_eq!(plain_token(&lines).unwrap(), "\0u\0SECRET");
    }

    #[test]
    fn user_and_password_are_read_as_utf8_with_the_escapes_of_java() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "\u{feff}sasl.username=zoë\nsasl.password=ä\\\\\\u00f6\nother=ä")
            .unwrap();
        let properties = read_file(file.path()).unwrap();
        let values =
            ["sasl.username", "sasl.password", "other"].map(|it| properties.get(it).unwrap());
        assert_eq!(values, ["zoë", "ä\\ö", "Ã¤"]);
    }
}
