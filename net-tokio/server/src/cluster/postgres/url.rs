//! Parses `postgres://USER:PASSWORD@HOST:PORT,HOST:PORT/DATABASE/PREFIX?OPTIONS`.
//!
//! No error quotes the URL, any part of which could be a misplaced password.

use std::time::Duration;

use percent_encoding::percent_decode_str;
use tokio_postgres::Config;
use tokio_postgres::config::{ChannelBinding, SslMode};
use verdict_transport::config_error::InvalidConfig;
use verdict_transport::tls::ServerCheck;

const DEFAULT_PORT: u16 = 5432;
/// Half of the default lease, so that a host that is switched off does not end it.
const DEFAULT_CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// The reason why a URL cannot be used.
#[derive(Debug, thiserror::Error)]
pub(in crate::cluster) enum InvalidUrl {
    #[error(
        "the URL must have the form postgres://USER:PASSWORD@HOST:PORT/DATABASE, with special characters percent-encoded"
    )]
    Malformed,
    #[error("the URL has no {0}")]
    Missing(&'static str),
    #[error("the URL has an invalid value for {0}")]
    Value(&'static str),
    #[error(
        "the URL has an option other than sslmode, sslrootcert, channel_binding, connect_timeout, application_name, target_session_attrs, user, password, password_file, passfile, schema and durability"
    )]
    UnknownOption,
    #[error(transparent)]
    Certificates(#[from] InvalidConfig),
    #[error(transparent)]
    Entropy(#[from] std::io::Error),
}

/// One server of a URL. A name that starts with a slash is the directory of a Unix socket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Host {
    pub(super) name: String,
    pub(super) port: u16,
}

impl Host {
    pub(super) fn is_socket(&self) -> bool {
        self.name.starts_with('/')
    }
}

/// The attempts to connect to an address that an `sslmode` stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Encryption {
    pub(super) first: SslMode,
    /// The mode of a second attempt, if the TLS handshake fails or the server rejects the user.
    pub(super) fallback: Option<SslMode>,
}

impl Encryption {
    const ALLOW: Self = Self { first: SslMode::Disable, fallback: Some(SslMode::Prefer) };
    const PREFER: Self = Self { first: SslMode::Prefer, fallback: Some(SslMode::Disable) };

    pub(super) const fn only(mode: SslMode) -> Self {
        Self { first: mode, fallback: None }
    }
}

/// What keeps a commit if the primary's machine is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Durability {
    /// A synchronous standby, if there is one.
    Any,
    /// A synchronous standby, without which requests fail.
    Standby,
    /// The storage below the server.
    Storage,
}

/// A parsed URL.
#[derive(Debug)]
pub(super) struct DatabaseUrl {
    pub(super) hosts: Vec<Host>,
    /// The options that all hosts share.
    pub(super) config: Config,
    pub(super) prefix: String,
    pub(super) schema: Option<String>,
    /// A broker requires it.
    pub(super) durability: Option<Durability>,
    /// A file with only the password, and (next field) one in the format of libpq.
    pub(super) password_file: Option<String>,
    pub(super) passfile: Option<String>,
    pub(super) encryption: Encryption,
    has_sslmode: bool,
    pub(super) server_check: ServerCheck,
    pub(super) root_certificates: Option<String>,
    /// The limit for each address of a host. Without one, an attempt waits indefinitely.
    pub(super) connect_timeout: Option<Duration>,
}

fn decode(text: &str) -> Result<String, InvalidUrl> {
    percent_decode_str(text).decode_utf8().map(String::from).map_err(|_| InvalidUrl::Malformed)
}

fn parse_host(text: &str) -> Result<Host, InvalidUrl> {
    let (name, port) = match text.rsplit_once(':') {
        Some((name, port)) if !text.ends_with(']') => {
            (name, port.parse().map_err(|_| InvalidUrl::Malformed)?)
        }
        _ => (text, DEFAULT_PORT),
    };
    let name = decode(name.trim_start_matches('[').trim_end_matches(']'))?;
    if name.is_empty() {
        return Err(InvalidUrl::Missing("host"));
    }
    Ok(Host { name, port })
}

/// The parts of a URL, still percent-encoded.
struct Parts<'a> {
    scheme: &'a str,
    user: &'a str,
    password: &'a str,
    hosts: &'a str,
    path: &'a str,
    options: Vec<(&'a str, &'a str)>,
}

impl<'a> Parts<'a> {
    /// Fails if a special character in a password may have been taken for a separator.
    fn split(url: &'a str) -> Result<Self, InvalidUrl> {
        let (scheme, rest) = url.split_once("://").ok_or(InvalidUrl::Malformed)?;
        let (location, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (authority, path) = location.split_once('/').ok_or(InvalidUrl::Malformed)?;
        let (login, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let options = query.split('&').filter(|it| !it.is_empty()).map(|it| it.split_once('='));
        let options: Vec<_> = options.collect::<Option<_>>().ok_or(InvalidUrl::Malformed)?;
        let is_name = |name: &str| {
            !name.is_empty() && name.chars().all(|it| it.is_ascii_lowercase() || it == '_')
        };
        let has_login = path.contains('@') || path.contains("password=");
        if has_login || !options.iter().all(|(name, _)| is_name(name)) {
            return Err(InvalidUrl::Malformed);
        }
        hosts.split(',').try_for_each(|host| parse_host(host).map(drop))?;
        Ok(Self { scheme, user, password, hosts, path, options })
    }
}

/// Returns a URL without its password and options, or `None` if it is no well-formed URL of a database.
pub(in crate::cluster) fn name_of(url: &str) -> Option<String> {
    let Parts { scheme, user, hosts, path, .. } = Parts::split(url).ok()?;
    let separator = if user.is_empty() { "" } else { "@" };
    Some(format!("{scheme}://{user}{separator}{hosts}/{path}"))
}

/// The fuzz target for the URL of a PostgreSQL bucket.
#[doc(hidden)]
pub fn fuzz_database_url(data: &[u8]) {
    let url = format!("postgres://{}", String::from_utf8_lossy(data));
    let name = name_of(&url);
    if let Ok(parsed) = DatabaseUrl::parse(&url, |_| None) {
        assert!(name.is_some() && !parsed.hosts.is_empty(), "a valid URL has a name and a host");
    }
}

impl DatabaseUrl {
    /// Parses a URL. `variable` returns the environment variables that supply its defaults.
    pub(super) fn parse(
        url: &str,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, InvalidUrl> {
        let Parts { user, password, hosts, path, options, .. } = Parts::split(url)?;
        let path = path.trim_end_matches('/');
        let (database, prefix) = path.split_once('/').unwrap_or((path, ""));
        let mut parsed = Self {
            hosts: hosts.split(',').map(parse_host).collect::<Result<_, _>>()?,
            config: Config::new(),
            prefix: if prefix.is_empty() { String::new() } else { format!("{}/", decode(prefix)?) },
            encryption: Encryption::PREFER,
            has_sslmode: false,
            server_check: ServerCheck::None,
            root_certificates: None,
            schema: None,
            durability: None,
            password_file: None,
            passfile: None,
            connect_timeout: Some(DEFAULT_CONNECT_TIMEOUT),
        };
        parsed.config.dbname(decode(database)?).application_name("verdict");
        let defaults = [
            ("user", "PGUSER"),
            ("password", "PGPASSWORD"),
            ("passfile", "PGPASSFILE"),
            ("sslmode", "PGSSLMODE"),
            ("sslrootcert", "PGSSLROOTCERT"),
        ];
        for (option, name) in defaults {
            parsed.set(option, variable(name).unwrap_or_default())?;
        }
        parsed.set("user", decode(user)?)?;
        parsed.set("password", decode(password)?)?;
        for (name, value) in options {
            parsed.set(name, decode(value)?)?;
        }
        if database.is_empty() {
            return Err(InvalidUrl::Missing("database"));
        }
        if parsed.config.get_user().is_none() {
            return Err(InvalidUrl::Missing("user"));
        }
        parsed.apply_root_certificates()?;
        Ok(parsed)
    }

    /// Tools accept a URL without the option, and then work on any primary that syncs.
    pub(super) fn durability(&self) -> Durability {
        self.durability.unwrap_or(Durability::Any)
    }

    /// Returns the limit for the statements that examine a server, and for a cancellation. It is never
    /// infinite, because these can wait for a lock or a standby.
    pub(super) fn statement_timeout(&self) -> Duration {
        self.connect_timeout.unwrap_or(DEFAULT_CONNECT_TIMEOUT)
    }

    fn apply_root_certificates(&mut self) -> Result<(), InvalidUrl> {
        // Any public CA would pass a check of the chain alone.
        if self.root_certificates.take_if(|path| path == "system").is_some() {
            self.server_check = ServerCheck::ChainAndHost;
            self.encryption = Encryption::only(SslMode::Require);
        }
        if self.encryption == Encryption::only(SslMode::Disable)
            || self.hosts.iter().all(Host::is_socket)
        {
            self.server_check = ServerCheck::None;
            self.root_certificates = None;
        }
        // As in libpq, every TLS handshake checks these certificates.
        if self.root_certificates.is_some() && self.server_check == ServerCheck::None {
            self.server_check = ServerCheck::Chain;
            // A failed check must not turn encryption off, unless the operator has chosen such a mode.
            if !self.has_sslmode {
                self.encryption.fallback = None;
            }
        }
        if self.server_check == ServerCheck::Chain && self.root_certificates.is_none() {
            return Err(InvalidUrl::Missing("sslrootcert, which verify-ca needs"));
        }
        Ok(())
    }

    /// Applies an option with libpq's name. An empty value changes nothing.
    fn set(&mut self, name: &str, value: String) -> Result<(), InvalidUrl> {
        match name {
            _ if value.is_empty() => {}
            "user" => _ = self.config.user(value),
            "password" => _ = self.config.password(value),
            "application_name" => _ = self.config.application_name(value),
            "sslrootcert" => self.root_certificates = Some(value),
            "password_file" => self.password_file = Some(value),
            "passfile" => self.passfile = Some(value),
            "schema" => self.schema = Some(value),
            "durability" => {
                self.durability = Some(match value.as_str() {
                    "any" => Durability::Any,
                    "standby" => Durability::Standby,
                    "storage" => Durability::Storage,
                    _ => return Err(InvalidUrl::Value("durability")),
                });
            }
            "sslmode" => {
                let required = Encryption::only(SslMode::Require);
                (self.encryption, self.server_check) = match value.as_str() {
                    "disable" => (Encryption::only(SslMode::Disable), ServerCheck::None),
                    "allow" => (Encryption::ALLOW, ServerCheck::None),
                    "prefer" => (Encryption::PREFER, ServerCheck::None),
                    "require" => (required, ServerCheck::None),
                    "verify-ca" => (required, ServerCheck::Chain),
                    "verify-full" => (required, ServerCheck::ChainAndHost),
                    _ => return Err(InvalidUrl::Value("sslmode")),
                };
                self.has_sslmode = true;
            }
            "channel_binding" => {
                self.config.channel_binding(match value.as_str() {
                    "disable" => ChannelBinding::Disable,
                    "prefer" => ChannelBinding::Prefer,
                    "require" => ChannelBinding::Require,
                    _ => return Err(InvalidUrl::Value("channel_binding")),
                });
            }
            "connect_timeout" => {
                let seconds: i32 =
                    value.trim().parse().map_err(|_| InvalidUrl::Value("connect_timeout"))?;
                self.connect_timeout =
                    (seconds > 0).then(|| Duration::from_secs(seconds.unsigned_abs().into()));
            }
            "target_session_attrs"
                if ["any", "primary", "read-write"].contains(&value.as_str()) => {}
            "target_session_attrs" => return Err(InvalidUrl::Value("target_session_attrs")),
            _ => return Err(InvalidUrl::UnknownOption),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::cluster::BucketAddress;

    fn parse(url: &str) -> Result<DatabaseUrl, InvalidUrl> {
        DatabaseUrl::parse(url, |_| None)
    }

    #[test]
    fn url_has_several_hosts_and_a_prefix() {
        let url = parse("postgres://u:p%40ss@a:1,[::1],%2Frun/db/x/y/").unwrap();
        let hosts: Vec<_> = url.hosts.iter().map(|it| (it.name.as_str(), it.port)).collect();
        assert_eq!(hosts, [("a", 1), ("::1", 5432), ("/run", 5432)]);
        assert_eq!((url.config.get_dbname(), url.prefix.as_str()), (Some("db"), "x/y/"));
        assert_eq!(url.config.get_password(), Some(&b"p@ss"[..]));
    }

    #[test]
    fn url_overrides_the_environment() {
        let variable =
            |name: &str| ["PGUSER", "PGPASSWORD"].contains(&name).then(|| "env".to_owned());
        let url = DatabaseUrl::parse("postgres://own@a/db", variable).unwrap();
        assert_eq!(
            (url.config.get_user(), url.config.get_password()),
            (Some("own"), Some(&b"env"[..]))
        );
    }

    #[test]
    fn root_certificates_are_always_checked() {
        let check =
            |query| parse(&format!("postgres://u@a/db?{query}")).ok().map(|it| it.server_check);
        assert_eq!(check("sslmode=require"), Some(ServerCheck::None));
        assert_eq!(check("sslrootcert=ca.pem&sslmode=require"), Some(ServerCheck::Chain));
        assert_eq!(check("sslrootcert=system"), Some(ServerCheck::ChainAndHost));
        assert_eq!(check("sslmode=verify-ca"), None);
    }

    #[test]
    fn root_certificates_are_not_needed_without_tls() {
        for url in [
            "postgres://u@a/db?sslmode=disable&sslrootcert=missing.pem",
            "postgres://u@%2Frun/db?sslmode=verify-ca",
        ] {
            let url = parse(url).unwrap();
            assert_eq!((url.server_check, url.root_certificates), (ServerCheck::None, None));
        }
    }

    #[test]
    fn connect_timeout_has_the_values_of_libpq() {
        for (value, seconds) in [("", Some(3)), ("0", None), ("-1", None), ("86400", Some(86_400))]
        {
            let url = parse(&format!("postgres://u@a/db?connect_timeout={value}")).unwrap();
            assert_eq!(url.connect_timeout, seconds.map(Duration::from_secs), "{value}");
        }
        assert!(parse("postgres://u@a/db?connect_timeout=3s").is_err());
    }

    #[test]
    fn option_that_would_be_ignored_is_rejected() {
        for query in ["sslcert=client.pem", "target_session_attrs=standby", "sslmode=yes"] {
            assert!(parse(&format!("postgres://u@a/db?{query}")).is_err(), "{query}");
        }
    }

    #[test]
    fn name_has_neither_the_password_nor_the_options() {
        for url in
            ["postgres://u:a-password=1@h/db", "postgres://u@h/db?application_name=a@b&password=c"]
        {
            assert_eq!(BucketAddress::name_of(url), "postgres://u@h/db");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn fuzz_target_accepts_arbitrary_input(text in "(u@)?[a1@:/?#=,%&\\[\\]é]{0,20}") {
            fuzz_database_url(text.as_bytes());
        }

        #[test]
        fn password_with_any_characters_is_in_no_message(password in "[S@:/?#=,%]{1,8}") {
            for url in [format!("postgres://u:{password}@a:1/db"), format!("postgres://u@a:1/db?password={password}")] {
                let shown = match parse(&url) {
                    Ok(parsed) => format!("{:?}", parsed.hosts),
                    Err(InvalidUrl::Malformed) => String::new(),
                    Err(error) => error.to_string(),
                };
                let shown = shown + &BucketAddress::name_of(&url);
                prop_assert!(!shown.contains('S'), "{url}: {shown}");
            }
        }
    }
}
