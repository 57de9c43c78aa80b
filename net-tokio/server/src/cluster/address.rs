//! Distinguishes a directory from a mistyped address of another store, and keeps passwords out of messages.

use std::sync::LazyLock;

use regex::Regex;

/// The start of a relative path that is more likely a connection string, a mistyped URL, an endpoint or
/// a variable that was not expanded.
static OTHER_ADDRESS: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"^(~/|[^/]*[=:@$]|(s3|gs|az|abfss?|https?|postgres(ql)?)//|[^/]*\.(amazonaws\.com|googleapis\.com|windows\.net)(/|$))";
    Regex::new(pattern).expect("the pattern is valid")
});
/// The colons of a time are common in the name of a backup.
static TIME: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new("[0-9]{4}-?[0-9]{2}-?[0-9]{2}[T_ -][0-9:.+-]+").expect("the pattern is valid")
});

/// Returns whether an address is a path that is meant as one. An existing directory always is.
pub(super) fn is_directory(address: &str) -> bool {
    !address.contains("://")
        && (!OTHER_ADDRESS.is_match(&TIME.replace_all(address, "0"))
            || std::path::Path::new(address).is_dir())
}

/// Returns a bucket's URL or path for use in messages: without a password and without options.
#[must_use]
pub fn without_password(bucket: &str) -> String {
    #[cfg(not(madsim))]
    if let Some(name) = super::postgres::name_of(bucket) {
        return name;
    }
    let is_scheme = |text: &str| text.chars().all(|it| it.is_ascii_alphanumeric() || it == '+');
    let (start, rest) = match bucket.find("://") {
        Some(at) if is_scheme(&bucket[..at]) => bucket.split_at(at + 3),
        _ => ("", bucket),
    };
    // In an invalid address, a password can be anywhere.
    let text = rest.to_ascii_lowercase().replace(' ', "");
    // Without the host, the password is in the place of the port.
    let authority = rest.split('/').next().unwrap_or_default();
    let port = authority.split_once(':').filter(|_| !start.is_empty());
    let has_password = port.is_some_and(|(_, port)| port.parse::<u16>().is_err())
        || ["password=", "pwd=", "accountkey=", "sig="].iter().any(|it| text.contains(it))
        || (!rest.starts_with('/')
            && rest.split_once(':').is_some_and(|(_, after)| after.contains('@')));
    if has_password { format!("{start}…") } else { bucket.to_owned() }
}

/// Returns the URL of an HTTP endpoint without a user and a password. No client sends those, but their
/// errors repeat them.
pub(super) fn without_login(endpoint: &str) -> String {
    let start = endpoint.find("://").map_or(0, |at| at + 3);
    match endpoint[start..].rsplit_once('@') {
        Some((login, rest)) if login.contains(':') => format!("{}{rest}", &endpoint[..start]),
        _ => endpoint.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_of_another_store_is_no_directory_and_shows_no_password() {
        for address in [
            "host=db password = secret",
            "Server=db;Pwd=secret://",
            "postgres:/u:secret@db/x",
            "u:secret@db/x",
            "s3:orders",
            "s3//orders",
            "arn:aws:s3:::orders",
            "10.0.0.12:9000/orders",
            "orders.s3.amazonaws.com",
            "${BUCKET}",
        ] {
            assert!(!is_directory(address), "{address}");
            assert!(!without_password(address).contains("secret"), "{address}");
        }
    }

    #[test]
    fn endpoint_loses_only_its_login() {
        for endpoint in ["http://u:a/b@c@h:1/x", "http://h:1/x"] {
            assert_eq!(without_login(endpoint), "http://h:1/x");
        }
    }

    #[test]
    fn error_for_a_malformed_url_has_no_password() {
        for url in [
            "postgres://u:secret/db",
            "postgres://u@127.0.0.1:1/db&password=secret",
            "s3://key:secret/secret@bucket",
            "s3://key:1/secret@bucket",
            "gs://key:secret",
        ] {
            let error = crate::cluster::BucketClient::open(url).err().expect(url).to_string();
            assert!(!error.contains("secret"), "{error}");
        }
    }

    #[test]
    fn ordinary_path_is_a_directory() {
        for path in
            ["bucket", "my data/a=b", "./a=b", "/srv/a:b@c", "backup-2027-01-02T10:00:00+01:00"]
        {
            assert!(is_directory(path), "{path}");
            assert_eq!(without_password(path), path);
        }
    }
}
