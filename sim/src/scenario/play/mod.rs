//! `verdict-sim play`: a local web page on which the user decides what happens next in a world.
//!
//! * [`super::step`]: the user's actions and their text form, which is also the `steps` key of a scenario.
//! * [`session`]: a world with the steps taken so far. Undo replays the remaining steps.
//! * [`save`]: writes a session as a scenario.
//! * [`server`]: serves the page and a session over HTTP.

mod catalogue;
mod save;
mod server;
mod session;
#[cfg(test)]
mod tests;

pub use self::server::PlayServer;

/// The scenario that is played if the user names none.
const BUILT_IN: &str = include_str!("zombie.toml");

/// The reason why `play` cannot start, or cannot do what the user asked.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PlayError {
    /// The scenario is invalid, or its world cannot be built.
    #[error("{0}")]
    Scenario(String),
    /// The scenario's world is generated from a seed.
    #[error(
        "this file replays a seed or a recorded run; play needs a scenario that lists its clients"
    )]
    Generated,
    /// A step is invalid or does not apply.
    #[error("{0}")]
    Step(String),
    /// The address is not a loopback address.
    #[error("{0} is not a loopback address; the page has no authentication")]
    NotLoopback(std::net::SocketAddr),
    /// The server cannot listen on the address.
    #[error("failed to listen on {address}: {source}")]
    Listen {
        /// The requested address.
        address: std::net::SocketAddr,
        /// The cause.
        source: std::io::Error,
    },
}
