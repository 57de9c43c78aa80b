//! The single source of all random decisions in a simulated world.
//!
//! `below(label, n)` picks a number below `n`, and **0 is always the default choice**: no fault, no
//! delay, first in the queue. The engines differ only in how they produce the numbers, so shrinking
//! (setting choices to 0, removing spans) works the same for all of them. Each combination of label
//! and owner has its own stream of choices.

mod choice_log;
pub(crate) mod owners;
mod source;
mod timed_faults;

pub use verdict_faults::Label;

pub(crate) use self::choice_log::DrawPoints;
pub use self::choice_log::{ChoiceLog, ChoiceLogError};
pub(crate) use self::source::BranchPoint;
pub use self::source::{Choice, ChoiceSource, ChoiceStream, OwnerChoices};
pub(crate) use self::timed_faults::{DrawPoint, Situation, TimedFault};

/// A source of decisions.
pub trait Choices {
    /// Returns a number below `n`, or 0 if `n` is 0 or 1.
    fn below(&mut self, label: Label, n: u32) -> u32;

    /// Returns true with a probability of `rate` in 10,000. Draws nothing if the rate is 0.
    fn chance(&mut self, label: Label, rate: u32) -> bool;

    /// Returns a number from `low` to `high` inclusive. `low` is the default.
    fn between(&mut self, label: Label, low: u64, high: u64) -> u64 {
        let options = u32::try_from(high.saturating_sub(low)).unwrap_or(u32::MAX - 1) + 1;
        low + u64::from(self.below(label, options))
    }

    /// Returns one of the options, each of which follows its weight. The first is the default.
    fn weighted<T: Copy>(&mut self, label: Label, options: &[(u32, T)]) -> T {
        let mut drawn = self.below(label, options.iter().map(|(weight, _)| weight).sum());
        for &(weight, option) in options {
            if drawn < weight {
                return option;
            }
            drawn -= weight;
        }
        unreachable!("the choice is below the sum of the weights")
    }
}

/// Like [`Choices::weighted`], for options that are code: runs one row of a weighted table. The first
/// argument draws a number below the sum of the weights. A row whose condition fails runs the `else` row.
macro_rules! one_of {
    (
        |$sum:ident| $draw:expr;
        $(weight $weight:literal $(if $condition:expr)? => $row:expr,)+
        $(else => $fallback:expr,)?
    ) => {{
        let $sum = [$($weight),+].into_iter().sum();
        let mut left = $draw as i64;
        let mut is_drawn = |weight: i64| {
            left -= weight;
            (-weight..0).contains(&left)
        };
        $(if is_drawn($weight) $(&& $condition)? { $row } else)+ { one_of!(@else $($fallback)?) }
    }};
    (@else $fallback:expr) => { $fallback };
    (@else) => { unreachable!("a table with a condition has an `else` row") };
}
pub(crate) use one_of;
