//! Reads the JAAS file of a broker as the JVM and Apache Kafka do.

use std::collections::BTreeMap;
use std::path::Path;

use regex::{Captures, Regex};
use verdict_core::config::decode;
use verdict_transport::jaas::{self, JaasError, JaasModule};

/// The system property that names a JAAS file.
pub(super) const PATH_PROPERTY: &str = "java.security.auth.login.config";
pub(super) const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
pub(super) const SCRAM_MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";

/// The reason why a JAAS file cannot be used. The message follows the path.
#[derive(Debug, thiserror::Error)]
pub(super) enum JaasFileError {
    #[error("cannot read the file: {0}")]
    Read(#[from] std::io::Error),
    #[error(transparent)]
    Syntax(#[from] JaasError),
    #[error("has several sections named {0}; put their login modules in one section")]
    DuplicateSection(String),
    #[error("an option in section {0} is not valid UTF-8; save the file in that encoding")]
    Encoding(String),
    #[error(
        "a login module in section {0} has users, who could not log in because its class is not \
         {PLAIN_MODULE}; correct the class name, or remove the module"
    )]
    IgnoredUsers(String),
}

/// The sections of a JAAS file, in which the system properties have been substituted.
pub(super) struct JaasFile {
    sections: Vec<(String, Vec<JaasModule>)>,
}

/// Returns the values of the `-Dname=value` options of a JVM. The last value of a name wins.
pub(super) fn system_properties(options: &str) -> BTreeMap<&str, &str> {
    // Compose files often keep the quotes around one option, or around all of them.
    let words = unquote(options.trim()).split_whitespace().map(unquote);
    let words = words.map(|word| word.trim_start_matches(['"', '\'']));
    words.filter_map(|word| word.strip_prefix("-D")?.split_once('=')).collect()
}

fn unquote(text: &str) -> &str {
    let inside =
        |quote| text.strip_prefix(quote)?.strip_suffix(quote).filter(|it| !it.contains(quote));
    inside('"').or_else(|| inside('\'')).unwrap_or(text)
}

impl JaasFile {
    /// Reads a file. A `${name}` without a value stays, so that a config provider can resolve it. It is
    /// otherwise rejected with the other placeholders in secrets.
    pub(super) fn read(
        path: &Path,
        system_properties: &BTreeMap<&str, &str>,
    ) -> Result<Self, JaasFileError> {
        let bytes = std::fs::read(path)?;
        let text = match bytes[..] {
            [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => decode(&bytes).into(),
            _ => String::from_utf8_lossy(&bytes),
        };
        let mut sections = jaas::read_sections(text.trim_start_matches('\u{feff}'))?;
        let reference = Regex::new(r"\$\{([^}]+)\}").expect("the pattern is valid");
        let substitute = |found: &Captures<'_>| {
            let value = system_properties.get(&found[1]).copied().filter(|it| !it.is_empty());
            value.unwrap_or(&found[0]).to_owned()
        };
        let modules = sections.iter_mut().flat_map(|(_, modules)| modules);
        for value in modules.flat_map(|module| module.options.values_mut()) {
            *value = reference.replace_all(value, substitute).into_owned();
        }
        Ok(Self { sections })
    }

    /// Returns the modules of a listener and mechanism, both in lower case, merged into one. As in
    /// Kafka, the first module that has an option determines its value.
    pub(super) fn login_module(
        &self,
        listener: &str,
        mechanism: &str,
    ) -> Result<Option<JaasModule>, JaasFileError> {
        let Some((section, modules)) = self.section(listener)? else { return Ok(None) };
        if mechanism == "plain" && modules.iter().any(has_ignored_users) {
            return Err(JaasFileError::IgnoredUsers(section.clone()));
        }
        let family = mechanism.split('-').next().unwrap_or_default();
        let matching = modules.iter().find(|module| module.class.to_lowercase().contains(family));
        let Some(first) = matching.or(modules.first().filter(|_| family != "plain")) else {
            return Ok(None);
        };
        let mut merged = JaasModule { class: first.class.clone(), options: BTreeMap::new() };
        for module in modules.iter().rev().filter(|module| module.class == first.class) {
            merged.options.extend(module.options.clone());
        }
        if merged.to_config().contains(char::REPLACEMENT_CHARACTER) {
            return Err(JaasFileError::Encoding(section.clone()));
        }
        Ok(Some(merged))
    }

    fn section(&self, listener: &str) -> Result<Option<&(String, Vec<JaasModule>)>, JaasFileError> {
        for name in [format!("{listener}.KafkaServer"), "KafkaServer".to_owned()] {
            let mut sections = self.sections.iter().filter(|(found, _)| *found == name);
            match (sections.next(), sections.next()) {
                (None, _) => {}
                (Some(only), None) => return Ok(Some(only)),
                (Some(_), Some(_)) => return Err(JaasFileError::DuplicateSection(name)),
            }
        }
        Ok(None)
    }
}

/// Returns whether a module has users for PLAIN, but another class. Many working files list users in the
/// modules of SCRAM and of ZooKeeper, which Kafka ignores too.
fn has_ignored_users(module: &JaasModule) -> bool {
    let is_known = [PLAIN_MODULE, SCRAM_MODULE].contains(&&*module.class)
        || module.class.starts_with("org.apache.zookeeper.");
    !is_known && module.options.keys().any(|name| name.starts_with("user_"))
}
