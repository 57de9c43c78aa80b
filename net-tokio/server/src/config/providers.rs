//! Resolves `${name:key}` and `${name:path:key}` like Kafka's built-in config providers: from the
//! environment, a properties file, or a directory with one file per key.
//!
//! A reference that a provider cannot resolve is left unchanged.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

use regex::Regex;
use verdict_core::config::entries;

use super::Refusal;

/// A function that looks up an environment variable.
type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The providers listed in `config.providers`.
pub(super) struct Providers<'a> {
    by_name: BTreeMap<String, Provider>,
    environment: Environment<'a>,
    variable: Regex,
}

enum Provider {
    /// `EnvVarConfigProvider`, restricted to variables whose whole name matches the pattern.
    Environment(Option<Regex>),
    /// `FileConfigProvider`, restricted to the allowed paths.
    File(Allowed),
    /// `DirectoryConfigProvider`, restricted to the allowed paths.
    Directory(Allowed),
    /// A custom provider class, which Verdict cannot run.
    Foreign(String),
}

/// The value of `allowed.paths`. `None` allows every path.
type Allowed = Option<Vec<PathBuf>>;

const OF_KAFKA: &str = "org.apache.kafka.common.config.provider.";
/// `${name:key}` or `${name:path:key}`.
const VARIABLE: &str = r"\$\{([^}]*?):(?:([^}]*?):)?([^}]*?)\}";

impl<'a> Providers<'a> {
    /// Reads the provider definitions from the properties. Also returns the errors in them.
    pub(super) fn read<'p>(
        value: impl Fn(&str) -> Option<&'p str>,
        environment: Environment<'a>,
    ) -> (Self, Vec<Refusal>) {
        let variable = Regex::new(VARIABLE).expect("the pattern is a constant");
        let (mut by_name, mut refused) = (BTreeMap::new(), Vec::new());
        let names = value("config.providers").unwrap_or_default().split(',').map(str::trim);
        for name in names.filter(|name| !name.is_empty()) {
            let Some(class) = value(&format!("config.providers.{name}.class")) else { continue };
            let parameter = |parameter: &str| {
                let key = format!("config.providers.{name}.param.{parameter}");
                value(&key).map(|value| (key, value))
            };
            match Provider::read(class, parameter) {
                Ok(provider) => {
                    by_name.insert(name.to_owned(), provider);
                }
                Err(refusal) => refused.push(refusal),
            }
        }
        (Self { by_name, environment, variable }, refused)
    }

    /// Returns `value` with all resolvable references replaced.
    ///
    /// # Errors
    /// Returns the reason if a lookup fails.
    pub(super) fn fill_in(&self, value: &str) -> Result<String, String> {
        let (mut filled, mut done) = (String::new(), 0);
        for found in self.variable.captures_iter(value) {
            let part = |index| found.get(index).map(|part| part.as_str());
            let (Some(whole), Some(name), Some(key)) = (found.get(0), part(1), part(3)) else {
                continue;
            };
            let Some(provider) = self.by_name.get(name) else { continue };
            if let Some(known) = provider.look_up(part(2), key, self.environment)? {
                filled.push_str(&value[done..whole.start()]);
                filled.push_str(&known);
                done = whole.end();
            }
        }
        filled.push_str(&value[done..]);
        Ok(filled)
    }
}

impl Provider {
    fn read<'p>(
        class: &str,
        parameter: impl Fn(&str) -> Option<(String, &'p str)>,
    ) -> Result<Self, Refusal> {
        let allowed = || match parameter("allowed.paths").filter(|(_, paths)| !paths.is_empty()) {
            None => Ok(None),
            Some((key, paths)) => {
                let paths = paths.split(',').map(|path| allowed_path(&key, path));
                paths.collect::<Result<_, _>>().map(Some)
            }
        };
        Ok(match class.strip_prefix(OF_KAFKA) {
            Some("EnvVarConfigProvider") => {
                Self::Environment(match parameter("allowlist.pattern") {
                    None => None,
                    Some((key, pattern)) => Some(
                        Regex::new(&format!("^(?:{pattern})$"))
                            .map_err(|error| Refusal::new(&key, error.to_string()))?,
                    ),
                })
            }
            Some("FileConfigProvider") => Self::File(allowed()?),
            Some("DirectoryConfigProvider") => Self::Directory(allowed()?),
            _ => Self::Foreign(class.to_owned()),
        })
    }

    /// Returns the value of a key, or `None` if it is unknown or not allowed.
    fn look_up(
        &self,
        path: Option<&str>,
        key: &str,
        environment: Environment<'_>,
    ) -> Result<Option<String>, String> {
        let path = path.filter(|path| !path.is_empty());
        match (self, path) {
            (Self::Environment(_), Some(path)) => Err(format!(
                "EnvVarConfigProvider does not accept a path: remove `{path}:` from the \
                     reference"
            )),
            (Self::Environment(allowed), None) => {
                let may_be_known = allowed.as_ref().is_none_or(|pattern| pattern.is_match(key));
                Ok(if may_be_known { environment(key) } else { None })
            }
            (Self::File(allowed), Some(path)) if is_allowed(allowed, path) => {
                let text = std::fs::read_to_string(path)
                    .map_err(|error| format!("failed to read {path}: {error}"))?;
                let last = entries(&text).into_iter().rfind(|entry| entry.name == key);
                Ok(last.map(|entry| entry.value))
            }
            (Self::Directory(allowed), Some(path)) if is_allowed(allowed, path) => {
                let file = Path::new(path).join(key);
                if key.contains('/') || !file.is_file() {
                    return Ok(None);
                }
                let text = std::fs::read_to_string(&file);
                text.map(Some)
                    .map_err(|error| format!("failed to read {}: {error}", file.display()))
            }
            (Self::File(_) | Self::Directory(_), _) => Ok(None),
            (Self::Foreign(class), _) => Err(format!(
                "cannot resolve {key}: config provider {class} is not supported; set the \
                     value directly, or use EnvVarConfigProvider, FileConfigProvider or \
                     DirectoryConfigProvider"
            )),
        }
    }
}

fn allowed_path(key: &str, path: &str) -> Result<PathBuf, Refusal> {
    let found = Path::new(path);
    let reason = match () {
        () if !found.is_absolute() => format!("path `{path}` is not absolute"),
        () if !found.exists() => format!("path `{path}` does not exist"),
        () => return Ok(plain(found)),
    };
    Err(Refusal::new(key, reason))
}

fn is_allowed(allowed: &Allowed, path: &str) -> bool {
    let path = plain(Path::new(path));
    allowed.as_ref().is_none_or(|allowed| allowed.iter().any(|folder| path.starts_with(folder)))
}

/// Removes `.` and `..` components, which could otherwise escape the allowed paths.
fn plain(path: &Path) -> PathBuf {
    path.components().fold(PathBuf::new(), |mut plain, component| {
        match component {
            Component::CurDir => {}
            Component::ParentDir => {
                plain.pop();
            }
            component => plain.push(component),
        }
        plain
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
    fn filled(class: &str, (name, set): (&str, &str), value: &str) -> Result<String, String> {
        let parameter = format!("config.providers.p.param.{name}");
        let properties = [
            ("config.providers", "p, unset"),
            ("config.providers.p.class", class),
            (parameter.as_str(), set),
        ];
        let look_up = |name: &str| {
            properties.iter().find(|(known, _)| *known == name).map(|(_, value)| *value)
        };
        let (providers, refused) = Providers::read(look_up, &environment);
        match refused.first() {
            Some(refusal) => Err(refusal.to_string()),
            None => providers.fill_in(value),
        }
    }

    #[test]
    fn env_var_provider_respects_allowlist_pattern() {
        let class = "org.apache.kafka.common.config.provider.EnvVarConfigProvider";
        let all = ("allowlist.pattern", ".*");
        for (allowed, value, expected) in [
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
            check(filled(class, allowed, value), expected);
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
        let folder = "org.apache.kafka.common.config.provider.DirectoryConfigProvider";
        for (class, allowed, value, expected) in [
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
            (folder, all, "${p:ROOT:parts}", Ok("4\n")),
            (folder, all, "${p:ROOT:inner}", Ok("${p:ROOT:inner}")),
            (folder, all, "${p:ROOT/inner:../parts}", Ok("${p:ROOT/inner:../parts}")),
            (folder, only_inner, "${p:ROOT:parts}", Ok("${p:ROOT:parts}")),
        ] {
            let expected = expected.map(|expected| expected.replace("ROOT", root));
            let found = filled(class, allowed, &value.replace("ROOT", root));
            check(found, expected.as_deref().map_err(|error| *error));
        }
    }

    #[test]
    fn unsupported_provider_fails_only_when_referenced() {
        let none = ("any", "");
        check(filled("org.example.Vault", none, "plain"), Ok("plain"));
        check(filled("org.example.Vault", none, "${p:key}"), Err("org.example.Vault"));
    }

    fn check(found: Result<String, String>, expected: Result<&str, &str>) {
        match (found, expected) {
            (Ok(found), Ok(expected)) => assert_eq!(found, expected),
            (Err(found), Err(expected)) => assert!(found.contains(expected), "{found}"),
            (found, expected) => panic!("expected {expected:?}, got {found:?}"),
        }
    }
}
