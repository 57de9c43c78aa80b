//! The table of all faults. Random worlds, scenarios, `play`, the search, the test kits, `rehearse` and
//! `torture` take their names from it, and it generates the manual's list.
//!
//! To add a fault, add a [`Row`] to `table.rs`, and a handler to each tool that the row names.
//!
//! This crate is internal to Verdict, and can change in any release.

mod label;
mod names;
mod row;
mod table;
#[cfg(test)]
mod tests;

pub use self::label::Label;
pub use self::names::{NameError, Spelled};
pub use self::row::{Argument, Attempt, Kind, Length, Message, Rate, Row, Site, Tool, Topology};
pub use self::table::Fault;
