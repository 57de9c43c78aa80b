//! Generates the manual's tables of properties, APIs and features, and checks that the code uses the
//! properties they list.

use alloc::collections::BTreeSet;
use core::fmt::Write;
use std::format;
use std::path::Path;
use std::string::{String, ToString};

use verdict_manual_tables::{check, table};

use super::{IGNORED, PROPERTIES, PropertyDef, SERVER_KEYS, UNIMPLEMENTED, is_server_key};
use crate::metadata::{SUPPORTED_FEATURES, TOPIC_CONFIGS, UNIMPLEMENTED_TOPIC_CONFIGS};
use crate::wire::APIS;

fn bounds(property: &PropertyDef) -> String {
    match (property.min, property.max) {
        (Some(min), Some(max)) => format!("{min} to {max}"),
        (Some(min), None) => format!("at least {min}"),
        (None, Some(max)) => format!("at most {max}"),
        (None, None) => String::new(),
    }
}

fn broker_config_table(pending: bool) -> String {
    let mut table = String::from(
        "| name | type | default | valid range | dynamic | description \
             |\n|---|---|---|---|---|---|\n",
    );
    for property in
        PROPERTIES.iter().filter(|property| UNIMPLEMENTED.contains(&property.name) == pending)
    {
        let PropertyDef { name, kind, default, doc, .. } = property;
        let default = if default.is_empty() { "not set" } else { default };
        let (bounds, doc) = (bounds(property), doc.trim());
        let dynamic = if property.is_dynamic() { "yes" } else { "" };
        writeln!(table, "| `{name}` | {kind} | {default} | {bounds} | {dynamic} | {doc} |")
            .expect("writing to a string cannot fail");
    }
    table
}

fn topic_config_table() -> String {
    let mut table = String::from(
        "| name | valid values | default | broker default property | implemented | description \
             |\n|---|---|---|---|---|---|\n",
    );
    for config in TOPIC_CONFIGS {
        let synonym = config.broker_synonym.map_or(String::new(), |name| format!("`{name}`"));
        let effect = if UNIMPLEMENTED_TOPIC_CONFIGS.contains(&config.name) { "no" } else { "yes" };
        let (name, values, default, doc) =
            (config.name, config.values(), config.default, config.doc);
        writeln!(table, "| `{name}` | {values} | {default} | {synonym} | {effect} | {doc} |")
            .expect("writing to a string cannot fail");
    }
    table
}

#[test]
fn manual_lists_every_config() {
    let ignored = IGNORED.iter().filter(|name| !is_server_key(name));
    let ignored: String = ignored.map(|name| format!("`{name}`\n")).collect();
    let server_rows: String =
        SERVER_KEYS.iter().map(|(name, doc)| format!("| `{name}` | {doc} |\n")).collect();
    let page = [
        "\n| name | description |\n|---|---|\n",
        &*server_rows,
        "\n## Broker configs\n\n",
        &*broker_config_table(false),
        "\n## Broker configs that are validated but have no effect yet\n\n",
        &*broker_config_table(true),
        "\n## Topic configs\n\nAll topic configs can be changed while the topic is in \
             use. A config that is not implemented is validated and stored, but has no effect. Only `remote.storage.enable=true` is rejected.\n\n",
        &*topic_config_table(),
        "\n## Ignored configs\n\n",
        "These Apache Kafka configs are accepted and have no effect, so an existing \
             properties file works unchanged.\n\n",
        &*ignored,
    ];
    check("configuration.md", "configs", &page.concat());
}

fn range(min: i16, max: i16) -> String {
    if min == max { min.to_string() } else { format!("{min} to {max}") }
}

#[test]
fn manual_lists_every_api() {
    let rows =
        APIS.iter().map(|api| [api.key.to_string(), api.name.into(), range(api.min, api.max)]);
    check("compatibility.md", "APIs", &table(["key", "API", "versions"], rows));
}

#[test]
fn manual_lists_every_feature() {
    let rows = SUPPORTED_FEATURES
        .iter()
        .map(|it| [format!("`{}`", it.name), it.initial.to_string(), range(it.min, it.max)]);
    let headings = ["feature", "level of a new cluster", "advertised levels"];
    check("compatibility.md", "features", &table(headings, rows));
}

/// Appends all Rust source under a directory to `text`, except for the `config` module.
fn collect_source(dir: &Path, text: &mut String) {
    for entry in std::fs::read_dir(dir).expect("failed to list the source directory") {
        let path = entry.expect("failed to read a directory entry").path();
        if path.is_dir() && !path.ends_with("core/src/config") {
            collect_source(&path, text);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            text.push_str(&std::fs::read_to_string(&path).expect("failed to read a source file"));
        }
    }
}

#[test]
fn config_is_listed_as_unimplemented_iff_nothing_reads_it() {
    let root =
        Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the crate is inside the workspace");
    // The bounds of the group configs are the only code in this directory that uses properties.
    let mut text = String::from(include_str!("group_keys.rs"));
    for dir in [
        "core/src",
        "core/store/src",
        "core/txn/src",
        "core/wire/src",
        "net-tokio/src",
        "net-tokio/server/src",
        "net-tokio/transport/src",
    ] {
        collect_source(&root.join(dir), &mut text);
    }
    let words: BTreeSet<&str> = text.split(|c: char| !(c.is_alphanumeric() || c == '_')).collect();
    for PropertyDef { name, .. } in PROPERTIES {
        // Some fields are not named after their property, or are read in a different unit.
        let field = match *name {
            "verdict.feature.transaction.version" => "transaction_version".into(),
            "offsets.retention.minutes" => "offsets_retention_ms".into(),
            "log.retention.hours" | "log.retention.minutes" | "log.retention.ms" => {
                "effective_log_retention_ms".into()
            }
            "replica.selector.class" => "selects_replica_by_rack".into(),
            "socket.request.max.bytes" => "max_request_bytes".into(),
            "log.cleaner.threads" => "cleaner_threads".into(),
            "log.cleaner.dedupe.buffer.size" => "cleaner_map_bytes".into(),
            "log.roll.hours" | "log.roll.ms" => "fallback_values".into(),
            name => name.replace('.', "_"),
        };
        // Topic defaults are looked up by property name.
        let of_topics = [
            "compression.",
            "log.cleaner.",
            "log.cleanup.policy",
            "log.message.timestamp.",
            "log.retention.bytes",
        ];
        let is_read = words.contains(&*field)
            || of_topics.iter().any(|prefix| name.starts_with(prefix))
                && TOPIC_CONFIGS.iter().any(|topic| topic.broker_synonym == Some(*name));
        assert_eq!(
            UNIMPLEMENTED.contains(name),
            !is_read,
            "{name}: see core/src/config/unimplemented.rs"
        );
    }
}
