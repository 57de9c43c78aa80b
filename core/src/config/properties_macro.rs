//! The `properties!` macro, which generates the config struct, its defaults and its by-name
//! accessors from the property table.

/// The definition of one broker property, for documentation and DescribeConfigs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PropertyDef {
    /// The name in a properties file.
    pub name: &'static str,
    /// The type, using Kafka's type names.
    pub kind: &'static str,
    /// The default in properties file syntax, or "" if it is not set.
    pub default: &'static str,
    /// The minimum of a numeric property.
    pub min: Option<i64>,
    /// The maximum of a numeric property.
    pub max: Option<i64>,
    /// The description.
    pub doc: &'static str,
}

impl PropertyDef {
    /// Returns the `ConfigDef.Type` id that DescribeConfigs reports.
    #[must_use]
    pub fn type_id(&self) -> i8 {
        match self.kind {
            "boolean" => 1,
            "int" => 3,
            "short" => 4,
            "long" => 5,
            "double between 0 and 1" => 6,
            "password" => 9,
            // Kafka defines this list as a string.
            _ if self.name == "max.connections.per.ip.overrides" => 2,
            _ if self.is_list() || self.name == "group.streams.rack.aware.assignment.tags" => 7,
            _ => 2,
        }
    }

    /// Returns whether the value is a list, which supports APPEND and SUBTRACT.
    #[must_use]
    pub(crate) fn is_list(&self) -> bool {
        self.kind.starts_with("list")
    }

    /// Returns whether the property can be changed at runtime.
    #[must_use]
    pub fn is_dynamic(&self) -> bool {
        super::is_dynamic(self.name)
    }
}

macro_rules! properties {
    ($($(#[doc = $doc:literal])+
       $field:ident: $type:ty = $default:expr, $text:literal, $name:literal, [$min:expr, $max:expr];)*
    ) => {
        /// The configuration of the core and its drivers. Each field is named after its property,
        /// with underscores for dots. Units are given in the name or the description.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub struct BrokerConfig {
            /// The host advertised to clients.
            pub advertised_host: String,
            /// The port advertised to clients.
            pub advertised_port: i32,
            /// The log directory path that is reported to operators.
            pub log_dir: String,
            /// 128 random bits from the driver, used to generate topic ids and the cluster id. Must
            /// differ on every start.
            pub entropy: u128,
            /// An upper bound on the segment size that overrides topic configs, or 0 for none. Lets
            /// short simulator runs roll segments.
            pub segment_bytes_max: u32,
            /// The number of metadata objects between two snapshots in a bucket, or 0 for the
            /// default. Lets short simulator runs write snapshots.
            pub metadata_snapshot_interval: u64,
            /// The first epoch of a new transactional id. Lets short simulator runs exhaust epochs.
            #[doc(hidden)]
            pub first_producer_epoch: i16,
            /// Whether the driver handles [`Output::Recompress`](crate::io::Output::Recompress). If
            /// not, the node recompresses batches itself.
            pub offloads_recompression: bool,
            /// Whether a standalone node appends the next step of a transaction before the previous one
            /// is synced. A crash at the mark `txn.prepare.persisted` then finds the markers durable.
            pub shares_txn_syncs: bool,
            /// Whether a request waits for a transaction that is being written, instead of getting
            /// CONCURRENT_TRANSACTIONS or UNSTABLE_OFFSET_COMMIT at once. It also delays the retriable
            /// error of any Produce request during a move, or for a deferred first batch.
            pub holds_txn_requests: bool,
            /// Whether the node fails to start if it finds ACLs while `authorizer.class.name` is
            /// absent. An empty value states that the ACLs are meant to have no effect.
            pub rejects_unenforced_acls: bool,
            /// Whether a clustered broker leaves out the moves that only balance the cluster, so that a
            /// test can rely on the leaders.
            #[doc(hidden)]
            pub keeps_partitions: bool,
            /// The bound address and port, if the driver provides them.
            pub listen_address: String,
            /// The properties that were set explicitly, even if to their default.
            pub given: alloc::collections::BTreeSet<&'static str>,
            /// The effective `listeners`, if the driver has several listeners or one that is not
            /// PLAINTEXT.
            pub listeners: String,
            /// The effective `advertised.listeners`, under the same condition.
            pub advertised_listeners: String,
            /// The driver's initial log levels.
            pub log_levels: super::LogLevels,
            /// Configured values of the properties that the core does not use.
            pub given_others: super::DescribeOnlyValues,
            /// The limits on memory that the driver has chosen.
            pub limits: super::NodeLimits,
            $($(#[doc = $doc])+ pub $field: $type,)*
        }

        impl Default for BrokerConfig {
            fn default() -> Self {
                Self {
                    advertised_host: String::from("localhost"),
                    advertised_port: 9092,
                    log_dir: String::from("verdict-data"),
                    entropy: 0,
                    segment_bytes_max: 0,
                    metadata_snapshot_interval: 0,
                    first_producer_epoch: 0,
                    offloads_recompression: false,
                    shares_txn_syncs: false,
                    holds_txn_requests: false,
                    rejects_unenforced_acls: false,
                    keeps_partitions: false,
                    listen_address: String::new(),
                    given: alloc::collections::BTreeSet::new(),
                    listeners: String::new(),
                    advertised_listeners: String::new(),
                    log_levels: super::LogLevels::default(),
                    given_others: super::DescribeOnlyValues::new(),
                    limits: super::NodeLimits::default(),
                    $($field: $default,)*
                }
            }
        }

        /// All properties of [`BrokerConfig`]. Those in [`super::UNIMPLEMENTED`] have no effect yet.
        pub const PROPERTIES: &[super::PropertyDef] = &[$(super::PropertyDef {
            name: $name,
            kind: <$type as super::value::ConfigValue>::KIND,
            default: $text,
            min: if $min == i64::MIN { None } else { Some($min) },
            max: if $max == i64::MAX { None } else { Some($max) },
            doc: concat!($($doc),+),
        },)*];

        impl BrokerConfig {
            /// Sets the field for a property. Returns `None` if the property does not exist.
            pub(super) fn set_field(
                &mut self,
                name: &str,
                text: &str,
            ) -> Option<Result<(), super::value::ValueError>> {
                match name {
                    $($name => Some(
                        super::value::parse_bounded(text, $min, $max).map(|v| self.$field = v)
                    ),)*
                    _ => None,
                }
            }

            /// Returns the properties whose values differ from `other`, with the values in
            /// properties file syntax.
            #[must_use]
            pub fn differing(&self, other: &Self) -> alloc::vec::Vec<(&'static str, String)> {
                let differs = [$(self.$field != other.$field,)*];
                let names = [$($name,)*].iter().zip(differs).filter(|(_, differs)| *differs);
                names.filter_map(|(name, _)| Some((*name, self.get(name)?))).collect()
            }

            /// Returns a property's value in properties file syntax: "" if it is not set, `None` if
            /// the property does not exist.
            #[must_use]
            pub fn get(&self, name: &str) -> Option<String> {
                match name {
                    $($name => Some(super::value::ConfigValue::to_text(&self.$field)),)*
                    _ => None,
                }
            }
        }
    };
}
pub(super) use properties;
