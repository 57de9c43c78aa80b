//! The `verdict` command line. Each subcommand in [`cli`] is a thin layer over one of the crates in
//! the directories next to `src/`.
//!
//! This crate is internal to Verdict, and can change in any release.

#[cfg(not(madsim))]
pub mod cli;
