//! The owners of the choice streams that belong to no client.
//!
//! Recorded runs name these streams by a shared label and a number. A new decision gets its own label.

pub(crate) const LISTING_ORDER: u16 = 1;
pub(crate) const CUT_SHAPE: u16 = 1;
pub(crate) const BACKUP_STALL: u16 = 1;
pub(crate) const CRASH_AT_DECISION: u16 = 1;
pub(crate) const CRASH_WITH_PENDING_WORK: u16 = 2;
pub(crate) const REPLACED_BROKER: u16 = 1;
pub(crate) const SERVER_PATHS: u16 = 1;
pub(crate) const REAL_CLIENTS: u16 = 2;
pub(crate) const PROTECTIONS: u16 = 3;
pub(crate) const LIBRARIES: u16 = 4;
pub(crate) const BROKER_PROFILE: u16 = 5;
pub(crate) const THEME: u16 = 6;
