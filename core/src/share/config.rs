//! The effective delivery configuration of a share group.

use alloc::sync::Arc;

use crate::types::IsolationLevel;

/// The value of `share.auto.offset.reset`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OffsetReset {
    Latest,
    Earliest,
    ByDurationMs(i64),
}

impl OffsetReset {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        match text {
            "latest" => Some(Self::Latest),
            "earliest" => Some(Self::Earliest),
            _ => duration_ms(text.strip_prefix("by_duration:")?).map(Self::ByDurationMs),
        }
    }
}

/// Parses a duration of the form `PnDTnHnMn.nS` that is not negative.
fn duration_ms(text: &str) -> Option<i64> {
    let text = text.to_ascii_uppercase();
    let text = text.strip_prefix('P').filter(|rest| !rest.is_empty() && !rest.ends_with('T'))?;
    let (date, time) = text.split_once('T').unwrap_or((text, ""));
    let mut total = 0_i64;
    let parts = [
        (date, &[('D', 86_400_000)][..]),
        (time, &[('H', 3_600_000), ('M', 60_000), ('S', 1_000)]),
    ];
    for (mut rest, units) in parts {
        for &(unit, ms) in units {
            let Some((number, after)) = rest.split_once(unit) else { continue };
            let (whole, fraction) = match number.split_once('.') {
                Some(parts) if unit == 'S' => parts,
                _ => (number, ""),
            };
            if !fraction.bytes().all(|digit| digit.is_ascii_digit()) {
                return None;
            }
            let fraction_ms: i64 = alloc::format!("{fraction:0<3.3}").parse().ok()?;
            let whole = i64::try_from(whole.parse::<u64>().ok()?).ok()?;
            total = total.checked_add(whole.checked_mul(ms)?)?.checked_add(fraction_ms)?;
            rest = after;
        }
        if !rest.is_empty() {
            return None;
        }
    }
    Some(total)
}

/// The group's overrides, or else the broker's defaults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ShareConfig {
    pub(crate) lock_ms: i32,
    pub(crate) delivery_limit: i16,
    /// The maximum distance from the start offset to the end of the records in flight.
    pub(crate) locks_max: i64,
    pub(crate) reset: OffsetReset,
    pub(crate) isolation: IsolationLevel,
    pub(crate) allows_renewal: bool,
    pub(crate) dead_letter_topic: Option<Arc<str>>,
    /// Whether a dead letter has the key, the value and the headers of its record.
    pub(crate) copies_dead_letters: bool,
}
