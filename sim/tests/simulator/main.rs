//! Tests the simulator through its library and its command line.
//!
//! The ignored tests run many seeds, which is slow without optimization. `.ci/run sim` runs them.
#![cfg(test)]

mod catalogue;
mod conformance;
mod design_reports;
mod designs;
mod determinism;
mod emit;
mod event_orders;
mod histories;
mod language;
mod lasting_faults;
mod mutants;
mod pages;
mod play;
mod recorded;
mod results;
mod scenarios;
mod shrink;
mod stories;
