//! The text form of a schedule, which lists only the deviations from the default order.

use core::fmt;
use core::str::FromStr;

use crate::world::CrashPoint;

/// A deviation from the default order, after `step` events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ScheduleDeviation {
    pub(super) step: u32,
    pub(super) what: DeviationKind,
}

/// The kind of deviation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DeviationKind {
    /// The nth enabled event is delayed.
    Delay(u32),
    /// The broker crashes while it handles the next event.
    Crash(CrashPoint),
}

/// The deviations of a run from the default order, written as `17:late2 30:power3`.
///
/// `17:late2` means that after 17 events, the enabled event with index 2 is delayed until nothing
/// else is in flight. `30:power3` means that after 30 events, the broker loses power after three
/// outputs of the next one. `process` instead of `power` crashes only the process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Schedule(pub(super) Vec<ScheduleDeviation>);

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, ScheduleDeviation { step, what }) in self.0.iter().enumerate() {
            let space = if at > 0 { " " } else { "" };
            let (name, number) = match what {
                DeviationKind::Delay(nth) => ("late", nth),
                DeviationKind::Crash(CrashPoint { outputs, is_power_loss: true }) => {
                    ("power", outputs)
                }
                DeviationKind::Crash(CrashPoint { outputs, is_power_loss: false }) => {
                    ("process", outputs)
                }
            };
            write!(f, "{space}{step}:{name}{number}")?;
        }
        Ok(())
    }
}

fn parse_deviation(text: &str) -> Option<ScheduleDeviation> {
    let (step, what) = text.split_once(':')?;
    let (name, number) = what.split_at(what.find(|letter: char| letter.is_ascii_digit())?);
    let number = number.parse().ok()?;
    let crash =
        |is_power| DeviationKind::Crash(CrashPoint { outputs: number, is_power_loss: is_power });
    let what = match name {
        "late" => DeviationKind::Delay(number),
        "power" => crash(true),
        "process" => crash(false),
        _ => return None,
    };
    Some(ScheduleDeviation { step: step.parse().ok()?, what })
}

impl FromStr for Schedule {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let deviations = text.split_whitespace().map(|part| {
            parse_deviation(part).ok_or_else(|| {
                format!(
                    "invalid schedule entry \"{part}\": expected a form such as 17:late2 or \
                     30:power3"
                )
            })
        });
        deviations.collect::<Result<_, _>>().map(Self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schedule_text_round_trips() {
        for text in ["", "17:late2", "3:late1 17:process0 30:power7"] {
            assert_eq!(text.parse::<Schedule>().map(|read| read.to_string()), Ok(text.to_owned()));
        }
        for text in ["17", "17:x", "17:flood3", "17:power", "17:late1:2", "-1:late0", "17:2"] {
            assert!(text.parse::<Schedule>().is_err(), "{text}");
        }
    }
}
