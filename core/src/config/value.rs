//! The value types of properties, and their parsers.

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::ops::RangeInclusive;

/// An error from parsing a property value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ValueError {
    /// The text is not of the named type.
    WrongType(&'static str),
    /// The number is outside the valid range.
    OutOfBounds { min: i64, max: i64 },
}

/// A type that a property can have.
pub(super) trait ConfigValue: Sized {
    const KIND: &'static str;
    /// The range of a numeric type, which a property's own bounds can only narrow.
    const RANGE: RangeInclusive<i64> = i64::MIN..=i64::MAX;
    fn parse(text: &str) -> Option<Self>;
    fn to_text(&self) -> String;
    /// Returns the number to check against the bounds, if the type is numeric.
    fn number(&self) -> Option<i64> {
        None
    }
}

pub(super) fn parse_bounded<V: ConfigValue>(
    text: &str,
    min: i64,
    max: i64,
) -> Result<V, ValueError> {
    let value = V::parse(text.trim()).ok_or(ValueError::WrongType(V::KIND))?;
    let min = min.max(*V::RANGE.start());
    let max = max.min(*V::RANGE.end());
    match value.number() {
        Some(number) if number < min || number > max => Err(ValueError::OutOfBounds { min, max }),
        _ => Ok(value),
    }
}

macro_rules! numbers {
    ($($type:ty = $kind:literal $range:expr,)*) => {$(
        impl ConfigValue for $type {
            const KIND: &'static str = $kind;
            const RANGE: RangeInclusive<i64> = $range;
            fn parse(text: &str) -> Option<Self> {
                text.parse().ok()
            }
            fn to_text(&self) -> String {
                self.to_string()
            }
            fn number(&self) -> Option<i64> {
                Some(i64::try_from(*self).unwrap_or(i64::MAX))
            }
        }
    )*};
}
numbers! {
    i16 = "short" i16::MIN as i64..=i16::MAX as i64,
    i32 = "int" i32::MIN as i64..=i32::MAX as i64,
    i64 = "long" i64::MIN..=i64::MAX,
    u64 = "long" 0..=i64::MAX,
}

impl<V: ConfigValue> ConfigValue for Option<V> {
    const KIND: &'static str = V::KIND;
    const RANGE: RangeInclusive<i64> = V::RANGE;

    fn parse(text: &str) -> Option<Self> {
        if text.is_empty() { Some(None) } else { V::parse(text).map(Some) }
    }

    fn to_text(&self) -> String {
        self.as_ref().map(V::to_text).unwrap_or_default()
    }

    fn number(&self) -> Option<i64> {
        self.as_ref().and_then(V::number)
    }
}

/// A string whose default is a constant.
pub(super) type Text = alloc::borrow::Cow<'static, str>;

impl ConfigValue for Text {
    const KIND: &'static str = "string";

    fn parse(text: &str) -> Option<Self> {
        Some(String::from(text).into())
    }

    fn to_text(&self) -> String {
        self.to_string()
    }
}

impl ConfigValue for bool {
    const KIND: &'static str = "boolean";

    fn parse(text: &str) -> Option<Self> {
        match text {
            _ if text.eq_ignore_ascii_case("true") => Some(true),
            _ if text.eq_ignore_ascii_case("false") => Some(false),
            _ => None,
        }
    }

    fn to_text(&self) -> String {
        self.to_string()
    }
}

macro_rules! choices {
    ($($(#[$doc:meta])* $type:ident ($kind:literal) {
        $($(#[$choice_doc:meta])* $choice:ident = $text:literal,)*
    })*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum $type { $($(#[$choice_doc])* $choice,)* }

        impl ConfigValue for $type {
            const KIND: &'static str = $kind;
            fn parse(text: &str) -> Option<Self> {
                match text {
                    $(_ if text.eq_ignore_ascii_case($text) => Some(Self::$choice),)*
                    _ => None,
                }
            }
            fn to_text(&self) -> String {
                match self { $(Self::$choice => String::from($text),)* }
            }
        }
    )*};
}

choices! {
    /// The durability guarantee for acknowledged writes.
    Durability ("one of fsync, os") {
        /// The records are synced to disk.
        Fsync = "fsync",
        /// The records are in the operating system's page cache.
        Os = "os",
    }
    /// The source of record timestamps.
    MessageTimestampType ("one of CreateTime, LogAppendTime") {
        /// The timestamp set by the producer.
        CreateTime = "CreateTime",
        /// The time at which the broker appended the batch.
        LogAppendTime = "LogAppendTime",
    }
    /// The compression codec for stored batches.
    CompressionType ("one of uncompressed, zstd, lz4, snappy, gzip, producer") {
        /// No compression.
        Uncompressed = "uncompressed",
        /// Zstandard.
        Zstd = "zstd",
        /// LZ4 frames.
        Lz4 = "lz4",
        /// snappy.
        Snappy = "snappy",
        /// gzip.
        Gzip = "gzip",
        /// The codec that the producer used.
        Producer = "producer",
    }
    /// The directions in which a group may be converted between protocols (KIP-848).
    MigrationPolicy ("one of disabled, downgrade, upgrade, bidirectional") {
        /// No conversion.
        Disabled = "disabled",
        /// From the consumer protocol to the classic protocol.
        Downgrade = "downgrade",
        /// From the classic protocol to the consumer protocol.
        Upgrade = "upgrade",
        /// Both directions.
        Bidirectional = "bidirectional",
    }
}

/// Whether old records are deleted, compacted or both. If neither flag is set, all records are
/// retained.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct CleanupPolicy {
    /// Segments beyond retention are deleted.
    pub delete: bool,
    /// Only the last record of each key is kept.
    pub compact: bool,
}

impl CleanupPolicy {
    /// Kafka's default.
    pub const DELETE: Self = Self { delete: true, compact: false };
}

impl ConfigValue for CleanupPolicy {
    const KIND: &'static str = "list of compact, delete";

    fn parse(text: &str) -> Option<Self> {
        let mut policy = Self { delete: false, compact: false };
        for word in text.split(',').map(str::trim).filter(|word| !word.is_empty()) {
            match word {
                "delete" => policy.delete = true,
                "compact" => policy.compact = true,
                _ => return None,
            }
        }
        Some(policy)
    }

    fn to_text(&self) -> String {
        let text = match (self.delete, self.compact) {
            (true, true) => "compact,delete",
            (true, false) => "delete",
            (false, true) => "compact",
            (false, false) => "",
        };
        String::from(text)
    }
}

/// The server-side assignors that consumer groups may use. The first is the default for groups
/// whose members do not request one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Assignors {
    /// Only `uniform`.
    Uniform,
    /// Only `range`.
    Range,
    /// Both, `uniform` first.
    UniformRange,
    /// Both, `range` first.
    RangeUniform,
}

impl Assignors {
    /// Returns the assignor names in order.
    #[must_use]
    pub const fn names(self) -> &'static [&'static str] {
        match self {
            Self::Uniform => &["uniform"],
            Self::Range => &["range"],
            Self::UniformRange => &["uniform", "range"],
            Self::RangeUniform => &["range", "uniform"],
        }
    }

    /// Returns the assignor names as a comma-separated list for error messages.
    #[must_use]
    pub const fn listed(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
            Self::UniformRange => "uniform, range",
            Self::RangeUniform => "range, uniform",
        }
    }
}

impl ConfigValue for Assignors {
    const KIND: &'static str = "list of uniform, range";

    /// Accepts short names and the corresponding Apache Kafka class names.
    fn parse(text: &str) -> Option<Self> {
        let word = |word: &str| match word.trim() {
            "uniform" | "org.apache.kafka.coordinator.group.assignor.UniformAssignor" => Some(true),
            "range" | "org.apache.kafka.coordinator.group.assignor.RangeAssignor" => Some(false),
            _ => None,
        };
        let are_uniform: Option<Vec<bool>> = text.split(',').map(word).collect();
        match are_uniform?[..] {
            [true] => Some(Self::Uniform),
            [false] => Some(Self::Range),
            [true, false] => Some(Self::UniformRange),
            [false, true] => Some(Self::RangeUniform),
            _ => None,
        }
    }

    fn to_text(&self) -> String {
        self.names().join(",")
    }
}

/// A secret value, which DescribeConfigs and the log omit.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Password(String);

impl core::fmt::Debug for Password {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("(hidden)")
    }
}

impl ConfigValue for Password {
    const KIND: &'static str = "password";

    fn parse(text: &str) -> Option<Self> {
        Some(Self(String::from(text)))
    }

    fn to_text(&self) -> String {
        self.0.clone()
    }
}

/// An address in `HOST:PORT` form.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct HostPort(pub String);

impl ConfigValue for HostPort {
    const KIND: &'static str = "HOST:PORT";

    fn parse(text: &str) -> Option<Self> {
        let (host, port) = text.rsplit_once(':')?;
        (!host.is_empty() && port.parse::<u16>().is_ok()).then(|| Self(String::from(text)))
    }

    fn to_text(&self) -> String {
        self.0.clone()
    }
}

/// A fixed-point decimal from 0 to 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Ratio {
    /// The value in parts per million.
    pub ppm: u32,
}

impl ConfigValue for Ratio {
    const KIND: &'static str = "double between 0 and 1";

    fn parse(text: &str) -> Option<Self> {
        crate::codec::parts_per_million(text).map(|ppm| Self { ppm })
    }

    fn to_text(&self) -> String {
        match (self.ppm / 1_000_000, self.ppm % 1_000_000) {
            (whole, 0) => alloc::format!("{whole}.0"),
            (whole, part) => {
                let digits = alloc::format!("{part:06}");
                alloc::format!("{whole}.{}", digits.trim_end_matches('0'))
            }
        }
    }
}
