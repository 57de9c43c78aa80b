//! Collects properties from a properties file and from command-line overrides.
//!
//! As in Kafka, the sources are merged first, so a value that is overridden is never validated. All
//! errors are then reported together, each with its origin.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::Arc;

use verdict_core::config::{
    ConfigError, Entry, FileError, decode, has_no_effect, is_of_the_server, likeliest, load, split,
};

use super::providers::Providers;
use super::{Refusal, Settings};

/// The merged, unvalidated properties. The last value for each name wins.
#[derive(Clone, Debug, Default)]
pub struct Given {
    properties: BTreeMap<String, Property>,
    unreadable: Vec<(Option<usize>, String)>,
}

#[derive(Clone, Debug)]
struct Property {
    value: String,
    place: Place,
}

/// The file line or command-line option that set a property.
#[derive(Clone, Debug)]
enum Place {
    Line { file: Arc<str>, line: usize },
    Option { written: String },
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Line { file, line } => write!(f, "{file}, line {line}: "),
            Self::Option { written } => write!(f, "-o {written}: "),
        }
    }
}

/// The errors and warnings collected while applying properties.
#[derive(Debug, Default)]
struct Found {
    /// Each error with its line number, for sorting. Errors without a line come first.
    refused: Vec<(Option<usize>, String)>,
    without_effect: Vec<String>,
    unknown: Vec<String>,
    warnings: Vec<String>,
}

impl Given {
    /// Adds the properties of a file.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    pub fn add_file(&mut self, path: &Path) -> std::io::Result<()> {
        let file: Arc<str> = Arc::from(path.display().to_string());
        for entry in load(&decode(&std::fs::read(path)?)) {
            match entry {
                Ok(Entry { line, name, value }) => {
                    let place = Place::Line { file: Arc::clone(&file), line };
                    self.properties.insert(name, Property { value, place });
                }
                Err(FileError::Line { line, error }) => {
                    self.unreadable.push((Some(line), format!("{file}, line {line}: {error}")));
                }
                Err(FileError::Whole(error)) => {
                    self.unreadable.push((None, format!("{file}: {error}")));
                }
            }
        }
        Ok(())
    }

    /// Adds a `KEY=VALUE` override from the command line.
    pub fn add_option(&mut self, setting: &str) {
        let (name, value) = split(setting);
        let place = Place::Option { written: setting.to_owned() };
        self.properties.insert(name.to_owned(), Property { value: value.to_owned(), place });
    }

    /// Applies all properties, validates the result and returns the warnings. `has_data_dir_flag`
    /// means that a command-line flag selects the data directory, so `log.dirs` is ignored.
    ///
    /// # Errors
    /// Returns all errors, each with its origin and property name.
    pub fn apply(
        &self,
        settings: &mut Settings,
        data_is_named: bool,
    ) -> Result<Vec<String>, Vec<String>> {
        let mut found = Found { refused: self.unreadable.clone(), ..Found::default() };
        let value = |name: &str| Some(self.properties.get(name)?.value.as_str());
        let (providers, refused) = Providers::read(value, &|name| {
            let value = std::env::var_os(name)?;
            Some(value.to_string_lossy().into_owned())
        });
        found.refused.extend(refused.iter().map(|refusal| self.placed(refusal)));
        for (name, Property { value, place }) in &self.properties {
            self.set(settings, &providers, (name, value, place), &mut found);
        }
        match settings.settle() {
            Ok(warnings) => found.warnings.extend(warnings),
            Err(refused) => {
                found.refused.extend(refused.iter().map(|refusal| self.placed(refusal)));
            }
        }
        if data_is_named {
            let passed_over = ["log.dir", "log.dirs"].into_iter();
            let passed_over = passed_over.filter(|name| self.properties.contains_key(*name));
            found.without_effect.extend(passed_over.map(str::to_owned));
        } else if let Err(refusal) = settings.data_dir() {
            found.refused.push(self.placed(&refusal));
        }
        found.told()
    }

    fn set(
        &self,
        settings: &mut Settings,
        providers: &Providers<'_>,
        (name, value, place): (&str, &str, &Place),
        found: &mut Found,
    ) {
        let has_effect = !has_no_effect(name) || is_of_the_server(name);
        // Do not resolve secrets for a property that is ignored.
        let filled = if has_effect { providers.fill_in(value) } else { Ok(value.to_owned()) };
        let value = match filled {
            Ok(value) => value,
            Err(reason) => {
                let reason = format!("{place}{name}: {reason}");
                return found.refused.push((place.line(), reason));
            }
        };
        if has_effect && value.contains("${") {
            let warning = format!(
                "{place}{name}: no config provider resolved the reference, so {value} is \
                     used literally"
            );
            found.warnings.push(warning);
        }
        match settings.set(name, &value) {
            Ok(()) if has_effect => {}
            Ok(()) => found.without_effect.push(name.to_owned()),
            Err(ConfigError::UnknownProperty { .. })
                if place.line().is_some() && is_of_a_plugin(name) =>
            {
                found.unknown.push(name.to_owned());
            }
            Err(error) => found.refused.push((place.line(), format!("{place}{error}"))),
        }
    }

    /// Formats an error with the origin of its property, if the property was set.
    fn placed(&self, refusal: &Refusal) -> (Option<usize>, String) {
        match self.properties.get(&refusal.name) {
            Some(Property { place, .. }) => (place.line(), format!("{place}{refusal}")),
            None => (None, refusal.to_string()),
        }
    }
}

impl Place {
    fn line(&self) -> Option<usize> {
        match self {
            Self::Line { line, .. } => Some(*line),
            Self::Option { .. } => None,
        }
    }
}

/// Returns whether an unknown property may belong to a plugin: it looks like a property name, and
/// is not similar enough to a known property to be a typo.
fn is_of_a_plugin(name: &str) -> bool {
    let is_written_so = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
    name.contains('.')
        && name.chars().all(is_written_so)
        && !name.starts_with("verdict.")
        && likeliest(name).is_none()
}

impl Found {
    fn told(mut self) -> Result<Vec<String>, Vec<String>> {
        if !self.refused.is_empty() {
            self.refused.sort_by_key(|(line, _)| *line);
            return Err(self.refused.into_iter().map(|(_, reason)| reason).collect());
        }
        let has_a_line = |name: &String| {
            self.warnings.iter().any(|warning| warning.split(": ").next() == Some(name))
        };
        self.without_effect.retain(|name| !has_a_line(name));
        for (what, names) in [
            ("ignoring properties that have no effect in Verdict", &self.without_effect),
            ("ignoring unknown properties, assumed to belong to a plugin", &self.unknown),
        ] {
            if !names.is_empty() {
                self.warnings.push(format!("{what}: {}", names.join(", ")));
            }
        }
        Ok(self.warnings)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given(text: &str, options: &[&str]) -> Given {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("server.properties");
        std::fs::write(&path, text).expect("a file");
        let mut given = Given::default();
        given.add_file(&path).expect("readable");
        options.iter().for_each(|option| given.add_option(option));
        given
    }

    #[test]
    fn all_errors_are_reported_together_with_their_origin() {
        let text = "num.partitions=many\nnum.partition=3\nauthorizer.class.name=x.Y\n\
            listeners=SSL://h:1\nlog.dirs=/a,/b\nlog.retention.ms=0\nverdict.durable=yes\n\
            node.id=\\u00\n";
        let refused = given(text, &["max.connections=-5"]).apply(&mut Settings::default(), false);
        let refused = refused.expect_err("refused");
        for expected in [
            "line 1: num.partitions: ",
            "line 2: unknown property \"num.partition\"; did you mean num.partitions?",
            "line 3: authorizer.class.name: ",
            "ssl.keystore.location: ",
            "line 5: log.dirs: ",
            "line 6: log.retention.ms: ",
            "line 7: unknown property \"verdict.durable\"",
            "line 8: node.id: ",
            "-o max.connections=-5: max.connections: ",
        ] {
            let count = refused.iter().filter(|line| line.contains(expected)).count();
            assert_eq!(count, 1, "{expected}: {refused:#?}");
        }
        assert_eq!(refused.len(), 9, "{refused:#?}");
    }

    #[test]
    fn overridden_value_is_not_validated() {
        let text =
            "num.partitions=x\nnum.partitions=2\nauthorizer.class.name=x.Y\nlog.dirs=/a,/b\n";
        let mut settings = Settings::default();
        let options = ["authorizer.class.name=", "log.dirs=/c"];
        given(text, &options).apply(&mut settings, false).expect("taken");
        assert_eq!(settings.broker.num_partitions, 2);
        assert_eq!(settings.data_dir(), Ok(Some("/c".into())));
    }

    #[test]
    fn ignored_properties_are_listed_in_one_warning() {
        let text = "num.io.threads=8\nzookeeper.session.timeout.ms=1\nsuper.users=User:a\n\
            confluent.license=x\nlog.message.format.version=2.8\norg.example.plugin=1\nlog.dirs=/a\n";
        let warnings = given(text, &[]).apply(&mut Settings::default(), true).expect("taken");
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
            assert!(given(text, &[]).apply(&mut Settings::default(), false).is_err(), "{text}");
        }
        let unknown = given("", &["no.such.key=1"]).apply(&mut Settings::default(), false);
        assert!(
            unknown.expect_err("an unknown -o property is rejected")[0].contains("no.such.key")
        );
    }
}
