//! The conventions of the container images for key stores, passwords and JAAS files.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use verdict_transport::jaas::JaasModule;
use verdict_transport::listeners::{Listener, ListenerProperties};

use super::Mapper;
use super::jaas_file::{self, JaasFile, PLAIN_MODULE, SCRAM_MODULE};

/// The directory for secrets in the apache/kafka and Confluent images.
const SECRETS: &str = "etc/kafka/secrets";
/// The directories for certificates in the Bitnami image.
const BITNAMI_CERTIFICATES: [&str; 2] =
    ["bitnami/kafka/config/certs", "opt/bitnami/kafka/config/certs"];

/// The variables that name a file in [`SECRETS`], and the property that gets its path.
const SECRET_PATHS: [(&str, &str); 2] = [
    ("KAFKA_SSL_KEYSTORE_FILENAME", "ssl.keystore.location"),
    ("KAFKA_SSL_TRUSTSTORE_FILENAME", "ssl.truststore.location"),
];
/// The variables that name a file in [`SECRETS`], and the property that gets its contents.
const SECRET_CONTENTS: [(&str, &str); 3] = [
    ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "ssl.keystore.password"),
    ("KAFKA_SSL_KEY_CREDENTIALS", "ssl.key.password"),
    ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "ssl.truststore.password"),
];

const OPTS: &str = "KAFKA_OPTS";
const USERS: &str = "KAFKA_CLIENT_USERS";
const PASSWORDS: &str = "KAFKA_CLIENT_PASSWORDS";
const BROKER_USER: &str = "KAFKA_INTER_BROKER_USER";
const BROKER_PASSWORD: &str = "KAFKA_INTER_BROKER_PASSWORD";
const TLS_TYPE: &str = "KAFKA_TLS_TYPE";
const TLS_PASSWORD: &str = "KAFKA_CERTIFICATE_PASSWORD";
const TLS_TRUSTSTORE: &str = "KAFKA_TLS_TRUSTSTORE_FILE";
const CLIENT_AUTH: &str = "KAFKA_TLS_CLIENT_AUTH";
/// Bitnami's variables. With the suffix `_FILE`, each names a file that contains the value.
const BITNAMI: [&str; 9] = [
    USERS,
    PASSWORDS,
    BROKER_USER,
    BROKER_PASSWORD,
    TLS_TYPE,
    TLS_PASSWORD,
    TLS_TRUSTSTORE,
    CLIENT_AUTH,
    "KAFKA_CLIENT_LISTENER_NAME",
];

const MECHANISMS: &str = "sasl.enabled.mechanisms";

/// The variables that this module interprets, by name.
pub(super) type Conventions = BTreeMap<String, String>;

impl Mapper<'_> {
    /// Removes the variables that are not named after a property.
    pub(super) fn take_convention_variables(&mut self) -> Conventions {
        let secrets = SECRET_PATHS.iter().chain(&SECRET_CONTENTS).map(|(variable, _)| *variable);
        let names: Vec<&str> = secrets.chain(BITNAMI).chain([OPTS]).collect();
        let is_per_listener =
            |name: &str| name.starts_with("KAFKA_TLS_") && name.ends_with("_CLIENT_AUTH");
        let taken = self
            .variables
            .extract_if(.., |name, _| names.contains(&&**name) || is_per_listener(name));
        let mut taken: Conventions = taken.filter(|(_, value)| !value.is_empty()).collect();
        for name in BITNAMI {
            let variable = format!("{name}_FILE");
            if let Some(path) = self.variables.remove(&variable)
                && let Some(value) = self.read(&variable, Path::new(&path))
            {
                taken.insert(name.to_owned(), value);
            }
        }
        taken
    }

    /// Reads a file without a byte order mark and its final line break. Records an error if that fails.
    fn read(&mut self, variable: &str, path: &Path) -> Option<String> {
        let text = std::fs::read_to_string(path).map_err(|error| {
            self.mapped.errors.push(format!("{variable}: cannot read {}: {error}", path.display()));
        });
        Some(text.ok()?.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']).to_owned())
    }

    pub(super) fn map_credentials(&mut self, conventions: &Conventions) {
        let secrets = self.root.join(SECRETS);
        for (variable, name) in SECRET_PATHS {
            if let Some(file) = conventions.get(variable) {
                self.set(name, variable, secrets.join(file).display().to_string());
            }
        }
        for (variable, name) in SECRET_CONTENTS {
            if let Some(password) =
                conventions.get(variable).and_then(|file| self.read(variable, &secrets.join(file)))
            {
                self.set(name, variable, password);
            }
        }
        let listeners = self.listeners();
        if listeners.iter().any(|listener| listener.protocol.is_encrypted()) {
            self.map_bitnami_certificates(conventions, &listeners);
        }
        let with_sasl: Vec<String> = listeners
            .iter()
            .filter(|it| it.protocol.has_sasl())
            .map(|it| it.name.to_lowercase())
            .collect();
        let jaas_file = self.map_jaas_file(conventions, &with_sasl);
        self.map_bitnami_users(conventions, &with_sasl);
        if let Some(path) = jaas_file {
            for (listener, mechanism) in self.without_login_module(&with_sasl) {
                self.mapped.errors.push(format!(
                    "{OPTS}: {}: has no login module for {} in a section named KafkaServer or \
                     {listener}.KafkaServer",
                    path.display(),
                    mechanism.to_uppercase()
                ));
            }
        }
    }

    /// Returns the listeners for clients. Invalid ones are reported when the properties are applied.
    fn listeners(&self) -> Vec<Listener> {
        let mut listeners = ListenerProperties::default();
        for name in ["listeners", "controller.listener.names", "listener.security.protocol.map"] {
            listeners.set(name, self.get(name).unwrap_or_default());
        }
        listeners.all().unwrap_or_default()
    }

    fn map_bitnami_certificates(&mut self, conventions: &Conventions, listeners: &[Listener]) {
        let is_pem = conventions.get(TLS_TYPE).is_some_and(|kind| kind.eq_ignore_ascii_case("PEM"));
        let root = self.root;
        let find = |file: &str| {
            BITNAMI_CERTIFICATES
                .iter()
                .map(|dir| root.join(dir).join(file))
                .find(|path| path.exists())
        };
        let key = find(if is_pem { "kafka.keystore.key" } else { "kafka.keystore.jks" });
        let is_bitnami = key.is_some() || conventions.contains_key(CLIENT_AUTH);
        if let Some(key) = key
            && self.get("ssl.keystore.location").is_none()
        {
            let trusted = conventions.get(TLS_TRUSTSTORE).map(Into::into);
            let trusted = trusted.or_else(|| {
                find(if is_pem { "kafka.truststore.pem" } else { "kafka.truststore.jks" })
            });
            let mut passwords = vec!["ssl.key.password"];
            if is_pem {
                let chain = key.with_extension("pem");
                for (name, path) in
                    [("ssl.keystore.key", key), ("ssl.keystore.certificate.chain", chain)]
                {
                    if let Some(text) = self.read(TLS_TYPE, &path) {
                        self.set_default(name, TLS_TYPE, text);
                    }
                }
                self.set_default("ssl.keystore.type", TLS_TYPE, "PEM");
                self.set_default("ssl.truststore.type", TLS_TYPE, "PEM");
            } else {
                self.set("ssl.keystore.location", TLS_TYPE, key.display().to_string());
                passwords.push("ssl.keystore.password");
                passwords.extend(trusted.as_ref().map(|_| "ssl.truststore.password"));
            }
            if let Some(trusted) = trusted {
                self.set_default(
                    "ssl.truststore.location",
                    TLS_TRUSTSTORE,
                    trusted.display().to_string(),
                );
            }
            if let Some(password) = conventions.get(TLS_PASSWORD) {
                passwords.iter().for_each(|name| self.set_default(name, TLS_PASSWORD, password));
            }
        }
        for Listener { name, .. } in listeners.iter().filter(|it| it.protocol.is_encrypted()) {
            let own = conventions.get(&format!("KAFKA_TLS_{name}_CLIENT_AUTH"));
            // Unlike Kafka, that image requires client certificates by default.
            let default =
                (is_bitnami && self.get("ssl.client.auth").is_none()).then_some("required");
            if let Some(value) =
                own.or_else(|| conventions.get(CLIENT_AUTH)).map(String::as_str).or(default)
            {
                self.set_default(
                    &format!("listener.name.{}.ssl.client.auth", name.to_lowercase()),
                    CLIENT_AUTH,
                    value,
                );
            }
        }
    }

    /// Returns the mechanisms of a listener in lower case.
    fn mechanisms(&self, listener: &str) -> Vec<String> {
        let list = self
            .get(&format!("listener.name.{listener}.{MECHANISMS}"))
            .or_else(|| self.get(MECHANISMS));
        list.unwrap_or_default().split(',').map(|name| name.trim().to_lowercase()).collect()
    }

    /// Gives each listener and mechanism its modules from the JAAS file, and returns the file.
    fn map_jaas_file(
        &mut self,
        conventions: &Conventions,
        listeners: &[String],
    ) -> Option<PathBuf> {
        let options = conventions.get(OPTS).map_or("", String::as_str);
        let properties = jaas_file::system_properties(options);
        let named = properties.get(jaas_file::PATH_PROPERTY);
        let named = named.map(|path| path.trim_start_matches('=').trim_matches(['"', '\'']).into());
        let path: PathBuf = named
            .or_else(|| super::mounted_file(self.root, "kafka_jaas.conf"))
            .filter(|_| !listeners.is_empty())?;
        let origin = format!("{OPTS}: {}", path.display());
        let mapped = JaasFile::read(&path, &properties).and_then(|file| {
            for (listener, mechanism) in self.without_login_module(listeners) {
                if let Some(module) = file.login_module(&listener, &mechanism)? {
                    self.set(&jaas_property(&listener, &mechanism), &origin, module.to_config());
                }
            }
            Ok(())
        });
        mapped.map_err(|error| self.mapped.errors.push(format!("{origin}: {error}"))).ok()?;
        Some(path)
    }

    /// Returns each listener and mechanism that needs a JAAS configuration and has none.
    fn without_login_module(&self, listeners: &[String]) -> Vec<(String, String)> {
        let mut found = Vec::new();
        for listener in listeners {
            for mechanism in self.mechanisms(listener) {
                let is_needed = !mechanism.is_empty() && mechanism != "gssapi";
                if is_needed && self.get(&jaas_property(listener, &mechanism)).is_none() {
                    found.push((listener.clone(), mechanism));
                }
            }
        }
        found
    }

    fn map_bitnami_users(&mut self, conventions: &Conventions, listeners: &[String]) {
        let list = |variable: &str| {
            conventions
                .get(variable)
                .map_or(Vec::new(), |it| it.split([',', ';']).map(str::trim).collect())
        };
        let (users, passwords): (Vec<&str>, Vec<&str>) = (list(USERS), list(PASSWORDS));
        if users.len() != passwords.len() {
            return self
                .mapped
                .errors
                .push(format!("{USERS} and {PASSWORDS} must have the same number of entries"));
        }
        if users.is_empty() {
            return;
        }
        if listeners.is_empty() {
            return self
                .mapped
                .warnings
                .push(format!("{USERS}: ignored, because no listener uses SASL"));
        }
        let mut options: BTreeMap<String, String> = users
            .iter()
            .zip(passwords)
            .map(|(user, password)| (format!("user_{user}"), password.to_owned()))
            .collect();
        if let (Some(user), Some(password)) =
            (conventions.get(BROKER_USER), conventions.get(BROKER_PASSWORD))
        {
            options.entry(format!("user_{user}")).or_insert_with(|| password.clone());
            options.extend([
                ("username".to_owned(), user.clone()),
                ("password".to_owned(), password.clone()),
            ]);
        }
        self.set_default(MECHANISMS, USERS, "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512");
        for listener in listeners {
            for mechanism in self
                .mechanisms(listener)
                .iter()
                .filter(|it| *it == "plain" || it.starts_with("scram"))
            {
                let class = if mechanism == "plain" { PLAIN_MODULE } else { SCRAM_MODULE };
                let module = JaasModule { class: class.to_owned(), options: options.clone() };
                self.set_default(&jaas_property(listener, mechanism), USERS, module.to_config());
            }
        }
        self.set_default(
            "verdict.scram.users",
            USERS,
            JaasModule { class: SCRAM_MODULE.to_owned(), options }.to_config(),
        );
    }
}

fn jaas_property(listener: &str, mechanism: &str) -> String {
    format!("listener.name.{listener}.{mechanism}.sasl.jaas.config")
}
