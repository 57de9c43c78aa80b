//! The `verdict` command line. Each subcommand in [`cli`] is a thin layer over one of the crates in
//! the directories next to `src/`.

#[cfg(not(madsim))]
pub mod cli;
mod compat;
#[deprecated]
#[doc(hidden)]
pub use crate::compat::root::*;
