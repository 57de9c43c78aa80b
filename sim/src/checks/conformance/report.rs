//! Describes a failed check: the fields that differ, and the requests that led to the expected value.

use core::fmt::Debug;

use super::CheckFailure;

/// The length up to which two values are shown in full, and to which a request is cut.
const TEXT_BYTES_MAX: usize = 200;
/// The number of differing fields, or of requests, that are listed.
const ITEMS_MAX: usize = 5;

/// Returns whether a request of this API can change what a later one returns.
pub(super) fn is_change(api: &str) -> bool {
    !api.contains("Describe")
        && !api.starts_with("List")
        && !matches!(api, "Fetch" | "OffsetFetch" | "Metadata" | "FindCoordinator" | "ApiVersions")
}

pub(super) fn mismatch(what: &str, expected: &dyn Debug, actual: &dyn Debug) -> CheckFailure {
    let whole = abbreviate(&format!("expected {expected:?}, got {actual:?}"));
    let fields = (whole.len() > TEXT_BYTES_MAX).then(|| differing_fields(expected, actual));
    CheckFailure(format!("{what}: {}", fields.flatten().unwrap_or(whole)))
}

/// Returns `None` if the values do not have the same structure.
fn differing_fields(expected: &dyn Debug, actual: &dyn Debug) -> Option<String> {
    let expected = format!("{expected:#?}");
    let actual = format!("{actual:#?}");
    if expected.lines().count() != actual.lines().count() {
        return None;
    }
    // The name of the enclosing field at each level of indentation.
    let mut path: Vec<&str> = Vec::new();
    let mut fields = Vec::new();
    for (wanted, found) in expected.lines().zip(actual.lines()) {
        let depth = (wanted.len() - wanted.trim_start().len()) / 4;
        let [(name, wanted), (other, found)] = [wanted, found].map(|line| {
            let line = line.trim().trim_end_matches(',');
            line.split_once(": ").unwrap_or(("", line))
        });
        if name != other {
            return None;
        }
        path.resize(depth, "");
        path.push(name);
        if wanted != found && fields.len() < ITEMS_MAX {
            let names: Vec<_> =
                path.iter().filter(|part| !["", "inner"].contains(part)).copied().collect();
            fields.push(format!("[{}] expected {wanted}, got {found}", names.join(".")));
        }
    }
    Some(fields.join("; "))
}

impl CheckFailure {
    /// Adds the last requests that name something which the failure quotes, or else the last ones.
    pub(super) fn after_requests(self, requests: &[String]) -> Self {
        let Self(mut text) = self;
        let unescaped = text.replace('\\', "");
        let quoted: Vec<&str> = unescaped.split('"').skip(1).step_by(2).collect();
        let relevance = |request: &String| {
            quoted.iter().filter(|word| request.contains(&format!("\"{word}\""))).count()
        };
        let most = requests.iter().map(relevance).max();
        let related: Vec<_> =
            requests.iter().filter(|request| Some(relevance(request)) == most).collect();
        if !related.is_empty() {
            text += "\n  requests:";
        }
        for request in &related[related.len().saturating_sub(ITEMS_MAX)..] {
            let request = abbreviate(request);
            let end = request.floor_char_boundary(TEXT_BYTES_MAX);
            text +=
                &format!("\n    {}{}", &request[..end], if end < request.len() { "…" } else { "" });
        }
        Self(text)
    }
}

/// Removes uninformative fields and wrappers from the debug output of a message.
pub(super) fn abbreviate(text: &str) -> String {
    let text =
        text.replace(", _unknown_tagged_fields: []", "").replace(", throttle_time_ms: 0", "");
    let mut parts = text.split("KafkaString { inner: b");
    let mut brief = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        brief.push_str(&part.replacen(" }", "", 1));
    }
    brief
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_values_are_reported_by_the_fields_that_differ() {
        let partition = |index| kacrab_protocol::generated::fetch_response::PartitionData {
            partition_index: index,
            ..Default::default()
        };
        let CheckFailure(text) = mismatch("fetch", &partition(1), &partition(2));
        assert_eq!(text, "fetch: [partition_index] expected 1, got 2");
    }

    #[test]
    fn failure_lists_the_requests_that_name_its_subject() {
        let requests =
            [r#"CreateTopics "orders""#, r#"CreateTopics "payments""#].map(str::to_owned);
        let failure = CheckFailure(r#"topics: expected "orders""#.to_owned());
        let CheckFailure(text) = failure.after_requests(&requests);
        assert!(text.ends_with("requests:\n    CreateTopics \"orders\""), "{text}");
    }
}
