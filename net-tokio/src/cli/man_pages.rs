//! `verdict manuals`: man pages and shell completions, made from the command line itself.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use clap::{Args, CommandFactory};
use clap_complete::Shell;

use super::{Cli, EXIT_FAILURE, Failure};

/// Where shells look for completions below a prefix such as `/usr` or `~/.local`.
const COMPLETIONS: [(Shell, &str); 3] = [
    (Shell::Bash, "share/bash-completion/completions/verdict"),
    (Shell::Zsh, "share/zsh/site-functions/_verdict"),
    (Shell::Fish, "share/fish/vendor_completions.d/verdict.fish"),
];

#[derive(Debug, Args)]
pub(super) struct Options {
    /// Folder that has `share`, as /usr/local and ~/.local do; made when absent
    #[arg(value_name = "PREFIX")]
    prefix: PathBuf,
}

pub(super) fn run(Options { prefix }: Options) -> Result<(), Failure> {
    write(&prefix)
        .map_err(|error| Failure::new(EXIT_FAILURE, format_args!("{}: {error}", prefix.display())))
}

fn write(prefix: &Path) -> io::Result<()> {
    let mut command = Cli::command();
    for (shell, place) in COMPLETIONS {
        let file = prefix.join(place);
        file.parent().map_or(Ok(()), fs::create_dir_all)?;
        clap_complete::generate(shell, &mut command, "verdict", &mut File::create(file)?);
    }
    let pages = prefix.join("share/man/man1");
    fs::create_dir_all(&pages)?;
    // The pages of `verdict help VERB` would say what those of the verbs do.
    clap_mangen::generate_to(Cli::command().disable_help_subcommand(true), pages)
}
