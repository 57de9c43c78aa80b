//! Tests the takeover from a broker whose process is killed.

use super::Broker;

#[test]
fn killed_broker_is_replaced_without_waiting_for_its_long_lease() {
    let bucket = tempfile::tempdir().unwrap();
    let [killed, survivor] = ["1", "2"].map(|id| {
        Broker::start(&[
            ("KAFKA_NODE_ID", id),
            ("KAFKA_VERDICT_BUCKET", bucket.path().to_str().unwrap()),
            ("KAFKA_VERDICT_LEASE_MS", "3600000"),
            ("KAFKA_VERDICT_LEASE_SHORT_MS", "500"),
        ])
    });
    survivor.run("topic create wide --partitions 2");
    let records: String = (0..8).map(|key| format!("{key}=value\n")).collect();
    survivor.pipe(&records, "topic produce wide --key-separator =");
    drop(killed);
    crate::support::wait_until("the seal", || survivor.log().contains("sealed a broker"));
    assert_eq!(survivor.run("topic consume wide --until-end").lines().count(), 8);
}
