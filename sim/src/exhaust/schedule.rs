//! The text form of a schedule, which lists only the deviations from the default order.

use core::fmt;
use core::str::FromStr;

use crate::world::Death;

/// A deviation from the default order, after `step` events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Turn {
    pub(super) step: u32,
    pub(super) what: What,
}

/// The kind of deviation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum What {
    /// The nth enabled event is delayed.
    Late(u32),
    /// The broker crashes while it handles the next event.
    Death(Death),
}

/// The deviations of a run from the default order, written as `17:late2 30:power3`.
///
/// `17:late2` means that after 17 events, the enabled event with index 2 is delayed until nothing
/// else is in flight. `30:power3` means that after 30 events, the broker loses power after three
/// outputs of the next one. `process` instead of `power` crashes only the process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Schedule(pub(super) Vec<Turn>);

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, Turn { step, what }) in self.0.iter().enumerate() {
            let space = if at > 0 { " " } else { "" };
            let (name, number) = match what {
                What::Late(nth) => ("late", nth),
                What::Death(Death { outputs, is_power: true }) => ("power", outputs),
                What::Death(Death { outputs, is_power: false }) => ("process", outputs),
            };
            write!(f, "{space}{step}:{name}{number}")?;
        }
        Ok(())
    }
}

fn turn(text: &str) -> Option<Turn> {
    let (step, what) = text.split_once(':')?;
    let (name, number) = what.split_at(what.find(|letter: char| letter.is_ascii_digit())?);
    let number = number.parse().ok()?;
    let death = |is_power| What::Death(Death { outputs: number, is_power });
    let what = match name {
        "late" => What::Late(number),
        "power" => death(true),
        "process" => death(false),
        _ => return None,
    };
    Some(Turn { step: step.parse().ok()?, what })
}

impl FromStr for Schedule {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let turns = text.split_whitespace().map(|part| {
            turn(part).ok_or_else(|| {
                format!(
                    "invalid schedule entry \"{part}\": expected a form such as 17:late2 or \
                     30:power3"
                )
            })
        });
        turns.collect::<Result<_, _>>().map(Self)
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
