//! `verdict-sim`: explores seeds, replays scenarios and saved runs, and shrinks failures.

mod cli;

use std::process::ExitCode;

/// A run makes millions of small allocations, so the allocator's speed matters.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    cli::main()
}
