//! Scripted membership for scenarios. A member runs from a start time until it leaves or crashes,
//! and may then start again.

use super::{Member, Stage};
use crate::clients::ops::OpError;
use crate::world::Env;

/// The way in which a member stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Going {
    /// It leaves the group cleanly.
    Leaves,
    /// It crashes and loses its state.
    Dies,
}

/// An interval during which the member runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Stay {
    from_us: u64,
    until: Option<(u64, Going)>,
}

/// The intervals during which a member runs, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Script(Vec<Stay>);

impl Script {
    /// Parses lines such as `from 500`, `leave 3000` and `die 3000`, with times in milliseconds.
    /// Without an initial `from`, the member starts at time 0.
    ///
    /// # Errors
    ///
    /// Fails if a line has another form, stops a member that is not running, or starts one that is.
    pub fn parse(lines: &[String]) -> Result<Self, OpError> {
        let mut stays: Vec<Stay> = Vec::new();
        for line in lines {
            let error = || OpError(line.clone());
            let (word, ms) = line.split_once(' ').ok_or_else(error)?;
            let us = ms.parse::<u64>().map_err(|_| error())? * 1_000;
            let going = match word {
                "from" if stays.last().is_none_or(|stay| stay.until.is_some()) => {
                    stays.push(Stay { from_us: us, until: None });
                    continue;
                }
                "leave" => Going::Leaves,
                "crash" | "die" => Going::Dies,
                _ => return Err(error()),
            };
            if stays.is_empty() {
                stays.push(Stay { from_us: 0, until: None });
            }
            let stay = stays.last_mut().filter(|stay| stay.until.is_none());
            stay.ok_or_else(error)?.until = Some((us, going));
        }
        if stays.is_empty() {
            stays.push(Stay { from_us: 0, until: None });
        }
        Ok(Self(stays))
    }
}

impl Member {
    /// Applies the script, and returns whether the member is currently stopped.
    pub(super) fn follow_script(&mut self, env: &mut Env) -> bool {
        let Some(script) = &mut self.plan.script else { return false };
        let Some(stay) = script.0.first().copied() else { return true };
        if env.now_us < stay.from_us {
            env.wake(self.client, stay.from_us);
            return true;
        }
        let Some((until_us, going)) = stay.until else { return false };
        if env.now_us < until_us {
            env.wake(self.client, until_us);
            return false;
        }
        script.0.remove(0);
        let was_last = script.0.is_empty();
        match going {
            Going::Leaves if self.stage == Stage::Member && self.coordinator.is_idle() => {
                self.leave(env);
            }
            Going::Leaves | Going::Dies => self.die(env),
        }
        self.done |= was_last && !self.plan.survives;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(lines: &[&str]) -> Result<Script, OpError> {
        Script::parse(&lines.iter().map(|&line| line.to_owned()).collect::<Vec<_>>())
    }

    #[test]
    fn script_must_alternate_starts_and_stops() {
        let stays = |script: Script| script.0.len();
        assert_eq!(parsed(&[]).map(stays), Ok(1));
        assert_eq!(parsed(&["from 500"]).map(stays), Ok(1));
        assert_eq!(parsed(&["leave 500", "from 900", "die 1000"]).map(stays), Ok(2));
        for wrong in [&["leave 1", "die 2"][..], &["from 1", "from 2"], &["stay 1"], &["die"]] {
            assert!(parsed(wrong).is_err(), "{wrong:?}");
        }
    }
}
