//! The address of a bucket. It prints no secret, and a mistyped address never becomes a directory.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use regex::Regex;

/// What makes a relative path more likely a connection string, a mistyped URL, an endpoint or a variable that was
/// not expanded.
static OTHER_ADDRESS: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"^(~/|//[^/]*:[^/]*@|[^/]*[=:@$]|(s3|gs|az|abfss?|https?|postgres(ql)?)(;|\W*//)|[^/]*\.(amazonaws\.com|googleapis\.com|windows\.net)(/|$)|[^./].*[?&;]\w+=)";
    Regex::new(pattern).expect("the pattern is valid")
});
/// A prefix that ends in an option, as a connection string or a signed URL does.
static OPTION: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?i)[;&#]\w*(key|secret|sig|signature|token|password)\w*=")
        .expect("the pattern is valid")
});
/// The colons of a time are common in the name of a backup.
static TIME: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new("[0-9]{4}-?[0-9]{2}-?[0-9]{2}[T_ -][0-9:.+-]+").expect("the pattern is valid")
});

/// The reason why a text is no address. It never repeats the text, in which a password can be anywhere.
#[derive(Debug, thiserror::Error)]
pub enum InvalidAddress {
    /// It has no scheme, and does not look like a path.
    #[error(
        "it is neither a URL nor clearly a directory; write postgres://USER@HOST/DATABASE, s3://BUCKET, or a path that starts with / or ./"
    )]
    Unclear,
    /// No store has this scheme.
    #[error("unsupported scheme {0}://; use s3://, gs://, az://, abfss:// or postgres://")]
    UnsupportedScheme(String),
    /// The URL of an object store names no bucket.
    #[error("the URL has no bucket name")]
    MissingBucketName,
    /// The URL of an object store has more than a bucket and a prefix.
    #[error(
        "the URL seems to contain credentials, a port or options; set those in the provider's environment variables"
    )]
    CredentialsInUrl,
    /// The parts of a PostgreSQL URL cannot be told apart.
    #[error(
        "the URL must have the form postgres://USER:PASSWORD@HOST:PORT/DATABASE, with special characters percent-encoded"
    )]
    MalformedDatabase,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Provider {
    Amazon,
    Google,
    Azure,
}

/// Where the objects of a bucket are.
#[derive(Clone, PartialEq, Eq)]
#[cfg_attr(madsim, expect(dead_code, reason = "the test provides the store"))]
pub(super) enum Location {
    Directory(PathBuf),
    /// `bucket` is the URL without the prefix.
    Cloud {
        provider: Provider,
        bucket: String,
        prefix: String,
    },
    /// The whole URL, which can have a password.
    Database(String),
}

/// The URL or the path of a bucket. `Display` and `Debug` show it without a password and without options.
#[derive(Clone, PartialEq, Eq)]
pub struct BucketAddress {
    name: String,
    pub(super) location: Location,
}

impl BucketAddress {
    /// Parses an address. An existing directory is always valid.
    ///
    /// # Errors
    /// Fails if the text is neither the URL of a supported store nor clearly a path.
    pub fn parse(text: &str) -> Result<Self, InvalidAddress> {
        let address = |location| Self { name: text.to_owned(), location };
        let directory = |path: &str| {
            let is_path =
                !OTHER_ADDRESS.is_match(&TIME.replace_all(path, "0")) || Path::new(path).is_dir();
            is_path
                .then(|| address(Location::Directory(path.into())))
                .ok_or(InvalidAddress::Unclear)
        };
        let Some((scheme, rest)) = text.split_once("://") else { return directory(text) };
        let provider = match scheme {
            "file" => return directory(rest),
            #[cfg(not(madsim))]
            "postgres" | "postgresql" => {
                let name =
                    super::postgres::name_of(text).ok_or(InvalidAddress::MalformedDatabase)?;
                return Ok(Self { name, location: Location::Database(text.to_owned()) });
            }
            "s3" => Provider::Amazon,
            "gs" => Provider::Google,
            "az" | "abfs" | "abfss" => Provider::Azure,
            _ if scheme.chars().all(|it| it.is_ascii_alphanumeric() || it == '+') => {
                return Err(InvalidAddress::UnsupportedScheme(scheme.to_owned()));
            }
            _ => return Err(InvalidAddress::Unclear),
        };
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        if bucket.is_empty() {
            return Err(InvalidAddress::MissingBucketName);
        }
        if bucket.contains([':', ';', '=']) || rest.contains('?') || OPTION.is_match(prefix) {
            return Err(InvalidAddress::CredentialsInUrl);
        }
        let (bucket, prefix) =
            (format!("{scheme}://{bucket}"), prefix.trim_matches('/').to_owned());
        Ok(address(Location::Cloud { provider, bucket, prefix }))
    }

    /// Returns the name of an address for a message that does not depend on its being valid.
    #[must_use]
    pub fn name_of(text: &str) -> String {
        Self::parse(text).map_or_else(|_| "(invalid address)".to_owned(), |address| address.name)
    }

    /// Returns the directory, if the bucket is one.
    #[must_use]
    pub fn directory(&self) -> Option<&Path> {
        match &self.location {
            Location::Directory(path) => Some(path),
            Location::Cloud { .. } | Location::Database(_) => None,
        }
    }

    /// Returns whether the bucket is a PostgreSQL database.
    #[must_use]
    pub const fn is_database(&self) -> bool {
        matches!(self.location, Location::Database(_))
    }
}

impl fmt::Display for BucketAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

impl fmt::Debug for BucketAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.name, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistyped_address_is_rejected_and_its_error_has_no_password() {
        for address in [
            "host=db password = secret",
            "Server=db;Pwd=secret://",
            "postgres:/u:secret@db/x",
            "u:secret@db/x",
            "db/x?password=secret",
            "s3:orders",
            "s3//orders",
            "s3;//orders",
            "arn:aws:s3:::orders",
            "10.0.0.12:9000/orders",
            "orders.s3.amazonaws.com",
            "${BUCKET}",
            "postgress://u:secret@db/x",
            "postgres://u:secret/db",
            "postgres://u@127.0.0.1:1/db&password=secret",
            "s3://key:secret/secret@bucket",
            "s3://key:1/secret@bucket",
            "s3://key:secret@bucket",
            "az://container/x?sig=secret",
            "az://container;AccountKey=secret",
            "gs://key:secret",
            "az://container/x;AccountKey=secret",
            "s3://bucket/x&secret=secret",
            "file://u:secret@db/x",
            "//u:secret@db/x",
        ] {
            let error = BucketAddress::parse(address).expect_err(address);
            assert!(!format!("{error} {error:?}").contains("secret"), "{address}");
        }
    }

    #[test]
    fn database_is_shown_without_its_password() {
        let address = BucketAddress::parse("postgres://u:secret@h/db?password=secret").unwrap();
        assert_eq!(format!("{address} {address:?}"), r#"postgres://u@h/db "postgres://u@h/db""#);
    }

    #[test]
    fn ordinary_path_is_a_directory() {
        for path in
            ["bucket", "my data/a=b", "./a?b=c", "/srv/a:b@c", "backup-2027-01-02T10:00:00+01:00"]
        {
            let address = BucketAddress::parse(path).unwrap();
            assert_eq!(
                (address.directory(), address.to_string()),
                (Some(path.as_ref()), path.into())
            );
        }
    }
}
