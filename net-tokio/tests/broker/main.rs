//! Tests the broker and the command line with Verdict's own client. They share one binary, because
//! each binary links the whole workspace.
#![cfg(test)]
#![cfg(not(madsim))]

mod authentication;
mod bad_input;
mod client_security;
mod command_line;
mod control;
mod documentation;
mod dynamic_config;
mod http;
mod incidents;
mod large_batches;
mod local_cluster;
mod module_layers;
mod moves;
mod operations;
mod platform;
mod rehearsal_reports;
mod request_memory;
mod sigkill;
mod sockets;
#[path = "../support/mod.rs"]
mod support;
mod test_cluster;
mod zombies;
