//! Carries the retention and cleanup defaults of a source to the destination of a move.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use super::KafkaMetadata;
use crate::metadata::RESOURCE_TYPE_BROKER;
use crate::metadata::retention_defaults::{
    CLEANER_ENABLE, CONFIGURED, INHERITED, NAMES, OFFSETS_RETENTION, RetentionDefaults,
    default_value, keeps_more,
};

/// The properties that Apache Kafka reads only from its properties file.
const STATIC_IN_KAFKA: [&str; 2] = [CLEANER_ENABLE, OFFSETS_RETENTION];

/// The values that an export needs in Kafka's properties file, where they are missing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Kafka would remove data that the broker keeps with {0}")]
pub struct MissingKafkaProperties(RetentionDefaults);

impl KafkaMetadata {
    fn retention_of(&self, resource: &str) -> RetentionDefaults {
        let mut values = RetentionDefaults::new();
        for name in NAMES {
            let key = (RESOURCE_TYPE_BROKER, Arc::from(resource), Arc::from(name));
            values.put(name, self.configs.get(&key).cloned());
        }
        values
    }

    fn replace_retention_of(&mut self, resource: &str, values: &RetentionDefaults) {
        for name in NAMES {
            let value = values.get(name).map(Arc::from);
            self.configure(RESOURCE_TYPE_BROKER, resource.into(), name.into(), value);
        }
    }

    /// Returns the values that the destination of a move inherits.
    ///
    /// The destination may have other node ids, so the dynamic config of a single broker counts too.
    /// It does so only if it keeps more, because it did not apply to the other brokers' partitions.
    #[must_use]
    pub fn retention_defaults(&self) -> RetentionDefaults {
        let mut values = self.retention_of(INHERITED);
        for (name, value) in self.retention_of(CONFIGURED).iter() {
            values.put(name, Some(value.into()));
        }
        for ((kind, resource, name), value) in &self.configs {
            if *kind == RESOURCE_TYPE_BROKER
                && resource.parse::<i32>().is_ok()
                && NAMES.contains(&&**name)
                && keeps_more(name, value, values.get(name).unwrap_or(&default_value(name)))
            {
                values.put(name, Some(value.clone()));
            }
        }
        values
    }

    /// Returns the records that make the brokers of a copy inherit [`Self::retention_defaults`].
    pub(crate) fn inheritance_records(&self) -> Vec<Bytes> {
        self.retention_of(INHERITED).records_to(&self.retention_defaults(), INHERITED)
    }

    /// Makes the brokers of a copy inherit [`Self::retention_defaults`].
    pub(crate) fn inherit_retention(&mut self) {
        self.replace_retention_of(INHERITED, &self.retention_defaults());
    }

    /// Makes the brokers of an import inherit the values of Kafka's properties file.
    pub fn import_retention(&mut self, properties: &RetentionDefaults) {
        self.replace_retention_of(CONFIGURED, &RetentionDefaults::new());
        self.replace_retention_of(INHERITED, properties);
        self.inherit_retention();
    }

    /// Turns the values that Kafka's `properties` do not set into cluster-wide dynamic configs, and
    /// returns them. Kafka has no other place for them in its data. A dynamic config overrides Kafka's
    /// properties, so if those are unknown, only the values that keep more than its defaults are added.
    ///
    /// # Errors
    /// Unless `allows_shorter` is set, fails if Kafka would keep less, because its properties say so or because
    /// a property cannot be dynamic there.
    pub fn export_retention(
        &mut self,
        properties: Option<&RetentionDefaults>,
        allows_shorter: bool,
    ) -> Result<RetentionDefaults, MissingKafkaProperties> {
        let (moved, mut dynamic) = (self.retention_defaults(), self.retention_of(""));
        let (mut added, mut missing) = (RetentionDefaults::new(), RetentionDefaults::new());
        for name in NAMES {
            let default = default_value(name);
            let value = Arc::<str>::from(dynamic.get(name).or(moved.get(name)).unwrap_or(&default));
            if let Some(own) = properties.and_then(|it| it.get(name)) {
                let is_overridden = dynamic.get(name).is_some() && !STATIC_IN_KAFKA.contains(&name);
                missing
                    .put(name, (!is_overridden && keeps_more(name, &value, own)).then_some(value));
                continue;
            }
            let is_needed = keeps_more(name, &value, &default);
            let is_wanted = is_needed || (properties.is_some() && *value != default);
            if STATIC_IN_KAFKA.contains(&name) {
                missing.put(name, is_needed.then_some(value));
            } else if is_wanted && dynamic.get(name).is_none() {
                dynamic.put(name, Some(value.clone()));
                added.put(name, Some(value));
            }
        }
        if !missing.is_empty() && !allows_shorter {
            return Err(MissingKafkaProperties(missing));
        }
        self.replace_retention_of("", &dynamic);
        for resource in [CONFIGURED, INHERITED] {
            self.replace_retention_of(resource, &RetentionDefaults::new());
        }
        Ok(added)
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;

    fn metadata(configs: &[(&str, &str, &str)]) -> KafkaMetadata {
        let mut metadata = KafkaMetadata::default();
        for &(resource, name, value) in configs {
            metadata.configure(
                RESOURCE_TYPE_BROKER,
                resource.into(),
                name.into(),
                Some(value.into()),
            );
        }
        metadata
    }

    fn file(text: &str) -> RetentionDefaults {
        RetentionDefaults::from_properties(text).unwrap()
    }

    #[test]
    fn second_move_prefers_the_properties_to_the_inherited_values() {
        let source = metadata(&[
            (INHERITED, "log.retention.ms", "-1"),
            (INHERITED, "log.retention.bytes", "7"),
            (CONFIGURED, "log.retention.ms", "5"),
        ]);
        assert_eq!(
            source.retention_defaults().to_string(),
            "log.retention.bytes=7 log.retention.ms=5"
        );
    }

    #[test]
    fn dynamic_config_of_one_broker_is_inherited_only_if_it_keeps_more() {
        let mut source = metadata(&[
            ("2", "log.retention.ms", "-1"),
            ("3", "log.retention.ms", "9000000000"),
            ("3", "log.retention.bytes", "7"),
            ("3", "log.cleanup.policy", "compact"),
        ]);
        source.import_retention(&file("log.retention.hours=1"));
        let inherited = source.retention_of(INHERITED).to_string();
        assert_eq!(inherited, "log.cleanup.policy=compact log.retention.ms=-1");
    }

    #[test]
    fn export_adds_only_the_values_that_kafka_lacks() {
        let mut source = metadata(&[
            (INHERITED, "log.retention.ms", "-1"),
            (CONFIGURED, "log.cleanup.policy", "compact"),
            (CONFIGURED, "log.cleaner.min.compaction.lag.ms", "0"),
            (CONFIGURED, "log.retention.bytes", "7"),
            ("", "log.retention.bytes", "8"),
        ]);
        source.export_retention(Some(&file("log.cleanup.policy=delete")), true).unwrap();
        let expected = [("", "log.retention.bytes", "8"), ("", "log.retention.ms", "-1")];
        assert_eq!(source, metadata(&expected));
    }

    #[test]
    fn export_adds_a_shorter_retention_only_if_kafkas_properties_are_known() {
        for (properties, expected) in [(None, ""), (Some(file("")), "log.retention.ms=5")] {
            let mut source = metadata(&[(CONFIGURED, "log.retention.ms", "5")]);
            assert_eq!(
                source.export_retention(properties.as_ref(), false).unwrap().to_string(),
                expected
            );
        }
    }

    #[test]
    fn export_rejects_a_file_that_keeps_less_than_the_default() {
        let shorter = file("log.retention.hours=24");
        assert!(metadata(&[]).export_retention(Some(&shorter), false).is_err());
    }

    #[test]
    fn export_requires_a_longer_retention_of_offsets_in_the_properties_file() {
        for resource in [CONFIGURED, ""] {
            let mut source = metadata(&[(resource, OFFSETS_RETENTION, "50000")]);
            let error = source.export_retention(None, false).unwrap_err();
            assert!(error.to_string().ends_with("offsets.retention.minutes=50000"), "{error}");
            assert!(
                source
                    .export_retention(Some(&file("offsets.retention.minutes=50000")), false)
                    .is_ok()
            );
        }
    }
}
