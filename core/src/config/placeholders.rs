//! Recognizes the placeholders of templates in secrets.

use regex::Regex;

/// `${…}` anywhere in a value, or a whole value in the syntax of Kubernetes, of a template engine or of
/// a shell. Many passwords start with a dollar sign, so a shell's variable must look like the name of one.
const PLACEHOLDER: &str = r"(?x)
    \$\{[^}]+\} | \$\([A-Z][A-Z0-9]*_[A-Z0-9_]+\)
    | ^( \$\(.+\) | \{\{.+\}\} | <%=.+%> | %[A-Z][A-Z0-9_]{3,}%
       | \$[A-Z][A-Z0-9]*_[A-Z0-9_]+ | \$[A-Z]*(PASS|PASSWD|PASSWORD|SECRET|TOKEN)
       | \$([a-z_]+_)?(password|secret)
       | ([a-z]+-)*password-placeholder(-[0-9]+)? # The ConfigMap of Bitnami's chart
    )$";

/// Returns the pattern that finds a placeholder in a secret.
#[doc(hidden)]
#[must_use]
pub fn placeholder_pattern() -> Regex {
    Regex::new(PLACEHOLDER).expect("the pattern is valid")
}

/// Returns whether a secret, or a quoted option in it, has a placeholder that no config provider can
/// resolve. A reference to a provider has a colon, which in a shell's default precedes a hyphen.
pub(super) fn has_unresolvable_placeholder(value: &str) -> bool {
    let pattern = placeholder_pattern();
    let is_reference =
        |text: &str| text.starts_with("${") && text.contains(':') && !text.contains(":-");
    let mut found = value.split('"').flat_map(|part| pattern.find_iter(part.trim()));
    found.any(|it| !is_reference(it.as_str()))
}
