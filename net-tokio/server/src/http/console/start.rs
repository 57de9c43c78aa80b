//! The offset or time at which a list of records or a search starts.

use jiff::tz::TimeZone;
use jiff::{Timestamp, civil};
use verdict_core::types::Offset;

use super::leader_requests::BrowseError;

/// A number from this one on is a time in epoch milliseconds, unless it has thousands separators.
pub(super) const EPOCH_MS_MIN: i64 = 1_000_000_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Start {
    Newest,
    Offset(Offset),
    TimeMs(i64),
}

impl Start {
    /// A time without a zone is in UTC, and one without a date is on the day of `now_ms`.
    pub(super) fn parse(text: &str, now_ms: i64) -> Result<Self, BrowseError> {
        let text = text.trim();
        if text.is_empty() {
            return Ok(Self::Newest);
        }
        if let Ok(ms @ EPOCH_MS_MIN..) = text.parse() {
            return Ok(Self::TimeMs(ms));
        }
        if let Ok(offset) = text.replace(',', "").parse() {
            return Ok(Self::Offset(offset));
        }
        let text = text.replace("UTC", "").replace("GMT", "").replace(" +", "+").replace(" -", "-");
        let today = Timestamp::from_millisecond(now_ms).unwrap_or_default().strftime("%F");
        let time =
            parse_time(text.trim()).or_else(|| parse_time(&format!("{today} {}", text.trim())));
        // ListOffsets gives negative times other meanings.
        time.map(|it| Self::TimeMs(it.as_millisecond().max(0))).ok_or(BrowseError::InvalidStart)
    }
}

fn parse_time(text: &str) -> Option<Timestamp> {
    if let Ok(time) = text.parse() {
        return Some(time);
    }
    // The parser would ignore the name of a zone.
    let time: civil::DateTime = text.parse().ok().filter(|_| !text.contains('['))?;
    TimeZone::UTC.to_timestamp(time).ok()
}

#[cfg(test)]
mod tests {
    use super::super::format::{record_timestamp, timestamp};
    use super::*;

    const NOW_MS: i64 = 1_769_851_800_000;

    #[test]
    fn start_is_an_offset_or_a_time_of_any_precision() {
        for (text, expected) in [
            (" ", Ok(Start::Newest)),
            ("1,200", Ok(Start::Offset(1_200))),
            ("1,000,000,000,000", Ok(Start::Offset(EPOCH_MS_MIN))),
            ("1970-01-02", Ok(Start::TimeMs(86_400_000))),
            ("1970-01-01 00:01", Ok(Start::TimeMs(60_000))),
            ("1970-01-01T00:00:01.5Z", Ok(Start::TimeMs(1_500))),
            ("yesterday", Err(BrowseError::InvalidStart)),
            ("2026-01-31 10:30 CET", Err(BrowseError::InvalidStart)),
            ("2026-01-31 10:30[Europe/Paris]", Err(BrowseError::InvalidStart)),
        ] {
            assert_eq!(Start::parse(text, NOW_MS), expected, "{text}");
        }
    }

    #[test]
    fn time_may_have_a_zone_and_lack_a_date() {
        for text in [
            "1769851800000",
            "09:30",
            "2026-01-31T10:30:00+01:00",
            "2026-01-31 04:30 -0500",
            "10:30 UTC+01:00",
        ] {
            assert_eq!(Start::parse(text, NOW_MS), Ok(Start::TimeMs(NOW_MS)), "{text}");
        }
    }

    #[test]
    fn time_is_accepted_as_a_page_shows_it() {
        let parsed = |text: String| Start::parse(&text, NOW_MS);
        assert_eq!(parsed(timestamp(NOW_MS, NOW_MS)), Ok(Start::TimeMs(NOW_MS)));
        assert_eq!(parsed(record_timestamp(1_234)), Ok(Start::TimeMs(1_234)));
    }
}
