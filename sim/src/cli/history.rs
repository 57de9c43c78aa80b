//! The `history` and `check` subcommands: print a client history, or check one from a file.

use std::io::ErrorKind;
use std::path::Path;
use std::process::ExitCode;

use verdict_sim::history::History;
use verdict_sim::oracles::{Assessment, assess_history};
use verdict_sim::world::Seed;
use verdict_sim::world::run::{RunFailure, history_of};
use verdict_sim::{say, stdout};

pub(super) fn print_history(seed: Seed) -> ExitCode {
    match history_of(seed) {
        Ok(history) => match history.write_json_lines(&mut std::io::stdout().lock()) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) if error.kind() == ErrorKind::BrokenPipe => ExitCode::SUCCESS,
            Err(error) => {
                eprintln!("failed to write the history: {error}");
                ExitCode::FAILURE
            }
        },
        Err(why) => {
            eprintln!("{why}");
            ExitCode::FAILURE
        }
    }
}

/// Checks a history file and explains its violations.
pub(super) fn check_history_file(file: &Path) -> ExitCode {
    let read = std::fs::read_to_string(file).map_err(|error| error.to_string());
    let history =
        read.and_then(|text| History::from_json_lines(&text).map_err(|error| error.to_string()));
    match history {
        Err(why) => {
            eprintln!("failed to read history {}: {why}", file.display());
            ExitCode::FAILURE
        }
        Ok(history) => {
            let Assessment { violations: found, incomplete, account, .. } =
                assess_history(&history);
            let failure = (!found.is_empty()).then(|| RunFailure::Violations(found.clone()));
            let code =
                failure.as_ref().map_or_else(|| incomplete.is_some().into(), RunFailure::exit_code);
            stdout::found(code);
            failure.iter().for_each(|failure| say!("{failure}"));
            super::print_account(&account);
            say!("{} events, {} violations", history.entries.len(), found.len());
            if let Some(reason) = incomplete {
                say!("INCOMPLETE: {reason}");
            }
            ExitCode::from(code)
        }
    }
}
