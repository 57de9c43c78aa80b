//! The released paths of the modules that have moved.

/// Explores with coverage marks as feedback.
pub mod branching {
    pub use crate::search::branching::*;
}

/// Deliberate defects that the simulator must detect.
pub mod canary {
    #[deprecated]
    #[doc(hidden)]
    pub use crate::compat::former_names::canary::*;
    pub use crate::search::canary::*;
}

/// The coverage marks that random worlds are not expected to hit.
pub mod coverage {
    pub use crate::search::coverage::*;
}

/// The simulated disk.
pub mod disk {
    pub use crate::env::disk::*;
}

/// Reorders the events of a small built-in world.
pub mod event_orders {
    #[deprecated]
    #[doc(hidden)]
    pub use crate::compat::former_names::event_orders::*;
    pub use crate::search::event_orders::*;
}

/// Runs one seed, or many in parallel.
pub mod explore {
    #[deprecated]
    #[doc(hidden)]
    pub use crate::compat::former_names::explore::*;
    pub use crate::compat::plan::{config_hash, plan_of};
    pub use crate::search::explore::*;
    pub use crate::world::run::*;
}

/// Explores seeds for hours.
pub mod nightly {
    #[deprecated]
    #[doc(hidden)]
    pub use crate::compat::former_names::nightly::*;
    pub use crate::search::nightly::*;
}

/// Writes the timeline of a run as an HTML file.
pub mod page {
    pub use crate::search::page::*;
}

/// A local web page on which the user drives a world.
pub mod play {
    pub use crate::scenario::play::*;
}

/// Formats the report of an exploration.
pub mod report {
    pub use crate::search::report::*;
}

/// Saves failing runs.
pub mod save {
    pub use crate::search::save::*;
}

/// Minimizes a recorded run.
pub mod shrink {
    #[deprecated]
    #[doc(hidden)]
    pub use crate::compat::former_names::shrink::*;
    pub use crate::search::shrink::*;
}

/// Builds the timeline of a run.
pub mod timeline {
    pub use crate::trace::timeline::*;
}

// Public only for its tests, which need the optimized build.
#[doc(hidden)]
pub mod emit {
    pub use crate::search::emit::*;
}

#[doc(hidden)]
pub use self::event_orders as exhaust;
