//! Broker configs that are in no table because their names have a variable part: the per-listener
//! configs (`listener.name.NAME.…`) and their per-mechanism variants.

use alloc::sync::Arc;
use alloc::vec::Vec;

use verdict_collections::ChunkMap;

use super::{ConfigSource, MetadataImage};
use crate::config::{
    ConfigDefType, DESCRIBE_ONLY_CONFIGS, PROPERTIES, PropertyDef, find_describe_only,
    strip_listener_prefix,
};

/// A configured broker config whose name is in no table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListenerConfigEntry<'a> {
    /// The full name, including prefixes.
    pub name: &'a str,
    /// The effective value.
    pub value: &'a str,
    /// The source of the effective value.
    pub source: ConfigSource,
    /// The `ConfigDef.Type` id of the unprefixed config.
    pub type_id: i8,
}

impl MetadataImage {
    /// Returns the name, value and source of each synonym of a prefixed config: its own values and
    /// those of the unprefixed config.
    pub(crate) fn unlisted_synonyms<'a>(
        &'a self,
        name: &'a str,
    ) -> Vec<(&'a str, &'a str, ConfigSource)> {
        let unprefixed = strip_listener_prefix(name)
            .map(|rest| find_describe_only(name).map_or(rest, |other| other.name));
        self.candidates(&core::iter::once(name).chain(unprefixed).collect::<Vec<_>>())
    }

    /// Describes the prefixed configs of this broker. If `cluster_defaults_only` is true, describes
    /// only the dynamic cluster-wide defaults.
    pub(crate) fn describe_unlisted(
        &self,
        cluster_defaults_only: bool,
    ) -> impl Iterator<Item = ListenerConfigEntry<'_>> {
        let layers = [
            (ConfigSource::StaticBroker, &self.config.static_configs),
            (ConfigSource::DynamicDefaultBroker, &self.cluster_configs),
            (ConfigSource::DynamicBroker, &self.broker_configs),
        ];
        let mut effective: ChunkMap<&str, (&Arc<str>, ConfigSource)> = ChunkMap::new();
        for (source, values) in layers {
            if cluster_defaults_only && source != ConfigSource::DynamicDefaultBroker {
                continue;
            }
            // Sources with higher precedence come later and overwrite earlier ones.
            let named = values.iter().filter(|(name, _)| is_unlisted(name));
            effective.extend(named.map(|(name, value)| (&**name, (value, source))));
        }
        effective.into_iter().map(|(name, (value, source))| ListenerConfigEntry {
            name,
            value,
            source,
            type_id: type_id(name),
        })
    }
}

fn is_unlisted(name: &str) -> bool {
    PROPERTIES.iter().all(|known| known.name != name)
        && DESCRIBE_ONLY_CONFIGS.iter().all(|known| known.name != name)
}

/// Returns the type of the unprefixed config. An unknown config is treated as a password, because
/// it may be sensitive.
fn type_id(name: &str) -> i8 {
    let unprefixed = strip_listener_prefix(name);
    let known =
        PROPERTIES.iter().find(|known| Some(known.name) == unprefixed).map(PropertyDef::type_id);
    let describe_only =
        || unprefixed.and_then(|_| find_describe_only(name)).map(|other| other.kind as i8);
    known.or_else(describe_only).unwrap_or(ConfigDefType::Password as i8)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listener_config_has_the_type_of_the_unprefixed_config() {
        for (name, kind) in [
            ("listener.name.inside.ssl.keystore.location", ConfigDefType::Text),
            ("listener.name.inside.ssl.keystore.password", ConfigDefType::Password),
            ("listener.name.inside.plain.sasl.jaas.config", ConfigDefType::Password),
            ("listener.name.inside.max.connections", ConfigDefType::Int),
            ("config.providers.vault.param.token", ConfigDefType::Password),
        ] {
            assert!(is_unlisted(name));
            assert_eq!(type_id(name), kind as i8, "{name}");
        }
        assert!(!is_unlisted("ssl.keystore.location") && !is_unlisted("max.connections"));
    }
}
