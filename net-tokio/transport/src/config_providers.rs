//! Resolves `${name:key}` and `${name:path:key}` like Kafka's built-in config providers: from the
//! environment, a properties file, or a directory with one file per key.
//!
//! A reference that a provider cannot resolve is left unchanged.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

use regex::Regex;
use verdict_core::config::entries;

use crate::config_error::InvalidConfig;
use crate::placeholders::ResolvedValue;

/// A function that looks up an environment variable.
type EnvLookup = fn(&str) -> Option<String>;

/// The providers listed in `config.providers`.
#[derive(Debug)]
pub struct ConfigProviders {
    by_name: BTreeMap<String, ConfigProvider>,
    environment: EnvLookup,
    variable: Regex,
}

#[derive(Debug)]
enum ConfigProvider {
    /// `EnvVarConfigProvider`, restricted to variables whose whole name matches the pattern.
    EnvLookup(Option<Regex>),
    /// `FileConfigProvider`, restricted to the allowed paths.
    File(AllowedPaths),
    /// `DirectoryConfigProvider`, restricted to the allowed paths.
    Directory(AllowedPaths),
    /// A custom provider class, which Verdict cannot run.
    Unsupported(String),
}

/// The reason why a config provider cannot resolve a reference.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProviderError {
    /// A reference to a variable has this path.
    #[error("EnvVarConfigProvider does not accept a path: remove `{0}:` from the reference")]
    UnexpectedPath(String),
    /// A file cannot be read.
    #[error("failed to read {}: {error}", .path.display())]
    Read {
        /// The path of the file.
        path: PathBuf,
        /// The error from the operating system.
        error: std::io::Error,
    },
    /// The provider is a custom class.
    #[error(
        "cannot resolve {key}: config provider {class} is not supported; set the value \
         directly, or use EnvVarConfigProvider, FileConfigProvider or DirectoryConfigProvider"
    )]
    Unsupported {
        /// The key in the reference.
        key: String,
        /// The class name of the provider.
        class: String,
    },
}

/// The value of `allowed.paths`. `None` allows every path.
type AllowedPaths = Option<Vec<PathBuf>>;

const KAFKA_PROVIDER_PACKAGE: &str = "org.apache.kafka.common.config.provider.";
/// `${name:key}` or `${name:path:key}`.
const VARIABLE: &str = r"\$\{([^}]*?):(?:([^}]*?):)?([^}]*?)\}";

impl ConfigProviders {
    /// Reads the provider definitions from the properties. Also returns the errors in them.
    pub fn read<'p>(value: impl Fn(&str) -> Option<&'p str>) -> (Self, Vec<InvalidConfig>) {
        Self::with_environment(value, |name| {
            Some(std::env::var_os(name)?.to_string_lossy().into_owned())
        })
    }

    fn with_environment<'p>(
        value: impl Fn(&str) -> Option<&'p str>,
        environment: EnvLookup,
    ) -> (Self, Vec<InvalidConfig>) {
        let variable = Regex::new(VARIABLE).expect("the pattern is a constant");
        let mut by_name = BTreeMap::new();
        let mut errors = Vec::new();
        let names = value("config.providers").unwrap_or_default().split(',').map(str::trim);
        for name in names.filter(|name| !name.is_empty()) {
            let Some(class) = value(&format!("config.providers.{name}.class")) else { continue };
            let parameter = |parameter: &str| {
                let key = format!("config.providers.{name}.param.{parameter}");
                value(&key).map(|value| (key, value))
            };
            match ConfigProvider::read(class, parameter) {
                Ok(provider) => {
                    by_name.insert(name.to_owned(), provider);
                }
                Err(error) => errors.push(error),
            }
        }
        (Self { by_name, environment, variable }, errors)
    }

    /// Returns `value` with all resolvable references replaced.
    ///
    /// # Errors
    /// Returns the reason if a lookup fails.
    pub fn resolve(&self, value: &str) -> Result<ResolvedValue, ProviderError> {
        let mut resolved = ResolvedValue::default();
        let mut done = 0;
        for found in self.variable.captures_iter(value) {
            let part = |index| found.get(index).map(|part| part.as_str());
            let (Some(whole), Some(name), Some(key)) = (found.get(0), part(1), part(3)) else {
                continue;
            };
            let Some(provider) = self.by_name.get(name) else { continue };
            if let Some(known) = provider.look_up(part(2), key, self.environment)? {
                resolved.push_literal(&value[done..whole.start()]);
                resolved.push_provided(&known);
                done = whole.end();
            }
        }
        resolved.push_literal(&value[done..]);
        Ok(resolved)
    }
}

impl ConfigProvider {
    fn read<'p>(
        class: &str,
        parameter: impl Fn(&str) -> Option<(String, &'p str)>,
    ) -> Result<Self, InvalidConfig> {
        let allowed = || match parameter("allowed.paths").filter(|(_, paths)| !paths.is_empty()) {
            None => Ok(None),
            Some((key, paths)) => {
                let paths = paths.split(',').map(|path| allowed_path(&key, path));
                paths.collect::<Result<_, _>>().map(Some)
            }
        };
        Ok(match class.strip_prefix(KAFKA_PROVIDER_PACKAGE) {
            Some("EnvVarConfigProvider") => Self::EnvLookup(match parameter("allowlist.pattern") {
                None => None,
                Some((key, pattern)) => Some(
                    Regex::new(&format!("^(?:{pattern})$"))
                        .map_err(|error| InvalidConfig::new(&key, error.to_string()))?,
                ),
            }),
            Some("FileConfigProvider") => Self::File(allowed()?),
            Some("DirectoryConfigProvider") => Self::Directory(allowed()?),
            _ => Self::Unsupported(class.to_owned()),
        })
    }

    /// Returns the value of a key, or `None` if it is unknown or not allowed.
    fn look_up(
        &self,
        path: Option<&str>,
        key: &str,
        environment: EnvLookup,
    ) -> Result<Option<String>, ProviderError> {
        let path = path.filter(|path| !path.is_empty());
        match (self, path) {
            (Self::EnvLookup(_), Some(path)) => Err(ProviderError::UnexpectedPath(path.to_owned())),
            (Self::EnvLookup(allowed), None) => {
                let is_permitted = allowed.as_ref().is_none_or(|pattern| pattern.is_match(key));
                Ok(if is_permitted { environment(key) } else { None })
            }
            (Self::File(allowed), Some(path)) if is_allowed(allowed, path) => {
                let text = std::fs::read_to_string(path)
                    .map_err(|error| ProviderError::Read { path: path.into(), error })?;
                let last = entries(&text).into_iter().rfind(|entry| entry.name == key);
                Ok(last.map(|entry| entry.value))
            }
            (Self::Directory(allowed), Some(path)) if is_allowed(allowed, path) => {
                let file = Path::new(path).join(key);
                if key.contains('/') || !file.is_file() {
                    return Ok(None);
                }
                let text = std::fs::read_to_string(&file);
                text.map(Some).map_err(|error| ProviderError::Read { path: file, error })
            }
            (Self::File(_) | Self::Directory(_), _) => Ok(None),
            (Self::Unsupported(class), _) => {
                Err(ProviderError::Unsupported { key: key.to_owned(), class: class.clone() })
            }
        }
    }
}

fn allowed_path(key: &str, path: &str) -> Result<PathBuf, InvalidConfig> {
    let found = Path::new(path);
    let reason = match () {
        () if !found.is_absolute() => format!("path `{path}` is not absolute"),
        () if !found.exists() => format!("path `{path}` does not exist"),
        () => return Ok(normalize(found)),
    };
    Err(InvalidConfig::new(key, reason))
}

fn is_allowed(allowed: &AllowedPaths, path: &str) -> bool {
    let path = normalize(Path::new(path));
    allowed
        .as_ref()
        .is_none_or(|allowed| allowed.iter().any(|directory| path.starts_with(directory)))
}

/// Removes `.` and `..` components, which could otherwise escape the allowed paths.
fn normalize(path: &Path) -> PathBuf {
    path.components().fold(PathBuf::new(), |mut normalized, component| {
        match component {
            Component::CurDir => {}
            Component::ParentDir => {
                normalized.pop();
            }
            component => normalized.push(component),
        }
        normalized
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn environment(name: &str) -> Option<String> {
        match name {
            "PARTS" => Some("5".to_owned()),
            "REF" => Some("${env:PARTS}".to_owned()),
            _ => None,
        }
    }

    /// Resolves `value` with a provider named `p` that has the given class and parameter.
    fn resolve_with(class: &str, name: &str, setting: &str, value: &str) -> Result<String, String> {
        let parameter = format!("config.providers.p.param.{name}");
        let properties = [
            ("config.providers", "p, unset"),
            ("config.providers.p.class", class),
            (parameter.as_str(), setting),
        ];
        let look_up = |name: &str| {
            properties.iter().find(|(known, _)| *known == name).map(|(_, value)| *value)
        };
        let (providers, errors) = ConfigProviders::with_environment(look_up, environment);
        match errors.first() {
            Some(error) => Err(error.to_string()),
            None => providers
                .resolve(value)
                .map(|it| it.text().to_owned())
                .map_err(|error| error.to_string()),
        }
    }

    #[test]
    fn env_var_provider_respects_allowlist_pattern() {
        let class = "org.apache.kafka.common.config.provider.EnvVarConfigProvider";
        let all = ("allowlist.pattern", ".*");
        for ((name, setting), value, expected) in [
            (all, "${p:PARTS}", Ok("5")),
            (all, "a${p:PARTS}b${p:PARTS}c", Ok("a5b5c")),
            (all, "${p:NOPE}/${p:PARTS}", Ok("${p:NOPE}/5")),
            (all, "${p:REF}", Ok("${env:PARTS}")),
            (all, "${unset:PARTS}", Ok("${unset:PARTS}")),
            (all, "${p:path:PARTS}", Err("does not accept a path")),
            (("allowlist.pattern", "PAR"), "${p:PARTS}", Ok("${p:PARTS}")),
            (("allowlist.pattern", "PAR.*"), "${p:PARTS}", Ok("5")),
            (("allowlist.pattern", "("), "${p:PARTS}", Err("allowlist.pattern: ")),
        ] {
            check(resolve_with(class, name, setting, value), expected);
        }
    }

    #[test]
    fn file_and_directory_providers_respect_allowed_paths() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let root = dir.path().to_str().expect("UTF-8");
        std::fs::create_dir(dir.path().join("inner")).expect("created");
        std::fs::write(dir.path().join("p.properties"), "a=1\na=k\u{e4}se\n").expect("written");
        std::fs::write(dir.path().join("parts"), "4\n").expect("written");
        let inner = format!("{root}/inner");
        let (all, only_inner) = (("allowed.paths", ""), ("allowed.paths", inner.as_str()));
        let file = "org.apache.kafka.common.config.provider.FileConfigProvider";
        let directory = "org.apache.kafka.common.config.provider.DirectoryConfigProvider";
        for (class, (name, setting), value, expected) in [
            (file, all, "${p:ROOT/p.properties:a}", Ok("k\u{e4}se")),
            (file, all, "${p:ROOT/p.properties:b}", Ok("${p:ROOT/p.properties:b}")),
            (file, all, "${p:a}", Ok("${p:a}")),
            (file, all, "${p:ROOT/none:a}", Err("/none: ")),
            (file, only_inner, "${p:ROOT/p.properties:a}", Ok("${p:ROOT/p.properties:a}")),
            (
                file,
                only_inner,
                "${p:ROOT/inner/../p.properties:a}",
                Ok("${p:ROOT/inner/../p.properties:a}"),
            ),
            (file, ("allowed.paths", "inner"), "", Err("not absolute")),
            (file, ("allowed.paths", "/no/such/folder"), "", Err("does not exist")),
            (directory, all, "${p:ROOT:parts}", Ok("4\n")),
            (directory, all, "${p:ROOT:inner}", Ok("${p:ROOT:inner}")),
            (directory, all, "${p:ROOT/inner:../parts}", Ok("${p:ROOT/inner:../parts}")),
            (directory, only_inner, "${p:ROOT:parts}", Ok("${p:ROOT:parts}")),
        ] {
            let expected = expected.map(|expected| expected.replace("ROOT", root));
            let found = resolve_with(class, name, setting, &value.replace("ROOT", root));
            check(found, expected.as_deref().map_err(|error| *error));
        }
    }

    #[test]
    fn unsupported_provider_fails_only_when_referenced() {
        check(resolve_with("org.example.Vault", "any", "", "plain"), Ok("plain"));
        check(resolve_with("org.example.Vault", "any", "", "${p:key}"), Err("org.example.Vault"));
    }

    fn check(found: Result<String, String>, expected: Result<&str, &str>) {
        match (found, expected) {
            (Ok(found), Ok(expected)) => assert_eq!(found, expected),
            (Err(found), Err(expected)) => assert!(found.contains(expected), "{found}"),
            (found, expected) => panic!("expected {expected:?}, got {found:?}"),
        }
    }
}
