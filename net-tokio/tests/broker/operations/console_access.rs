//! Tests what the console of a broker with an authorizer shows to each visitor.

use kacrab_protocol::generated::ListTransactionsRequestData;
use verdict_client::{Client, ClientSecurity};
use verdict_core::api::ClientReport;
use verdict_core::wire::{Request, Response};

use super::monitoring::{ALICE, WRONG_PASSWORD, await_page, cluster};
use super::{Broker, assert_contains};

/// `admin:admin-secret` in Base64.
const ADMIN: &str = "YWRtaW46YWRtaW4tc2VjcmV0";
const RECORDS: (&str, &str) = ("KAFKA_VERDICT_CONSOLE_RECORDS", "true");
const PAGES: [&str; 10] = [
    "/",
    "/brokers",
    "/topics",
    "/topic?name=own-orders",
    "/groups",
    "/group?name=own-readers",
    "/transactions",
    "/records?name=own-orders",
    "/record?name=own-orders&partition=0&from=0",
    "/value?name=own-orders&partition=0&from=0",
];

/// Lets `alice` read the names that start with `own-`. Each group reads both topics, and each topic has an
/// open transaction of the other tenant.
fn add_two_tenants(broker: &Broker) {
    broker.run("acl create --principal alice --operation read,write --topic own- --group own- --transactional-id own- --prefixed");
    for (tenant, other) in [("own", "bank"), ("bank", "own")] {
        broker.run(&format!("topic create {tenant}-orders"));
        let line = format!(
            "topic produce {tenant}-orders --transaction open --transactional-id {other}-till --transaction-timeout 10min"
        );
        broker.pipe("order\n", &line);
    }
    for group in ["own-readers", "bank-readers"] {
        for topic in ["own-orders", "bank-orders"] {
            broker.run(&format!("group reset {group} --topic {topic} --to earliest"));
        }
    }
}

fn with_two_tenants(variables: &[(&str, &str)]) -> Broker {
    let broker = Broker::with_acls(variables);
    add_two_tenants(&broker);
    await_tenants(&broker);
    broker
}

/// Waits until the cached snapshot has everything that the tenants did.
fn await_tenants(broker: &Broker) {
    await_page(broker, "/group?name=bank-readers", Some(ADMIN), &["own-orders-0", "bank-orders-0"]);
    await_page(broker, "/transactions", Some(ADMIN), &["own-till", "bank-till"]);
}

#[track_caller]
fn assert_only_own_names(broker: &Broker) {
    let pages = PAGES.map(|path| broker.get(path, Some(ALICE)));
    for page in &pages {
        assert!(page.starts_with("HTTP/1.1 200") && !page.contains("bank-"), "{page}");
    }
    assert_contains(&pages.concat(), &["own-orders", "own-readers", "own-till"]);
}

#[test]
fn every_page_needs_a_login() {
    let broker = with_two_tenants(&[RECORDS]);
    for path in PAGES {
        let page = broker.get(path, None);
        assert_contains(&page, &["HTTP/1.1 401", "Basic realm"]);
        assert!(!page.contains("own-") && !page.contains("bank-"), "{page}");
    }
    assert_contains(&broker.get("/", Some(WRONG_PASSWORD)), &["HTTP/1.1 401"]);
}

#[test]
fn health_checks_and_metrics_need_no_login() {
    let broker = Broker::with_acls(&[]);
    for path in ["/live", "/ready", "/metrics", "/style.css"] {
        await_page(&broker, path, None, &["HTTP/1.1 200"]);
    }
}

#[test]
fn pages_name_only_what_the_user_may_describe() {
    assert_only_own_names(&with_two_tenants(&[RECORDS]));
}

#[test]
fn pages_of_a_cluster_name_only_what_the_user_may_describe() {
    let bucket = tempfile::tempdir().unwrap();
    let brokers = cluster(Broker::with_acls, &bucket);
    add_two_tenants(&brokers[0]);
    for broker in &brokers {
        await_tenants(broker);
        assert_only_own_names(broker);
    }
}

#[test]
fn counts_omit_what_the_user_may_not_describe() {
    let broker = with_two_tenants(&[]);
    let page = |path| broker.get(path, Some(ALICE));
    assert_contains(&page("/"), &["href=\"/topics\">1<"]);
    assert_contains(&page("/group?name=own-readers"), &["Total lag: 1."]);
    assert!(!page("/transactions").contains("The coordinators have"));
}

#[test]
fn group_of_hidden_topics_is_not_said_to_have_no_offsets() {
    let broker = with_two_tenants(&[]);
    broker.run("group reset own-auditors --topic bank-orders --to earliest");
    let expected = "no committed offsets in the topics that you may describe.";
    await_page(&broker, "/group?name=own-auditors", Some(ALICE), &[expected]);
}

#[test]
fn hidden_transaction_is_not_reported_as_hanging() {
    let broker = with_two_tenants(&[]);
    await_page(&broker, "/", Some(ALICE), &["Transaction that you may not describe"]);
    let page = broker.get("/", Some(ALICE));
    assert!(!page.contains("txn abort") && !page.contains("bank-"), "{page}");
}

#[test]
fn hidden_name_looks_like_one_that_does_not_exist() {
    let broker = with_two_tenants(&[RECORDS]);
    for (path, hidden) in
        [("/topic", "bank-orders"), ("/group", "bank-readers"), ("/records", "bank-orders")]
    {
        let [hidden, absent] = [hidden, "absent"].map(|name| {
            let page = broker.get(&format!("{path}?name={name}"), Some(ALICE)).replace(name, "");
            let (_, main) = page.split_once("<main").unwrap();
            page[..12].to_owned() + main.split_once("</main>").unwrap().0
        });
        assert_eq!(hidden, absent);
    }
}

#[test]
fn topic_configs_need_their_own_permission() {
    let broker = with_two_tenants(&[]);
    let has_configs = || broker.get("/topic?name=own-orders", Some(ALICE)).contains("retention.ms");
    assert!(!has_configs());
    broker.run("acl create --principal alice --operation describe-configs --topic own-orders");
    assert!(has_configs());
}

#[test]
fn denial_applies_to_the_next_page() {
    let broker = with_two_tenants(&[]);
    assert_contains(&broker.get("/topics", Some(ALICE)), &["own-orders"]);
    broker.run("acl create --principal alice --operation describe --topic own-orders --deny");
    assert!(!broker.get("/topics", Some(ALICE)).contains("own-orders"));
}

#[test]
fn clients_of_the_whole_broker_need_permission_to_describe_everything() {
    let broker = with_two_tenants(&[]);
    let has_clients = || broker.get("/", Some(ALICE)).contains("Memory for client state");
    broker.run("acl create --principal alice --operation describe --cluster");
    assert!(!has_clients());
    broker.run("acl create --principal alice --operation describe --topic * --group * --transactional-id *");
    assert!(has_clients());
    broker.run("acl create --principal alice --operation describe --group bank- --prefixed --deny");
    assert!(!has_clients());
}

/// Returns a broker on which `admin` is among the largest writers of a topic that `alice` may describe.
fn with_a_large_writer() -> Broker {
    let broker = Broker::with_acls(&[]);
    broker.run("acl create --principal alice --operation describe --topic orders");
    broker.run("topic create orders");
    broker.pipe(&"x".repeat(300_000), "topic produce orders");
    await_page(&broker, "/", Some(ADMIN), &["Largest writers", "verdict-cli"]);
    broker
}

#[test]
fn permission_on_a_topic_does_not_show_the_ids_of_its_clients() {
    let page = with_a_large_writer().get("/", Some(ALICE));
    assert!(page.contains("Largest writers") && !page.contains("verdict-cli"), "{page}");
}

#[tokio::test]
async fn ordinary_client_gets_no_report_about_the_clients_of_a_topic() {
    let mut broker = with_a_large_writer();
    for (user, expected) in [("admin", 1), ("alice", 0)] {
        broker.log_in("PLAIN", user, &format!("{user}-secret"));
        let file = broker.dir.path().join("client.properties");
        std::fs::write(&file, &broker.client).unwrap();
        let security = ClientSecurity::read(&file).unwrap();
        let mut client =
            Client::connect_with_security(&security, &broker.address, user).await.unwrap();
        let mut request = ListTransactionsRequestData::default();
        request._unknown_tagged_fields.push(ClientReport::field(&[]));
        let response = client.call(0, &Request::ListTransactions(request)).await.unwrap();
        let Response::ListTransactions(response) = response else { panic!("{response:?}") };
        let reports = ClientReport::decode(&response._unknown_tagged_fields).unwrap();
        assert_eq!(reports.len(), expected, "{user}: {reports:?}");
    }
}

#[test]
fn public_console_shows_names_but_neither_users_nor_records() {
    let broker = with_two_tenants(&[
        RECORDS,
        ("KAFKA_VERDICT_CONSOLE_PUBLIC", "true"),
        ("KAFKA_SUPER_USERS", "User:admin;User:ANONYMOUS"),
    ]);
    let page = broker.get("/transactions", None);
    assert_contains(&page, &["bank-till", "href=\"/login\""]);
    assert!(!page.contains("User:admin"), "{page}");
    for path in ["/login", "/records?name=own-orders"] {
        assert_contains(&broker.get(path, None), &["HTTP/1.1 401", "Basic realm"]);
    }
    assert_contains(&broker.get("/login", Some(ALICE)), &["HTTP/1.1 303"]);
    assert_contains(&broker.get("/transactions", Some(ALICE)), &["User:admin"]);
}
