//! The entity filter of a DescribeClientQuotas request.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use kacrab_protocol::generated::DescribeClientQuotasRequestData;
use kacrab_protocol::generated::describe_client_quotas_request::ComponentData;

use super::{Refused, invalid};
use crate::error::ErrorCode;
use crate::quota::{Entity, Name};

/// The match condition for one component of an entity.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Wanted {
    /// Matches the given name or the default entity.
    One(Name),
    /// Matches any value, provided that the component is present.
    Some,
}

/// A filter over quota entities.
#[derive(Clone, Debug)]
pub(super) struct Filter {
    parts: Vec<(String, Wanted)>,
    /// Whether entities with additional components are excluded.
    is_strict: bool,
}

impl Filter {
    pub(super) fn read(request: &DescribeClientQuotasRequestData) -> Result<Self, Refused> {
        let mut parts: Vec<(String, Wanted)> = Vec::new();
        for component in &request.components {
            let kind = component.entity_type.as_str();
            if kind.is_empty() {
                return Err(invalid("Invalid empty entity type."));
            }
            if parts.iter().any(|(other, _)| other == kind) {
                return Err(invalid(alloc::format!(
                    "Entity type {kind} cannot appear more than once in the filter."
                )));
            }
            if Entity::default().part_mut(kind).is_none() {
                let reason = alloc::format!("Unsupported entity type {kind}");
                return Err((ErrorCode::UnsupportedVersion, reason));
            }
            parts.push((String::from(kind), wanted(component)?));
        }
        let of_address = parts.iter().filter(|(kind, _)| kind == "ip").count();
        if of_address == 1 && parts.len() > 1 {
            return Err(invalid(
                "Invalid entity filter component combination. IP filter component should not be \
                 used with user or clientId filter component.",
            ));
        }
        Ok(Self { parts, is_strict: request.strict })
    }

    pub(super) fn finds(&self, entity: &Entity) -> bool {
        let parts = entity.parts();
        let is_there = |(kind, wanted): &(String, Wanted)| {
            parts.iter().any(|(known, name)| {
                known == kind
                    && (*wanted == Wanted::Some || *wanted == Wanted::One((*name).clone()))
            })
        };
        self.parts.iter().all(is_there) && (!self.is_strict || parts.len() == self.parts.len())
    }
}

fn wanted(component: &ComponentData) -> Result<Wanted, Refused> {
    let name = component.r#match.as_ref().map(|name| Arc::from(name.as_str()));
    match (component.match_type, name) {
        (0, Some(name)) => Ok(Wanted::One(Name::Is(name))),
        (0, None) => {
            Err(invalid("Request specified MATCH_TYPE_EXACT, but set match string to null."))
        }
        (1, None) => Ok(Wanted::One(Name::Default)),
        (1, Some(_)) => {
            Err(invalid("Request specified MATCH_TYPE_DEFAULT, but also specified a match string."))
        }
        (2, None) => Ok(Wanted::Some),
        (2, Some(_)) => Err(invalid(
            "Request specified MATCH_TYPE_SPECIFIED, but also specified a match string.",
        )),
        (other, _) => Err(invalid(alloc::format!("Unknown match type {other}"))),
    }
}
