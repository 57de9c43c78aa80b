//! The `verdict` command.

use std::process::ExitCode;

/// The broker often allocates on one thread and frees on another, and keeps long-lived buffers of
/// many sizes. With this workload mimalloc uses a fraction of the memory of the system allocator
/// and is faster (docs/manual/performance.md).
#[cfg(not(madsim))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[cfg(not(madsim))]
fn main() -> ExitCode {
    // Reading the commit here keeps a new commit from rebuilding the libraries.
    let commit = git_version::git_version!(
        args = ["--always", "--dirty", "--exclude=*"],
        fallback = "unknown"
    );
    verdict_net_tokio::cli::main_with_version(format!("{} ({commit})", env!("CARGO_PKG_VERSION")))
}

/// `madsim` builds have no command line. Their tests call the library directly.
#[cfg(madsim)]
fn main() -> ExitCode {
    ExitCode::FAILURE
}
