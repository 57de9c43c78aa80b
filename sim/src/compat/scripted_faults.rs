//! Faults that a program injects at named points.

pub use crate::faults::scripted::*;
