use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;
use verdict_core::config::BrokerConfig;
use verdict_core::quota::{ClientQuotas, QuotaEntity, QuotaEntityName, QuotaLimit, QuotaRecord};

use super::*;
use crate::config::connection_limits::IpConnectionRates;

const SHORT_TIMEOUT: Duration = Duration::from_millis(20);

fn limits(set: &[(&str, &str)], max: usize) -> ConnectionLimits {
    let mut broker = BrokerConfig::default();
    for (name, value) in set {
        broker.set(name, value).expect("valid property");
    }
    ConnectionLimits::read(&broker, vec![(usize::MAX, i32::MAX)], IpConnectionRates::default(), max)
}

fn peer(last: u8) -> IpAddr {
    IpAddr::from([10, 0, 0, last])
}

#[tokio::test]
async fn connection_limits_apply_until_a_slot_is_freed() {
    let set = [("max.connections", "3"), ("max.connections.per.ip", "2")];
    let connection_quotas = ConnectionQuotas::new(limits(&set, usize::MAX));
    let first = connection_quotas
        .admit(connection_quotas.acquire_broker_permit().await, peer(1))
        .expect("first connection");
    let _second = connection_quotas
        .admit(connection_quotas.acquire_broker_permit().await, peer(1))
        .expect("second connection");
    let rejection =
        connection_quotas.admit(connection_quotas.acquire_broker_permit().await, peer(1)).err();
    assert!(matches!(rejection, Some(QuotaRejection::TooMany)));
    let _third = connection_quotas
        .admit(connection_quotas.acquire_broker_permit().await, peer(2))
        .expect("connection from another address");
    assert!(
        timeout(SHORT_TIMEOUT, connection_quotas.acquire_broker_permit()).await.is_err(),
        "the fourth connection waits"
    );
    drop(first);
    let permit = timeout(SHORT_TIMEOUT, connection_quotas.acquire_broker_permit())
        .await
        .expect("a slot was freed");
    assert!(connection_quotas.admit(permit, peer(1)).is_ok());
}

#[tokio::test]
async fn connection_limit_is_between_one_and_the_system_limit() {
    let connection_quotas = ConnectionQuotas::new(limits(&[], 1));
    assert!(
        timeout(
            SHORT_TIMEOUT,
            ConnectionQuotas::new(limits(&[("max.connections", "0")], 9)).acquire_broker_permit()
        )
        .await
        .is_ok()
    );
    let _only = connection_quotas.acquire_broker_permit().await;
    assert!(timeout(SHORT_TIMEOUT, connection_quotas.acquire_broker_permit()).await.is_err());
}

#[tokio::test]
async fn per_ip_overrides_apply_and_can_be_changed() {
    let set = [("max.connections.per.ip", "0"), ("max.connections.per.ip.overrides", "10.0.0.1:1")];
    let connection_quotas = ConnectionQuotas::new(limits(&set, usize::MAX));
    let _one = connection_quotas
        .admit(connection_quotas.acquire_broker_permit().await, peer(1))
        .expect("the override applies");
    assert!(
        connection_quotas.admit(connection_quotas.acquire_broker_permit().await, peer(1)).is_err()
    );
    assert!(
        connection_quotas.admit(connection_quotas.acquire_broker_permit().await, peer(2)).is_err(),
        "the default limit applies"
    );
    connection_quotas.set_limits(limits(&[], usize::MAX));
    assert!(
        connection_quotas.admit(connection_quotas.acquire_broker_permit().await, peer(1)).is_ok()
    );
}

#[tokio::test]
async fn only_the_address_over_its_rate_is_rejected() {
    let mut quotas = ClientQuotas::new();
    let address = Some(QuotaEntityName::Is(Arc::from("10.0.0.1")));
    let entity = QuotaEntity { address, ..QuotaEntity::default() };
    let key = Arc::from("connection_creation_rate");
    quotas.replay(QuotaRecord { entity, key, value: Some(QuotaLimit::new(2.0)) });
    let limits =
        ConnectionLimits { ip_rates: IpConnectionRates::read(&quotas), ..limits(&[], usize::MAX) };
    let connection_quotas = ConnectionQuotas::new(limits);
    let mut rejection = None;
    for _ in 0..30 {
        rejection = rejection.or(connection_quotas
            .admit(connection_quotas.acquire_broker_permit().await, peer(1))
            .err());
        assert!(
            connection_quotas
                .admit(connection_quotas.acquire_broker_permit().await, peer(2))
                .is_ok()
        );
    }
    assert!(matches!(rejection, Some(QuotaRejection::TooFast(wait, _)) if wait <= DELAY_MAX));
}

#[tokio::test]
async fn connections_over_the_creation_rate_are_throttled() {
    let set = [("max.connection.creation.rate", "2"), ("quota.window.num", "2")];
    let connection_quotas = ConnectionQuotas::new(limits(&set, usize::MAX));
    let waits: Vec<Duration> = (0..4).map(|_| connection_quotas.record_connection(0)).collect();
    assert_eq!(waits[..2], [Duration::ZERO; 2]);
    assert!(waits[2] > Duration::ZERO && waits[3] > waits[2], "{waits:?}");
}

#[tokio::test]
async fn only_the_inter_broker_listener_uses_its_bounded_reserve() {
    let mut quotas = ConnectionQuotas::new(limits(&[("max.connections", "1")], usize::MAX));
    quotas.reserve(1, 1);
    let acquire =
        |listener| futures_util::FutureExt::now_or_never(quotas.acquire_permit_for(listener));
    let permits = [0, 0, 1, 1].map(acquire);
    assert_eq!(permits.map(|permit| permit.is_some()), [true, false, true, false]);
}
