//! The `verdict manuals` subcommand, which generates man pages and shell completions from the
//! command-line definition.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use clap::{Args, CommandFactory};
use clap_complete::Shell;

use super::{Cli, CliError, EXIT_FAILURE};

/// The completion file of each shell, relative to a prefix such as `/usr` or `~/.local`.
const COMPLETIONS: [(Shell, &str); 3] = [
    (Shell::Bash, "share/bash-completion/completions/verdict"),
    (Shell::Zsh, "share/zsh/site-functions/_verdict"),
    (Shell::Fish, "share/fish/vendor_completions.d/verdict.fish"),
];

#[derive(Debug, Args)]
pub(super) struct Options {
    /// Installation prefix, such as /usr/local or ~/.local. Files are written to PREFIX/share,
    /// which is created if necessary
    #[arg(value_name = "PREFIX")]
    prefix: PathBuf,
}

pub(super) fn run(Options { prefix }: Options) -> Result<(), CliError> {
    write(&prefix).map_err(|error| {
        CliError::new(
            EXIT_FAILURE,
            format_args!(
                "failed to write man pages and completions to {}: {error}",
                prefix.display()
            ),
        )
    })
}

fn write(prefix: &Path) -> io::Result<()> {
    let mut command = Cli::command();
    for (shell, relative_path) in COMPLETIONS {
        let file = prefix.join(relative_path);
        file.parent().map_or(Ok(()), fs::create_dir_all)?;
        clap_complete::generate(shell, &mut command, "verdict", &mut File::create(file)?);
    }
    let pages = prefix.join("share/man/man1");
    fs::create_dir_all(&pages)?;
    // Pages for `verdict help SUBCOMMAND` would duplicate those of the subcommands.
    clap_mangen::generate_to(Cli::command().disable_help_subcommand(true), pages)
}
