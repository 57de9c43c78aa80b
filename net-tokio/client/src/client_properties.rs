//! Reads client properties in the dialects of Kafka's Java tools and of librdkafka.

use std::path::Path;

use verdict_core::config::{decode, entries, load};
use verdict_transport::properties::Properties;

/// Reads a properties file.
///
/// # Errors
/// Fails if the file cannot be read or parsed.
pub fn read_file(file: &Path) -> Result<Properties, String> {
    let text =
        std::fs::read(file).map_err(|error| format!("cannot read {}: {error}", file.display()))?;
    let mut properties = Properties::default();
    for entry in load(&decode(&text)) {
        let entry = entry.map_err(|error| format!("cannot parse {}: {error}", file.display()))?;
        properties.set(&entry.name, &entry.value);
    }
    // Java reads a file as ISO 8859-1, but only librdkafka has these properties.
    for entry in std::str::from_utf8(&text).map(entries).unwrap_or_default() {
        if matches!(entry.name.as_str(), "sasl.username" | "sasl.password") {
            properties.set(&entry.name, &entry.value);
        }
    }
    Ok(properties)
}

/// Adds the Java form of each security property of librdkafka, unless that form is already set.
pub(crate) fn with_java_names(properties: &Properties) -> Result<Properties, String> {
    let mut java = properties.clone();
    let mut set = |name: &str, value: &str| {
        if properties.get(name).is_none() {
            java.set(name, value);
        }
    };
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
