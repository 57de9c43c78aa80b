//! The entries of `--env`: `NAME=VALUE`, or a `NAME` whose value is in the environment.

use crate::cli::{CliError, EXIT_CONFIG};

/// Returns the name and the value of each variable. For a name that is repeated, the last entry wins.
pub(super) fn resolve<'a>(
    entries: impl IntoIterator<Item = &'a str>,
) -> Result<Vec<(String, String)>, CliError> {
    let mut variables: Vec<(&str, Option<String>)> = Vec::new();
    for entry in entries {
        let (name, value) = match entry.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (entry, std::env::var_os(entry).and_then(|it| it.into_string().ok())),
        };
        let is_name = |it: char| it.is_alphanumeric() || "_-.".contains(it);
        if name.is_empty() || (value.is_none() && !name.chars().all(is_name)) {
            // The entry may be a secret.
            let message = "invalid value for --env: expected NAME=VALUE or NAME";
            return Err(CliError::new(EXIT_CONFIG, message));
        }
        variables.retain(|(known, _)| *known != name);
        variables.push((name, value));
    }
    let missing = variables.iter().filter(|(_, value)| value.is_none());
    let missing: Vec<&str> = missing.map(|(name, _)| *name).collect();
    if !missing.is_empty() {
        return Err(CliError::new(
            EXIT_CONFIG,
            format_args!(
                "no value for {}; set each in the environment, or with --env NAME=VALUE",
                missing.join(", ")
            ),
        ));
    }
    Ok(variables.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect())
}
