use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;
use verdict_core::config::BrokerConfig;
use verdict_core::quota::{Entity, Limit, Name, QuotaRecord, Quotas};

use super::*;
use crate::config::connection_limits::AddressRates;

const SOON: Duration = Duration::from_millis(20);

fn limits(set: &[(&str, &str)], max: usize) -> Limits {
    let mut broker = BrokerConfig::default();
    for (name, value) in set {
        broker.set(name, value).expect("valid property");
    }
    Limits::read(&broker, vec![(usize::MAX, i32::MAX)], AddressRates::default(), max)
}

fn peer(last: u8) -> IpAddr {
    IpAddr::from([10, 0, 0, last])
}

#[tokio::test]
async fn connection_limits_apply_until_a_slot_is_freed() {
    let set = [("max.connections", "3"), ("max.connections.per.ip", "2")];
    let places = Admission::new(limits(&set, usize::MAX));
    let first = places.take(places.free().await, peer(1)).expect("first connection");
    let _second = places.take(places.free().await, peer(1)).expect("second connection");
    let refused = places.take(places.free().await, peer(1)).err();
    assert!(matches!(refused, Some(Refused::TooMany)));
    let _third =
        places.take(places.free().await, peer(2)).expect("connection from another address");
    assert!(timeout(SOON, places.free()).await.is_err(), "the fourth connection waits");
    drop(first);
    let free = timeout(SOON, places.free()).await.expect("a slot was freed");
    assert!(places.take(free, peer(1)).is_ok());
}

#[tokio::test]
async fn connection_limit_is_between_one_and_the_system_limit() {
    let places = Admission::new(limits(&[], 1));
    assert!(
        timeout(SOON, Admission::new(limits(&[("max.connections", "0")], 9)).free()).await.is_ok()
    );
    let _only = places.free().await;
    assert!(timeout(SOON, places.free()).await.is_err());
}

#[tokio::test]
async fn per_ip_overrides_apply_and_can_be_changed() {
    let set = [("max.connections.per.ip", "0"), ("max.connections.per.ip.overrides", "10.0.0.1:1")];
    let places = Admission::new(limits(&set, usize::MAX));
    let _one = places.take(places.free().await, peer(1)).expect("the override applies");
    assert!(places.take(places.free().await, peer(1)).is_err());
    assert!(places.take(places.free().await, peer(2)).is_err(), "the default limit applies");
    places.set(limits(&[], usize::MAX));
    assert!(places.take(places.free().await, peer(1)).is_ok());
}

#[tokio::test]
async fn only_the_address_over_its_rate_is_rejected() {
    let mut quotas = Quotas::new();
    let address = Some(Name::Is(Arc::from("10.0.0.1")));
    let entity = Entity { address, ..Entity::default() };
    let key = Arc::from("connection_creation_rate");
    quotas.replay(QuotaRecord { entity, key, value: Some(Limit::new(2.0)) });
    let limits = Limits { rates_of: AddressRates::read(&quotas), ..limits(&[], usize::MAX) };
    let places = Admission::new(limits);
    let mut refused = None;
    for _ in 0..30 {
        refused = refused.or(places.take(places.free().await, peer(1)).err());
        assert!(places.take(places.free().await, peer(2)).is_ok());
    }
    assert!(matches!(refused, Some(Refused::TooFast(wait, _)) if wait <= DELAY_MAX));
}

#[tokio::test]
async fn connections_over_the_creation_rate_are_throttled() {
    let set = [("max.connection.creation.rate", "2"), ("quota.window.num", "2")];
    let places = Admission::new(limits(&set, usize::MAX));
    let waits: Vec<Duration> = (0..4).map(|_| places.came(0)).collect();
    assert_eq!(waits[..2], [Duration::ZERO; 2]);
    assert!(waits[2] > Duration::ZERO && waits[3] > waits[2], "{waits:?}");
}
