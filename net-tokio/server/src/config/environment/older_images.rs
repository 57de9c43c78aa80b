//! The variables of the Debezium and wurstmeister images that are not named after a property.

use verdict_core::metadata::DeclaredTopics;

use super::{Mapper, VariableValue};

/// The listener of those images' default configuration that is reserved for the controller.
const CONTROLLER: &str = "CONTROLLER";

/// The variables that can be mapped only once the properties are known.
pub(super) struct LaterVariables {
    node_id: Option<VariableValue>,
    host: Option<VariableValue>,
    port: Option<VariableValue>,
}

impl Mapper<'_> {
    /// Takes the first of these variables that is set, and drops the others.
    fn take_first(&mut self, names: &[&str]) -> Option<VariableValue> {
        let mut found = None;
        for name in names.iter().rev() {
            if let Some(value) = self.variables.remove(*name).filter(|it| !it.trim().is_empty()) {
                found = Some(VariableValue {
                    variable: (*name).to_owned(),
                    value: value.trim().to_owned(),
                });
            }
        }
        found
    }

    pub(super) fn take_variables_of_older_images(&mut self) -> LaterVariables {
        let separators = self.variables.remove("KAFKA_CREATE_TOPICS_SEPARATOR");
        // Other software also uses the names without a prefix, so a foreign value is ignored.
        let topics = self.take_first(&["KAFKA_CREATE_TOPICS", "CREATE_TOPICS"]);
        let topics =
            topics.filter(|it| it.variable.starts_with("KAFKA_") || it.value.contains(':'));
        if let Some(VariableValue { variable, mut value }) = topics {
            // As in a shell's IFS, each of these characters separates two entries.
            if let Some(separators) = separators.filter(|it| !it.is_empty()) {
                value = value.replace(|c| separators.contains(c), ";") + ";";
            }
            self.set(DeclaredTopics::PROPERTY, &variable, value);
        }
        if let Some(role) = self.take_first(&["KAFKA_NODE_ROLE", "NODE_ROLE"])
            && role.value == "controller"
        {
            self.set("process.roles", &role.variable, role.value);
        }
        let is_id = |it: &VariableValue| it.value.parse::<i32>().is_ok_and(|id| id >= 0);
        LaterVariables {
            node_id: self.take_first(&["NODE_ID", "BROKER_ID"]).filter(is_id),
            host: self.take_first(&["KAFKA_ADVERTISED_HOST_NAME", "ADVERTISED_HOST_NAME"]),
            port: self.take_first(&["KAFKA_ADVERTISED_PORT", "ADVERTISED_PORT"]),
        }
    }

    pub(super) fn map_variables_of_older_images(&mut self, variables: LaterVariables) {
        let LaterVariables { node_id, host, port } = variables;
        if let Some(id) = node_id.filter(|_| self.get("broker.id").is_none()) {
            self.set_default("node.id", &id.variable, id.value);
        }
        let all = self.get("listeners").unwrap_or_default().to_uppercase();
        let address_of = |name: &str| {
            all.split(',').find_map(|entry| entry.trim().strip_prefix(name)?.strip_prefix("://"))
        };
        // Without a quorum, a listener that has a security protocol may be meant for clients.
        let protocols =
            self.get("listener.security.protocol.map").unwrap_or_default().to_uppercase();
        let is_reserved =
            !protocols.contains(CONTROLLER) || self.get("controller.quorum.voters").is_some();
        if address_of(CONTROLLER).is_some() && is_reserved {
            self.set_default("controller.listener.names", "KAFKA_LISTENERS", CONTROLLER);
        }
        let host = host.filter(|it| it.value != "0.0.0.0");
        let Some(variable) = host.as_ref().or(port.as_ref()).map(|it| it.variable.clone()) else {
            return;
        };
        let host = host.map_or_else(String::new, |it| it.value);
        // Port 0 stands for the port to which the listener is bound.
        let port = port.map_or_else(|| "0".to_owned(), |it| it.value);
        if address_of("PLAINTEXT").is_some() {
            self.set_default(
                "advertised.listeners",
                &variable,
                format!("PLAINTEXT://{host}:{port}"),
            );
        }
    }
}
