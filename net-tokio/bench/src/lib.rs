//! `verdict bench`: measures one broker, or compares two, with a client that uses less CPU than
//! either.
//!
//! The client sends raw requests over blocking sockets. Requests are built once and patched for
//! each send (`produce_template`). Only the error codes and batch headers of responses are parsed,
//! as they stream in (`fetch_stream`).
//!
//! The brokers alternate within each round, so that noise on the machine affects both equally. The
//! table reports medians over the rounds. The first round of each workload is a warm-up and is not
//! counted.
//!
//! This crate is internal to Verdict, and can change in any release.

#![expect(
    clippy::disallowed_methods,
    reason = "a benchmark measures real time, and its threads block as a client's do"
)]

mod catalog;
pub mod cluster;
mod connection;
mod consume;
pub mod core_only;
mod fetch_stream;
mod group_scaling;
mod latency_under_load;
mod open_transaction;
mod paced;
mod scaling;

mod produce;
mod produce_template;
mod reader;
mod report;
mod run_context;
mod sample;
mod setup;
mod share;
mod socket;
mod stream;
mod transactions;
mod transform;

use std::cell::Cell;
use std::collections::BTreeSet;
use std::io::{self, Write};
use std::time::Duration;

use regex::Regex;
use verdict_client::ClientSecurity;

use self::catalog::Workload;
use self::connection::BrokerEndpoint;
pub use self::connection::ConnectionError;
use self::report::{RoundResult, WorkloadResults};
use self::run_context::RunContext;

/// A broker to measure.
#[derive(Clone, Debug)]
pub struct BenchTarget {
    /// Its address, `HOST:PORT`.
    pub address: String,
    /// The broker's process id on this machine, used to measure CPU time and memory.
    pub pid: Option<u32>,
}

/// The configuration of a benchmark.
#[derive(Clone, Debug)]
pub struct Bench {
    /// The one or two brokers to measure.
    pub targets: Vec<BenchTarget>,
    /// The number of measured rounds.
    pub rounds: u32,
    /// The duration of one round of one workload on one broker, in milliseconds.
    pub round_ms: u64,
    /// Selects workloads by name.
    pub workloads: Regex,
    /// A value that is unique to this benchmark and is used in topic names.
    pub tag: u64,
}

/// An error that ends a benchmark.
#[derive(Debug, thiserror::Error)]
pub enum BenchError {
    /// No workload matches the pattern. Contains the available names.
    #[error("no workload matches the pattern; available workloads: {0}")]
    NoWorkload(String),
    /// A workload failed.
    #[error("workload {workload} failed on {address}: {error}")]
    Workload {
        /// The name of the workload.
        workload: String,
        /// The address of the broker.
        address: String,
        /// The cause.
        error: ConnectionError,
    },
    /// Writing the results failed.
    #[error("cannot write the results: {0}")]
    Output(#[from] io::Error),
}

/// The labels of the brokers in the table.
const NAMES: [&str; 2] = ["A", "B"];

impl Bench {
    /// Runs the selected workloads and writes each row as soon as it is measured.
    ///
    /// # Errors
    /// Fails if a workload fails or `out` cannot be written.
    pub fn run(&self, out: &mut impl Write) -> Result<(), BenchError> {
        self.run_with_security(&ClientSecurity::default(), out)
    }

    /// Like [`Self::run`], for brokers that require TLS or SASL.
    ///
    /// # Errors
    /// See [`Self::run`].
    pub fn run_with_security(
        &self,
        security: &ClientSecurity,
        out: &mut impl Write,
    ) -> Result<(), BenchError> {
        let workloads = self.selected_workloads()?;
        let mut prepared = vec![BTreeSet::new(); self.targets.len()];
        for (name, target) in NAMES.iter().zip(&self.targets) {
            writeln!(out, "{name}: {}", target.address)?;
        }
        let rounds = self.rounds;
        let ms = self.round_ms;
        writeln!(out, "medians of {rounds} rounds of {ms} ms each\n\n{}", report::header())?;
        for workload in &workloads {
            let results = self.measure(workload, security, &mut prepared)?;
            for (name, results) in NAMES.iter().zip(&results) {
                let label = format!("{} ({})", workload.name, workload.operation);
                writeln!(out, "{}", report::row(&label, name, results))?;
            }
            if let [first, second] = &results[..] {
                writeln!(out, "{}", report::ratio_row(&workload.name, first, second))?;
            }
            out.flush()?;
        }
        Ok(())
    }

    fn selected_workloads(&self) -> Result<Vec<Workload>, BenchError> {
        let all = catalog::all();
        let by_name = !self.workloads.as_str().is_empty();
        let is_selected = |workload: &&Workload| {
            if by_name { self.workloads.is_match(&workload.name) } else { !workload.is_opt_in() }
        };
        let selected: Vec<_> = all.iter().filter(is_selected).cloned().collect();
        if selected.is_empty() {
            let names: Vec<_> = all.into_iter().map(|workload| workload.name).collect();
            return Err(BenchError::NoWorkload(names.join(", ")));
        }
        Ok(selected)
    }

    fn measure(
        &self,
        workload: &Workload,
        security: &ClientSecurity,
        prepared: &mut [BTreeSet<String>],
    ) -> Result<Vec<WorkloadResults>, BenchError> {
        let mut rounds = vec![Vec::new(); self.targets.len()];
        for round in 0..=self.rounds {
            for place in 0..self.targets.len() {
                // Alternate the order of the brokers between rounds.
                let last = self.targets.len() - 1;
                let index = if round % 2 == 0 { place } else { last - place };
                let target = &self.targets[index];
                let measured = self.round(workload, target, security, round, &mut prepared[index]);
                let measured = measured.map_err(|error| BenchError::Workload {
                    workload: workload.name.clone(),
                    address: target.address.clone(),
                    error,
                })?;
                if round > 0 {
                    rounds[index].push(measured);
                }
            }
        }
        Ok(rounds.iter().map(|rounds| WorkloadResults::median(rounds)).collect())
    }

    fn round(
        &self,
        workload: &Workload,
        target: &BenchTarget,
        security: &ClientSecurity,
        round: u32,
        prepared: &mut BTreeSet<String>,
    ) -> Result<RoundResult, ConnectionError> {
        let mut run = RunContext {
            address: BrokerEndpoint {
                host_port: target.address.clone(),
                security: security.clone(),
            },
            pid: target.pid,
            time: Duration::from_millis(self.round_ms),
            tag: format!("{:x}-{}-{round}", self.tag, workload.name),
            bench_tag: format!("{:x}", self.tag),
            prepared,
            broker_usage: Cell::new(None),
            client_usage: Cell::new(None),
        };
        let sample = workload.run(&mut run)?;
        Ok(RoundResult {
            sample,
            broker_usage: run.broker_usage.get(),
            client_usage: run.client_usage.get(),
        })
    }
}
