//! Collects properties from a properties file, from the environment and from command-line overrides.
//!
//! As in Kafka, the sources are merged first, so a value that is overridden is never validated. All
//! errors are then reported together, each with its origin.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::Arc;

use verdict_core::config::{
    ConfigError, FileError, PropertyEntry, decode, has_no_effect, is_server_key, load, split,
    suggest_property,
};
use verdict_transport::config_providers::ConfigProviders;
use verdict_transport::placeholders::ResolvedValue;

use super::environment::{ContainerEnvironment, MappedEnvironment, VariableValue};
use super::{InvalidConfig, ServerConfig};

/// The merged, unvalidated properties. The last value for each name wins.
#[derive(Clone, Debug, Default)]
pub struct RawProperties {
    properties: BTreeMap<String, RawProperty>,
    syntax_errors: Vec<(Option<usize>, String)>,
    warnings: Vec<String>,
}

#[derive(Clone, Debug)]
struct RawProperty {
    value: String,
    origin: PropertyOrigin,
}

/// The file line, environment variable or command-line option that set a property.
#[derive(Clone, Debug)]
enum PropertyOrigin {
    Line {
        file: Arc<str>,
        line: usize,
        /// Whether the line may be the rest of a secret whose line lacks its backslash.
        follows_secret: bool,
    },
    Variable {
        name: String,
    },
    Option,
}

impl fmt::Display for PropertyOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Line { file, line, .. } => write!(f, "{file}, line {line}: "),
            Self::Variable { name } => write!(f, "{name}: "),
            // The value may be a secret.
            Self::Option => write!(f, "option -o: "),
        }
    }
}

/// The errors and warnings collected while applying properties.
#[derive(Debug, Default)]
struct Diagnostics {
    /// Each error with its line number, for sorting. Errors without a line come first.
    errors: Vec<(Option<usize>, String)>,
    ignored: Vec<String>,
    unknown: Vec<String>,
    warnings: Vec<String>,
}

impl RawProperties {
    /// Adds the properties of a file.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    pub fn add_file(&mut self, path: &Path) -> std::io::Result<()> {
        let file: Arc<str> = Arc::from(path.display().to_string());
        let mut follows_secret = false;
        for entry in load(&decode(&std::fs::read(path)?)) {
            match entry {
                Ok(PropertyEntry { line, name, value }) => {
                    let origin =
                        PropertyOrigin::Line { file: Arc::clone(&file), line, follows_secret };
                    follows_secret = is_secret(&name) || (follows_secret && !name.contains('.'));
                    self.properties.insert(name, RawProperty { value, origin });
                }
                Err(FileError::Line { line, .. }) if follows_secret => {
                    let error = format!("{file}, line {line}: has an invalid \\u escape");
                    self.syntax_errors.push((Some(line), error));
                }
                Err(FileError::Line { line, error }) => {
                    follows_secret =
                        matches!(&error, ConfigError::BadEscape { name } if is_secret(name));
                    self.syntax_errors.push((Some(line), format!("{file}, line {line}: {error}")));
                }
                Err(FileError::Whole(error)) => {
                    self.syntax_errors.push((None, format!("{file}: {error}")));
                }
            }
        }
        Ok(())
    }

    /// Adds the properties that the variables of Kafka's container images define.
    pub fn add_environment(&mut self, environment: &ContainerEnvironment) {
        if let Some(path) = environment.mounted_properties() {
            self.add_mounted_file(&path, environment.has_data());
        }
        let values = self.properties.iter().map(|(name, it)| (name.clone(), it.value.clone()));
        let MappedEnvironment { properties, errors, warnings } = environment.map(values.collect());
        for (name, VariableValue { variable, value }) in properties {
            let origin = PropertyOrigin::Variable { name: variable };
            self.properties.insert(name, RawProperty { value, origin });
        }
        self.syntax_errors.extend(errors.into_iter().map(|error| (None, error)));
        self.warnings.extend(warnings);
    }

    /// Earlier releases ignored this file, so it must not move a broker away from its existing data.
    fn add_mounted_file(&mut self, path: &Path, has_data: bool) {
        let mut file = Self::default();
        if let Err(error) = file.add_file(path) {
            self.syntax_errors.push((None, format!("cannot read {}: {error}", path.display())));
        }
        for name in ["log.dirs", "log.dir"] {
            if has_data && let Some(RawProperty { origin, .. }) = file.properties.remove(name) {
                self.warnings.push(format!(
                    "{origin}{name}: ignored, because the image's data directory is in use"
                ));
            }
        }
        self.properties.extend(file.properties);
        self.syntax_errors.extend(file.syntax_errors);
    }

    /// Adds a `KEY=VALUE` override from the command line.
    pub fn add_option(&mut self, setting: &str) {
        let (name, value) = split(setting);
        let origin = PropertyOrigin::Option;
        self.properties.insert(name.to_owned(), RawProperty { value: value.to_owned(), origin });
    }

    /// Applies all properties, validates the result and returns the warnings. `has_data_dir_flag`
    /// means that a command-line flag selects the data directory, so `log.dirs` is ignored.
    ///
    /// # Errors
    /// Returns all errors, each with its origin and property name.
    pub fn apply(
        &self,
        config: &mut ServerConfig,
        has_data_dir_flag: bool,
    ) -> Result<Vec<String>, Vec<String>> {
        let mut diagnostics = Diagnostics {
            errors: self.syntax_errors.clone(),
            warnings: self.warnings.clone(),
            ..Diagnostics::default()
        };
        let value = |name: &str| Some(self.properties.get(name)?.value.as_str());
        let (providers, errors) = ConfigProviders::read(value);
        diagnostics.errors.extend(errors.iter().map(|invalid| self.with_origin(invalid)));
        for (name, RawProperty { value, origin }) in &self.properties {
            self.set(config, &providers, name, value, origin, &mut diagnostics);
        }
        match config.resolve() {
            Ok(warnings) => diagnostics.warnings.extend(warnings),
            Err(errors) => {
                diagnostics.errors.extend(errors.iter().map(|invalid| self.with_origin(invalid)));
            }
        }
        if has_data_dir_flag {
            let overridden = ["log.dir", "log.dirs"].into_iter();
            let overridden = overridden.filter(|name| self.properties.contains_key(*name));
            diagnostics.ignored.extend(overridden.map(str::to_owned));
        } else if let Err(invalid) = config.data_dir() {
            diagnostics.errors.push(self.with_origin(&invalid));
        }
        diagnostics.into_result()
    }

    fn set(
        &self,
        config: &mut ServerConfig,
        providers: &ConfigProviders,
        name: &str,
        value: &str,
        origin: &PropertyOrigin,
        diagnostics: &mut Diagnostics,
    ) {
        let has_effect = !has_no_effect(name) || is_server_key(name);
        // Do not resolve secrets for a property that is ignored.
        let resolved =
            if has_effect { providers.resolve(value) } else { Ok(ResolvedValue::provided(value)) };
        let value = match resolved {
            Ok(value) => value,
            Err(reason) => {
                let reason = format!("{origin}{name}: {reason}");
                return diagnostics.errors.push((origin.line(), reason));
            }
        };
        // A secret is rejected where it is used.
        if value.has_placeholder() {
            // The warning omits the value, which may be a secret.
            let warning = format!(
                "{origin}{name}: no config provider resolved the reference, so the value is \
                     used literally"
            );
            diagnostics.warnings.push(warning);
        }
        match config.set_resolved(name, value) {
            Ok(()) if has_effect => {}
            Ok(()) => diagnostics.ignored.push(name.to_owned()),
            Err(ConfigError::UnknownProperty { .. })
                if origin.line().is_some() && may_be_plugin_property(name) =>
            {
                diagnostics.unknown.push(name.to_owned());
            }
            // Other software also defines KAFKA_ variables, so only a typo in a property is an error.
            Err(ConfigError::UnknownProperty { .. })
                if matches!(origin, PropertyOrigin::Variable { .. })
                    && (!name.contains('.') || may_be_plugin_property(name)) =>
            {
                diagnostics
                    .warnings
                    .push(format!("{origin}ignored, because {name} is not a broker property"));
            }
            Err(error @ ConfigError::UnknownProperty { .. })
                if matches!(origin, PropertyOrigin::Variable { .. })
                    && (is_harmless_typo(name) || self.has_intended_variable(name)) =>
            {
                diagnostics.warnings.push(format!("{origin}ignored, as in Apache Kafka: {error}"));
            }
            Err(ConfigError::UnknownProperty { .. })
                if matches!(origin, PropertyOrigin::Line { follows_secret: true, .. })
                    && suggest_property(name).is_none() =>
            {
                let reason = "unknown property; if this line continues a value, end the previous \
                              one with a backslash";
                diagnostics.errors.push((origin.line(), format!("{origin}{reason}")));
            }
            Err(error) => diagnostics.errors.push((origin.line(), format!("{origin}{error}"))),
        }
    }

    /// Returns whether a variable also sets the property that an unknown name resembles. Compose files
    /// often have a limit under the names that brokers, topics and consumers use for it.
    fn has_intended_variable(&self, name: &str) -> bool {
        let intended = suggest_property(name).and_then(|it| self.properties.get(it));
        intended.is_some_and(|it| matches!(it.origin, PropertyOrigin::Variable { .. }))
    }

    /// Formats an error with the origin of its property, if the property was set.
    fn with_origin(&self, invalid: &InvalidConfig) -> (Option<usize>, String) {
        match self.properties.get(&invalid.name) {
            Some(RawProperty { origin, .. }) => (origin.line(), format!("{origin}{invalid}")),
            None => (None, invalid.to_string()),
        }
    }
}

impl PropertyOrigin {
    fn line(&self) -> Option<usize> {
        match self {
            Self::Line { line, .. } => Some(*line),
            Self::Variable { .. } | Self::Option => None,
        }
    }
}

fn is_secret(name: &str) -> bool {
    ["password", "passphrase", "secret", "key", "jaas.config"].iter().any(|end| name.ends_with(end))
}

/// Returns whether an unknown property may belong to a plugin: it looks like a property name, and
/// is not similar enough to a known property to be a typo.
fn may_be_plugin_property(name: &str) -> bool {
    let is_name_char = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
    name.contains('.')
        && name.chars().all(is_name_char)
        && !name.starts_with("verdict.")
        && suggest_property(name).is_none()
}

/// Returns whether an unknown name resembles a property on which no client's data or access depends.
fn is_harmless_typo(name: &str) -> bool {
    let concerns_replication = |meant: &str| {
        ["replication.factor", "min.isr", "min.insync.replicas"]
            .iter()
            .any(|end| meant.ends_with(end))
    };
    suggest_property(name).is_some_and(|meant| {
        concerns_replication(meant) || (has_no_effect(meant) && !is_server_key(meant))
    })
}

impl Diagnostics {
    fn into_result(mut self) -> Result<Vec<String>, Vec<String>> {
        if !self.errors.is_empty() {
            self.errors.sort_by_key(|(line, _)| *line);
            return Err(self.errors.into_iter().map(|(_, reason)| reason).collect());
        }
        let has_warning = |name: &String| {
            self.warnings.iter().any(|warning| warning.split(": ").next() == Some(name))
        };
        self.ignored.retain(|name| !has_warning(name));
        for (prefix, names) in [
            ("ignoring properties that have no effect in Verdict", &self.ignored),
            ("ignoring unknown properties, assumed to belong to a plugin", &self.unknown),
        ] {
            if !names.is_empty() {
                self.warnings.push(format!("{prefix}: {}", names.join(", ")));
            }
        }
        Ok(self.warnings)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn raw_properties(text: &str, options: &[&str]) -> RawProperties {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("server.properties");
        std::fs::write(&path, text).expect("a file");
        let mut raw = RawProperties::default();
        raw.add_file(&path).expect("readable");
        options.iter().for_each(|option| raw.add_option(option));
        raw
    }

    proptest::proptest! {
        #![proptest_config(proptest::test_runner::Config {
            rng_seed: proptest::test_runner::RngSeed::Fixed(1),
            ..Default::default()
        })]

        #[test]
        fn no_error_or_warning_repeats_a_part_of_a_secret(
            secret in r#"(Tq7|["'\\;= /*{}$:\n]|\\u){1,8}Tq7"#,
        ) {
            let jaas = |module: &str| {
                format!("org.apache.kafka.common.security.{module} required user_a=\"{secret}\";")
            };
            let sasl = "listeners=SASL_PLAINTEXT://h:1\nsasl.enabled.mechanisms=PLAIN,OAUTHBEARER\n";
            let tls = "listeners=SSL://h:1\nssl.keystore.type=PEM\nssl.keystore.certificate.chain=x\n";
            let pem = format!("-----BEGIN PRIVATE KEY-----{secret}-----END PRIVATE KEY-----");
            for (others, name, value) in [
                (sasl, "listener.name.sasl_plaintext.plain.sasl.jaas.config", jaas("plain.PlainLoginModule")),
                (sasl, "listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config", jaas("oauthbearer.OAuthBearerLoginModule")),
                (tls, "ssl.keystore.key", pem),
                (tls, "ssl.key.password", secret.clone()),
                (tls, "ssl.keystore.password", secret.clone()),
                ("", "delegation.token.secret.key", secret.clone()),
            ] {
                let setting = format!("{name}={value}");
                let in_file = raw_properties(&format!("{others}{setting}"), &[]);
                for raw in [in_file, raw_properties(others, &[&setting])] {
                    let (Ok(lines) | Err(lines)) = raw.apply(&mut ServerConfig::default(), true);
                    // The name of the temporary file is random.
                    let text = lines.iter().filter_map(|it| it.rsplit("server.properties").next());
                    let text = text.collect::<String>().to_lowercase();
                    proptest::prop_assert!(!text.contains("tq7"), "{lines:?}");
                }
            }
        }
    }

    #[test]
    fn all_errors_are_reported_together_with_their_origin() {
        let text = "num.partitions=many\nnum.partition=3\nauthorizer.class.name=x.Y\n\
            listeners=SSL://h:1\nlog.dirs=/a,/b\nlog.retention.ms=0\nverdict.durable=yes\n\
            node.id=\\u00\n";
        let errors = raw_properties(text, &["max.connections=-5"])
            .apply(&mut ServerConfig::default(), false);
        let errors = errors.expect_err("refused");
        for expected in [
            "line 1: num.partitions: ",
            "line 2: unknown property \"num.partition\"; did you mean num.partitions?",
            "line 3: authorizer.class.name: ",
            "ssl.keystore.location: ",
            "line 5: log.dirs: ",
            "line 6: log.retention.ms: ",
            "line 7: unknown property \"verdict.durable\"",
            "line 8: node.id: ",
            "option -o: max.connections: ",
        ] {
            let count = errors.iter().filter(|line| line.contains(expected)).count();
            assert_eq!(count, 1, "{expected}: {errors:#?}");
        }
        assert_eq!(errors.len(), 9, "{errors:#?}");
    }

    #[test]
    fn custom_principal_builder_is_rejected_without_listeners() {
        let properties = raw_properties("principal.builder.class=x.Y\n", &[]);
        let errors = properties.apply(&mut ServerConfig::default(), false).expect_err("rejected");
        assert!(errors[0].contains("custom principal builders"), "{errors:?}");
    }

    #[test]
    fn overridden_value_is_not_validated() {
        let text =
            "num.partitions=x\nnum.partitions=2\nauthorizer.class.name=x.Y\nlog.dirs=/a,/b\n";
        let mut config = ServerConfig::default();
        let options = ["authorizer.class.name=", "log.dirs=/c"];
        raw_properties(text, &options).apply(&mut config, false).expect("taken");
        assert_eq!(config.broker.num_partitions, 2);
        assert_eq!(config.data_dir(), Ok(Some("/c".into())));
    }

    #[test]
    fn ignored_properties_are_listed_in_one_warning() {
        let text = "num.io.threads=8\nzookeeper.session.timeout.ms=1\nsuper.users=User:a\n\
            confluent.license=x\nlog.message.format.version=2.8\norg.example.plugin=1\nlog.dirs=/a\n";
        let warnings =
            raw_properties(text, &[]).apply(&mut ServerConfig::default(), true).expect("taken");
        assert_eq!(warnings.len(), 2, "{warnings:?}");
        assert!(
            warnings[0].starts_with(
                "ignoring properties that have no effect in Verdict: confluent.license, "
            ),
            "{warnings:?}"
        );
        assert!(warnings[0].contains("log.dirs"), "a flag overrides log.dirs: {warnings:?}");
        assert!(warnings[1].ends_with("plugin: org.example.plugin"), "{warnings:?}");
    }

    #[test]
    fn file_in_another_format_is_rejected() {
        for text in ["{\n  \"num.partitions\": 3\n}\n", "Dear reader,\n", "<a>\n"] {
            assert!(
                raw_properties(text, &[]).apply(&mut ServerConfig::default(), false).is_err(),
                "{text}"
            );
        }
        let unknown =
            raw_properties("", &["no.such.key=1"]).apply(&mut ServerConfig::default(), false);
        assert!(
            unknown.expect_err("an unknown -o property is rejected")[0].contains("no.such.key")
        );
    }
}
