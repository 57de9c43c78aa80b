//! Tests whose retention defaults a cluster stores if its brokers differ.

use super::test_cluster::TestCluster;
use crate::config::BrokerConfig;

/// Counts the records that a broker would write for unlimited retention, which are none if it is stored.
fn missing_records(cluster: &mut TestCluster) -> usize {
    let mut config = BrokerConfig::default();
    unlimited(&mut config);
    cluster.broker(2).inner.broker.meta.plan_retention_defaults(&config).len()
}

fn unlimited(config: &mut BrokerConfig) {
    config.set("log.retention.hours", "-1").unwrap();
}

#[test]
fn broker_that_has_left_does_not_determine_the_stored_values() {
    for other in [1, 4] {
        let mut cluster = TestCluster::with(&[2, 3], unlimited);
        cluster.configure = |_| {};
        cluster.join(other);
        cluster.pass_ms(1_000);
        cluster.stop(other);
        cluster.pass_ms(1_000);
        assert_eq!(missing_records(&mut cluster), 0, "broker {other}");
    }
}
