//! The value type of `max.connections.per.ip.overrides`, for example `10.0.0.1:100,db.example:20`.

use alloc::collections::BTreeMap;
use alloc::string::String;

use super::value::ConfigValue;

/// Connection limits by host name or IP address.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ConnectionLimitOverrides(BTreeMap<String, i32>);

impl ConnectionLimitOverrides {
    /// No overrides.
    pub const NONE: Self = Self(BTreeMap::new());

    /// Returns each host with its limit.
    pub fn iter(&self) -> impl Iterator<Item = (&str, i32)> {
        self.0.iter().map(|(host, number)| (host.as_str(), *number))
    }
}

impl ConfigValue for ConnectionLimitOverrides {
    const KIND: &'static str = "list of HOST:NUMBER";

    fn parse(text: &str) -> Option<Self> {
        let items = text.split(',').map(str::trim).filter(|item| !item.is_empty());
        let read = |item: &str| {
            let (host, number) = item.rsplit_once(':')?;
            let host = host.trim().trim_start_matches('[').trim_end_matches(']');
            let number: i32 = number.trim().parse().ok().filter(|number| *number >= 0)?;
            (!host.is_empty()).then(|| (String::from(host), number))
        };
        items.map(read).collect::<Option<_>>().map(Self)
    }

    fn to_text(&self) -> String {
        let items = self.iter().map(|(host, number)| alloc::format!("{host}:{number}"));
        items.collect::<alloc::vec::Vec<_>>().join(",")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_can_be_names_or_ipv4_or_ipv6_addresses() {
        let read = ConnectionLimitOverrides::parse(" 10.0.0.1:5, [::1]:7 ,db:0,").unwrap();
        assert_eq!(read.to_text(), "10.0.0.1:5,::1:7,db:0");
        assert_eq!(ConnectionLimitOverrides::parse(&read.to_text()), Some(read));
        for text in ["10.0.0.1", "a:b", ":5", "a:-1"] {
            assert_eq!(ConnectionLimitOverrides::parse(text), None, "{text}");
        }
    }
}
