//! Consumers without a group. The [model of reads](crate::env::reads) checks their responses.

pub(crate) mod fetch_session;
pub(crate) mod simple;

use super::Role;
use super::spec::{Keys, Spec};

/// The longest idle time between two fetches, unless a scenario sets it.
const PACE_MS: u16 = 20;

fn role(name: &'static str, committed: bool) -> Role {
    let description = if committed {
        "a consumer with isolation.level=read_committed"
    } else {
        "a consumer with isolation.level=read_uncommitted"
    };
    Role { stem: Some("consumer"), ..Role::new(name, description) }
}

fn pace_ms(spec: &mut dyn Spec) -> u64 {
    spec.number("pace_ms", 1..=60_000).unwrap_or(PACE_MS).into()
}

fn describe(kind: &str, committed: bool, pace_ms: u64) -> Keys {
    let settings = Keys::default().flag("read_uncommitted", !committed);
    Keys::of_kind(kind).table("settings", settings.number("pace_ms", pace_ms, PACE_MS.into()))
}
