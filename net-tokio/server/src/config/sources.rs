//! Properties as a user gives them: a file, and settings behind it on the command line.
//!
//! As in Apache Kafka they are put together first, so that a later one spares an earlier one of its
//! name any judgement. Then all that is wrong is said at once, each with its place.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::Arc;

use verdict_core::config::{
    ConfigError, Entry, FileError, decode, has_no_effect, is_of_the_server, likeliest, load, split,
};

use super::providers::Providers;
use super::{Refusal, Settings};

/// Properties by name, the last of each.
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

/// Where a property stands.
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

/// What was learned while properties were applied.
#[derive(Debug, Default)]
struct Found {
    /// With the line in a file, to tell them in its order; those without one come first.
    refused: Vec<(Option<usize>, String)>,
    without_effect: Vec<String>,
    unknown: Vec<String>,
    warnings: Vec<String>,
}

impl Given {
    /// Adds those of a file.
    ///
    /// # Errors
    /// When it cannot be read.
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

    /// Adds one of the command line, `KEY=VALUE`.
    pub fn add_option(&mut self, setting: &str) {
        let (name, value) = split(setting);
        let place = Place::Option { written: setting.to_owned() };
        self.properties.insert(name.to_owned(), Property { value: value.to_owned(), place });
    }

    /// Sets them all, and decides what follows from them; what deserves a warning. `data_is_named`
    /// says that another option names the data directory, so that `log.dirs` does not count.
    ///
    /// # Errors
    /// All that is refused, each with its place and key.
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
        // What is not read needs no secrets.
        let filled = if has_effect { providers.fill_in(value) } else { Ok(value.to_owned()) };
        let value = match filled {
            Ok(value) => value,
            Err(reason) => {
                let reason = format!("{place}{name}: {reason}");
                return found.refused.push((place.line(), reason));
            }
        };
        if has_effect && value.contains("${") {
            let warning =
                format!("{place}{name}: nothing is known to fill in, so {value} is taken as it is");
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

    /// A refusal with the place of its property, if that was given.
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

/// Whether an unknown name may belong to a plug-in: it is written as one, and nothing that is known
/// resembles it, so it is no typing error.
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
            ("without effect here", &self.without_effect),
            ("unknown, and taken for a plug-in's", &self.unknown),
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
    fn all_that_is_wrong_is_said_at_once_with_its_place() {
        let text = "num.partitions=many\nnum.partition=3\nauthorizer.class.name=x.Y\n\
            listeners=SSL://h:1\nlog.dirs=/a,/b\nlog.retention.ms=0\nverdict.durable=yes\n\
            node.id=\\u00\n";
        let refused = given(text, &["max.connections=-5"]).apply(&mut Settings::default(), false);
        let refused = refused.expect_err("refused");
        for expected in [
            "line 1: num.partitions: ",
            "line 2: no property is called \"num.partition\"; did you mean num.partitions?",
            "line 3: authorizer.class.name: ",
            "ssl.keystore.location: is not set",
            "line 5: log.dirs: ",
            "line 6: log.retention.ms: ",
            "line 7: no property is called \"verdict.durable\"",
            "line 8: node.id: ",
            "-o max.connections=-5: max.connections: ",
        ] {
            let count = refused.iter().filter(|line| line.contains(expected)).count();
            assert_eq!(count, 1, "{expected}: {refused:#?}");
        }
        assert_eq!(refused.len(), 9, "{refused:#?}");
    }

    #[test]
    fn what_a_later_setting_replaces_is_not_judged() {
        let text =
            "num.partitions=x\nnum.partitions=2\nauthorizer.class.name=x.Y\nlog.dirs=/a,/b\n";
        let mut settings = Settings::default();
        let options = ["authorizer.class.name=", "log.dirs=/c"];
        given(text, &options).apply(&mut settings, false).expect("taken");
        assert_eq!(settings.broker.num_partitions, 2);
        assert_eq!(settings.data_dir(), Ok(Some("/c".into())));
    }

    #[test]
    fn names_without_effect_are_said_in_one_line() {
        let text = "num.io.threads=8\nzookeeper.session.timeout.ms=1\nsuper.users=User:a\n\
            confluent.license=x\nlog.message.format.version=2.8\norg.example.plugin=1\nlog.dirs=/a\n";
        let warnings = given(text, &[]).apply(&mut Settings::default(), true).expect("taken");
        assert_eq!(warnings.len(), 2, "{warnings:?}");
        assert!(
            warnings[0].starts_with("without effect here: confluent.license, "),
            "{warnings:?}"
        );
        assert!(warnings[0].contains("log.dirs"), "another option goes over it: {warnings:?}");
        assert!(warnings[1].ends_with("plug-in's: org.example.plugin"), "{warnings:?}");
    }

    #[test]
    fn a_file_that_is_no_settings_file_is_refused() {
        for text in ["{\n  \"num.partitions\": 3\n}\n", "Dear reader,\n", "<a>\n"] {
            assert!(given(text, &[]).apply(&mut Settings::default(), false).is_err(), "{text}");
        }
        let unknown = given("", &["no.such.key=1"]).apply(&mut Settings::default(), false);
        assert!(unknown.expect_err("typed by hand")[0].contains("no.such.key"));
    }
}
