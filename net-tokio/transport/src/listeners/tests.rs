//! Tests of the listener configuration.

use super::*;

type Properties<'a> = &'a [(&'a str, &'a str)];

fn listeners(properties: Properties<'_>) -> ListenerProperties {
    let mut listeners = ListenerProperties::default();
    for (name, value) in properties {
        assert!(listeners.set(name, value), "{name}");
    }
    listeners
}

const CONTROLLER: (&str, &str) = ("controller.listener.names", "CONTROLLER");

/// Formats each served listener as `NAME listen advertise`, with the protocol appended to the name
/// unless it is PLAINTEXT.
fn served(properties: Properties<'_>) -> Vec<String> {
    let all = listeners(properties).all().expect("valid listeners");
    let line = |listener: &Listener| {
        let text = listener.advertise.as_ref().map_or("-".to_owned(), address);
        let (name, protocol) = (&listener.name, listener.protocol);
        let protocol = if protocol == SecurityProtocol::Plaintext { "" } else { protocol.name() };
        format!("{name}{protocol} {} {text}", address(&listener.listen))
    };
    all.iter().map(line).collect()
}

#[test]
fn all_client_listeners_are_served() {
    let map = (
        "listener.security.protocol.map",
        "controller:plaintext, plaintext:PLAINTEXT,PLAINTEXT_HOST:plaintext,out:sasl_ssl",
    );
    let table: [(Properties<'_>, &[&str]); 6] = [
        (
            &[("listeners", "SSL://b:1,OUT://c:2,SASL_PLAINTEXT://d:3"), map],
            &["SSLSSL b:1 -", "OUTSASL_SSL c:2 -", "SASL_PLAINTEXTSASL_PLAINTEXT d:3 -"],
        ),
        (
            &[
                ("listeners", "PLAINTEXT://b:1, CONTROLLER://c:2,PLAINTEXT_HOST://[::1]:3"),
                ("advertised.listeners", "PLAINTEXT_HOST://localhost:3,PLAINTEXT://b:1"),
                CONTROLLER,
                map,
            ],
            &["PLAINTEXT b:1 b:1", "PLAINTEXT_HOST [::1]:3 localhost:3"],
        ),
        (
            &[
                ("listeners", "plaintext://b:1,controller://c:2"),
                ("advertised.listeners", "Plaintext://Kafka.example:9"),
                CONTROLLER,
            ],
            &["PLAINTEXT b:1 Kafka.example:9"],
        ),
        (&[("listeners", "PLAINTEXT://:9092")], &["PLAINTEXT 0.0.0.0:9092 -"]),
        (
            &[("advertised.listeners", "PLAINTEXT://kafka:9092")],
            &["PLAINTEXT 0.0.0.0:9092 kafka:9092"],
        ),
        (&[CONTROLLER, map], &[]),
    ];
    for (properties, expected) in table {
        assert_eq!(served(properties), expected, "{properties:?}");
    }
}

#[test]
fn all_invalid_listeners_are_reported_together() {
    let table: [(Properties<'_>, &[&str]); 9] = [
        (
            &[("listeners", "SSL://h:1,PLAINTEXT://h:2,SASL_SSL://h:3,NEW://h:4")],
            &["add NEW:PLAINTEXT"],
        ),
        (
            &[("listeners", "h:9092,PLAINTEXT://h,P://h:x")],
            &["not NAME://HOST:PORT", "not HOST:PORT", "not a valid port"],
        ),
        (
            &[("listeners", "PLAINTEXT://h:1,plaintext://h:2")],
            &["duplicate listener name PLAINTEXT"],
        ),
        (&[("listeners", "PLAINTEXT://h:1,CONTROLLER://h:1"), CONTROLLER], &["the same port 1"]),
        (&[("listeners", "CONTROLLER://h:1"), CONTROLLER], &["no listener for clients"]),
        (
            &[("advertised.listeners", "PLAINTEXT://0.0.0.0:9092")],
            &["advertised.listeners: 0.0.0.0 cannot be advertised"],
        ),
        (
            &[("advertised.listeners", "OUTSIDE://kafka:9092")],
            &["advertised.listeners: listener OUTSIDE is not defined"],
        ),
        (&[("advertised.listeners", "kafka:9092")], &["not NAME://HOST:PORT"]),
        (
            &[
                ("listeners", "PLAINTEXT://h:1,SSL://h:2"),
                ("advertised.listeners", "PLAINTEXT://0.0.0.0:1"),
            ],
            &["0.0.0.0"],
        ),
    ];
    for (properties, expected) in table {
        let errors = listeners(properties).all().expect_err("refused");
        let text: Vec<String> = errors.iter().map(ToString::to_string).collect();
        assert_eq!(text.len(), expected.len(), "{text:?}");
        for (text, expected) in text.iter().zip(expected) {
            assert!(text.contains(expected), "{text}");
        }
    }
}

#[test]
fn ipv4_and_ipv6_listeners_may_share_a_port() {
    let map = ("listener.security.protocol.map", "A:PLAINTEXT,B:PLAINTEXT");
    assert_eq!(served(&[("listeners", "A://127.0.0.1:1,B://[::1]:1"), map]).len(), 2);
}

#[test]
fn choose_selects_the_first_plaintext_listener() {
    let properties = [
        ("listeners", "S://h:1, IN://[::1]:2, PLAINTEXT://h:3"),
        ("advertised.listeners", "PLAINTEXT://x:3,IN://y:4"),
        ("listener.security.protocol.map", "IN:PLAINTEXT,S:SSL"),
    ];
    let chosen = listeners(&properties).choose().expect("readable").expect("set");
    assert_eq!(address(&chosen.listen), "[::1]:2");
    assert_eq!(chosen.advertise, Some(("y".to_owned(), 4)));
    assert_eq!(chosen.left_out, ["PLAINTEXT", "S"]);
    assert_eq!(listeners(&[CONTROLLER]).choose(), Ok(None));
    assert!(listeners(&[("listeners", "SSL://h:1")]).choose().is_err());
}

#[test]
fn default_listener_does_not_ignore_a_secure_protocol() {
    let with = |map| listeners(&[("listener.security.protocol.map", map)]).all();
    assert!(with("PLAINTEXT:SASL_PLAINTEXT").is_err());
    assert!(with("PLAINTEXT:PLAINTEXT,SSL:SSL").is_ok());
}
