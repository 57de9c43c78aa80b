//! The logs of a broker that was alone into a bucket, and those of a bucket out again. Nobody serves
//! either meanwhile.

mod arrival;
mod departure;

pub use self::arrival::{Arrival, ArrivingLog, founded_by, founding_key};
pub use self::departure::{DepartingLog, Departure, DepartureError};
