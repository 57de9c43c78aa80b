//! The entity filter of a DescribeClientQuotas request.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use kacrab_protocol::generated::DescribeClientQuotasRequestData;
use kacrab_protocol::generated::describe_client_quotas_request::ComponentData;

use super::{QuotaRequestError, invalid};
use crate::error::ErrorCode;
use crate::quota::{QuotaEntity, QuotaEntityName};

/// The match condition for one component of an entity.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ComponentMatch {
    /// Matches the given name or the default entity.
    Exact(QuotaEntityName),
    /// Matches any value, provided that the component is present.
    Specified,
}

/// A filter over quota entities.
#[derive(Clone, Debug)]
pub(super) struct QuotaEntityFilter {
    parts: Vec<(String, ComponentMatch)>,
    /// Whether entities with additional components are excluded.
    is_strict: bool,
}

impl QuotaEntityFilter {
    pub(super) fn parse(
        request: &DescribeClientQuotasRequestData,
    ) -> Result<Self, QuotaRequestError> {
        let mut parts: Vec<(String, ComponentMatch)> = Vec::new();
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
            if QuotaEntity::default().part_mut(kind).is_none() {
                let reason = alloc::format!("Unsupported entity type {kind}");
                return Err((ErrorCode::UnsupportedVersion, reason));
            }
            parts.push((String::from(kind), parse_component(component)?));
        }
        let ip_components = parts.iter().filter(|(kind, _)| kind == "ip").count();
        if ip_components == 1 && parts.len() > 1 {
            return Err(invalid(
                "Invalid entity filter component combination. IP filter component should not be \
                 used with user or clientId filter component.",
            ));
        }
        Ok(Self { parts, is_strict: request.strict })
    }

    pub(super) fn matches(&self, entity: &QuotaEntity) -> bool {
        let parts = entity.parts();
        let is_matched = |(kind, condition): &(String, ComponentMatch)| {
            parts.iter().any(|(known, name)| {
                known == kind
                    && (*condition == ComponentMatch::Specified
                        || *condition == ComponentMatch::Exact((*name).clone()))
            })
        };
        self.parts.iter().all(is_matched) && (!self.is_strict || parts.len() == self.parts.len())
    }
}

fn parse_component(component: &ComponentData) -> Result<ComponentMatch, QuotaRequestError> {
    let name = component.r#match.as_ref().map(|name| Arc::from(name.as_str()));
    match (component.match_type, name) {
        (0, Some(name)) => Ok(ComponentMatch::Exact(QuotaEntityName::Is(name))),
        (0, None) => {
            Err(invalid("Request specified MATCH_TYPE_EXACT, but set match string to null."))
        }
        (1, None) => Ok(ComponentMatch::Exact(QuotaEntityName::Default)),
        (1, Some(_)) => {
            Err(invalid("Request specified MATCH_TYPE_DEFAULT, but also specified a match string."))
        }
        (2, None) => Ok(ComponentMatch::Specified),
        (2, Some(_)) => Err(invalid(
            "Request specified MATCH_TYPE_SPECIFIED, but also specified a match string.",
        )),
        (other, _) => Err(invalid(alloc::format!("Unknown match type {other}"))),
    }
}
