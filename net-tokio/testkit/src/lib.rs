//! Brokers for application tests: a plain [`test_broker`], one with [`fault_injection`], the HTTP
//! [`control`] API that the language kits use, and [`rehearse`], which runs a program once per fault
//! point and applies the [`exactly_once_check`].

pub mod control;
mod counterexample;
pub mod exactly_once_check;
pub mod fault_injection;
#[doc(hidden)]
pub mod manual_clock;
mod raw_json;
pub mod rehearse;
pub mod test_broker;
pub mod topics;
