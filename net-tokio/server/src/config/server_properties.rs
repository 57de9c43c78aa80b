//! Properties of Apache Kafka that ask something of the server, beyond what the core reads and where
//! to listen: who it is, where it stores, and what it must not serve without.

use std::path::{Path, PathBuf};

use verdict_transport::config_error::Refusal;
use verdict_transport::properties::Properties;

/// The properties that were set, as they were written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Asked(Properties);

/// Guards of Apache Kafka's that are not there: worth a line of their own.
const NOT_ENFORCED: [&str; 3] = [
    "alter.config.policy.class.name",
    "client.quota.callback.class",
    "create.topic.policy.class.name",
];

impl Asked {
    pub(super) fn note(&mut self, name: &str, value: &str) {
        self.0.note(name, value);
    }

    /// All that were set.
    pub(super) fn properties(&self) -> &Properties {
        &self.0
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name)
    }

    /// `broker.id` where it counts: Apache Kafka's own name is `node.id`, and -1 stands for one that
    /// ZooKeeper made up.
    pub(super) fn node_id(&self) -> Option<&str> {
        let is_named = self.get("node.id").is_some();
        self.get("broker.id").filter(|id| !is_named && *id != "-1")
    }

    /// Whether a node's id is set under either name.
    pub(super) fn has_node_id(&self) -> bool {
        self.get("node.id").is_some() || self.node_id().is_some()
    }

    /// The bucket that is shared with other brokers.
    pub(super) fn bucket(&self) -> Option<&str> {
        self.get("verdict.bucket")
    }

    /// What cannot be obeyed, and must not be passed over.
    pub(super) fn refusals(&self) -> Vec<Refusal> {
        let mut refused = Vec::new();
        if self.get("process.roles") == Some("controller") {
            refused.push(Refusal::new(
                "process.roles",
                "a controller alone serves no clients: Verdict needs none, so use the file of a broker",
            ));
        }
        refused
    }

    /// What is obeyed in another way than who wrote it may expect.
    pub(super) fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if self.get("zookeeper.connect").is_some() {
            warnings.push(
                "zookeeper.connect: no ZooKeeper is asked. This broker is a cluster of its own and \
                 keeps its metadata with its data, so the zookeeper lines can be taken out"
                    .to_owned(),
            );
        }
        for name in ["controller.quorum.voters", "controller.quorum.bootstrap.servers"] {
            if self.get(name).is_some_and(|nodes| nodes.contains(',')) {
                warnings.push(format!(
                    "{name}: this broker does not join other nodes, but is a cluster of its own"
                ));
            }
        }
        warnings.extend(["log.dirs", "log.dir"].into_iter().filter_map(|name| {
            let meant = misread(self.get(name)?)?;
            Some(format!(
                "{name}: `{meant}` is read byte by byte, as by Apache Kafka; write what is not ASCII as \
                 \\u and four digits if that is not the folder you mean"
            ))
        }));
        let unenforced = NOT_ENFORCED.into_iter().filter(|name| self.get(name).is_some());
        warnings
            .extend(unenforced.map(|name| format!("{name}: its class is not run, nor its rules")));
        if self
            .get("remote.log.storage.system.enable")
            .is_some_and(|on| on.eq_ignore_ascii_case("true"))
        {
            warnings.push(
                "remote.log.storage.system.enable: records in remote storage are not served"
                    .to_owned(),
            );
        }
        warnings
    }

    /// The one folder of `log.dirs`, or of `log.dir` without it.
    pub(super) fn data_dir(&self) -> Result<Option<PathBuf>, Refusal> {
        let named = ["log.dirs", "log.dir"].into_iter().find(|name| self.0.is_named(name));
        let Some(name) = named else { return Ok(None) };
        let mut folders: Vec<&str> =
            self.get(name).unwrap_or_default().split(',').map(str::trim).collect();
        folders.dedup();
        match folders[..] {
            _ if folders.contains(&"") => Err(Refusal::new(name, "a folder has no name")),
            [folder] => Ok(Some(Path::new(folder).to_owned())),
            _ => Err(Refusal::new(
                name,
                "all data go into one folder: `verdict import` brings those of several together, and \
                 --data DIR goes over this line",
            )),
        }
    }
}

/// What a value was meant to be that was written in UTF-8 and read as Latin-1; `None` for others.
fn misread(value: &str) -> Option<String> {
    let bytes: Option<Vec<u8>> = value.chars().map(|c| u8::try_from(c).ok()).collect();
    String::from_utf8(bytes?).ok().filter(|meant| meant != value)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(properties: &[(&str, &str)]) -> Asked {
        let mut asked = Asked::default();
        properties.iter().for_each(|(name, value)| asked.note(name, value));
        asked
    }

    #[test]
    fn data_go_where_the_properties_say() {
        let table = [
            (&[][..], Ok(None)),
            (&[("log.dirs", " /a ")][..], Ok(Some("/a"))),
            (&[("log.dir", "/b")][..], Ok(Some("/b"))),
            (&[("log.dir", "/b"), ("log.dirs", "/a,/a")][..], Ok(Some("/a"))),
            (&[("log.dirs", "/a, /b")][..], Err("verdict import")),
            (&[("log.dirs", "/a,")][..], Err("no name")),
            (&[("log.dirs", "")][..], Err("no name")),
        ];
        for (properties, expected) in table {
            let found = asked(properties).data_dir();
            match expected {
                Ok(folder) => assert_eq!(found, Ok(folder.map(PathBuf::from)), "{properties:?}"),
                Err(reason) => {
                    let refusal = found.expect_err(reason).to_string();
                    assert!(refusal.starts_with("log.dirs: ") && refusal.contains(reason));
                }
            }
        }
    }

    #[test]
    fn broker_id_counts_where_there_is_no_node_id() {
        for (properties, id) in [
            (&[("broker.id", "7")][..], Some("7")),
            (&[("broker.id", "7"), ("node.id", "3")][..], None),
            (&[("broker.id", "-1")][..], None),
            (&[][..], None),
        ] {
            assert_eq!(asked(properties).node_id(), id, "{properties:?}");
        }
    }

    #[test]
    fn a_controller_alone_is_refused() {
        let refused = |properties| asked(properties).refusals().len();
        assert_eq!(refused(&[("process.roles", "controller")]), 1);
        assert_eq!(refused(&[("process.roles", "broker,controller")]), 0);
    }

    #[test]
    fn what_is_done_in_another_way_is_said() {
        let warnings = asked(&[
            ("zookeeper.connect", "a:1,b:1"),
            ("controller.quorum.voters", "1@a:1,2@b:1"),
            ("create.topic.policy.class.name", "org.example.Names"),
            ("remote.log.storage.system.enable", "TRUE"),
            ("log.dirs", "/srv/k\u{c3}\u{a4}se"),
        ])
        .warnings();
        assert_eq!(warnings.len(), 5, "{warnings:?}");
        assert!(warnings.iter().any(|warning| warning.contains("/srv/k\u{e4}se")), "{warnings:?}");
        let alone = [
            ("controller.quorum.voters", "1@a:1"),
            ("remote.log.storage.system.enable", "false"),
            ("log.dirs", "/srv/k\u{e4}se"),
        ];
        assert_eq!(asked(&alone).warnings(), [""; 0]);
    }
}
