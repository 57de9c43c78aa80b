//! Chooses the default of `verdict.lease.short.ms`, which depends on where the journals are.

use super::address::BucketAddress;
use crate::config::ServerConfig;

const DEFAULT_MS: u64 = 2_000;

/// Returns the short lease, or `None` if it equals the long one.
pub(crate) fn configured_or_default(settings: &ServerConfig) -> Option<u64> {
    let broker = &settings.broker;
    // An object store in general charges for each renewal, and can take seconds for one.
    let has_fast_journal = || {
        let name = settings.bucket().filter(|_| settings.test_bucket.is_none());
        let address = name.and_then(|name| BucketAddress::parse(name).ok());
        address.is_some_and(|it| {
            it.directory().is_some() || it.is_database() || settings.journal_bucket().is_some()
        })
    };
    // An operator who has set the long lease has chosen how long the others wait for a restart.
    let has_default = !broker.given.contains("verdict.lease.ms") && has_fast_journal();
    // A renewal is due after a third of the lease, and would carry the writes that linger.
    let default_ms = DEFAULT_MS.max(3 * broker.verdict_bucket_linger_ms);
    broker.verdict_lease_short_ms.or(has_default.then_some(default_ms))
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    fn short_lease(bucket: &str, properties: &[(&str, &str)]) -> Option<u64> {
        let mut settings = ServerConfig::default();
        for (name, value) in [("verdict.bucket", bucket)].iter().chain(properties) {
            settings.set(name, value).expect(name);
        }
        configured_or_default(&settings)
    }

    #[test]
    fn only_fast_journals_get_a_short_lease_by_default() {
        assert_eq!(short_lease("/bucket", &[]), Some(2_000));
        assert_eq!(short_lease("postgres://user@localhost/db", &[]), Some(2_000));
        assert_eq!(
            short_lease("s3://main", &[("verdict.bucket.journal", "s3://fast")]),
            Some(2_000)
        );
        assert_eq!(short_lease("s3://main", &[]), None);
    }

    #[test]
    fn default_does_not_shorten_a_lease_that_the_operator_has_set() {
        assert_eq!(short_lease("/bucket", &[("verdict.lease.ms", "6000")]), None);
    }

    #[test]
    fn default_does_not_shorten_the_linger_time() {
        assert_eq!(short_lease("/bucket", &[("verdict.bucket.linger.ms", "1000")]), Some(3_000));
    }

    #[test]
    fn configured_value_applies_to_any_store() {
        assert_eq!(short_lease("s3://main", &[("verdict.lease.short.ms", "900")]), Some(900));
    }
}
