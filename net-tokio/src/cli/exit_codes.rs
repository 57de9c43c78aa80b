//! The exit codes, with the descriptions that `--help` and the manual show.

/// Exit code for any failure that has no specific code.
pub const EXIT_FAILURE: u8 = 1;
/// Exit code for an invalid command line or configuration.
pub const EXIT_CONFIG: u8 = 2;
/// Exit code when an address is in use or cannot be bound.
pub const EXIT_ADDRESS: u8 = 3;
/// Exit code when the data directory is locked by another process or is unusable.
pub const EXIT_DATA_DIR: u8 = 4;
/// Exit code when `torture` finds a violated guarantee.
pub const EXIT_VIOLATION: u8 = 5;
/// Exit code when `check` finds damage, or `repair` finds damage that it cannot repair.
pub const EXIT_DAMAGE: u8 = 6;
/// Exit code when a second signal forces an immediate exit.
pub const EXIT_SECOND_SIGNAL: u8 = 130;

// The codes of a rehearsal match the simulator's.
pub(super) const EXIT_FAILED: u8 = 127;
pub(super) const EXIT_HUNG: u8 = 128;
pub(super) const EXIT_WRONG_OUTPUT: u8 = 129;

/// An exit code and its description.
pub(super) struct DescribedCode {
    pub(super) code: u8,
    pub(super) meaning: &'static str,
}

const fn describe(code: u8, meaning: &'static str) -> DescribedCode {
    DescribedCode { code, meaning }
}

/// The exit codes of all subcommands.
pub(super) const ALL: [DescribedCode; 11] = [
    describe(0, "The command succeeded, or the broker shut down cleanly."),
    describe(
        EXIT_FAILURE,
        "Another failure, such as damage that prevents a clustered broker from starting.",
    ),
    describe(EXIT_CONFIG, "The command line or the configuration is invalid."),
    describe(EXIT_ADDRESS, "A listen address is in use or cannot be bound."),
    describe(
        EXIT_DATA_DIR,
        "A data directory is in use, unusable or too damaged for a standalone broker, a source is missing, or a destination is not empty.",
    ),
    describe(EXIT_VIOLATION, "`torture` found a violation."),
    describe(EXIT_DAMAGE, "`check` found damage, or `repair` found damage that it cannot repair."),
    describe(EXIT_FAILED, "`rehearse`: the program failed."),
    describe(EXIT_HUNG, "`rehearse`: the program hung."),
    describe(EXIT_WRONG_OUTPUT, "`rehearse`: the output is wrong, or the check command failed."),
    describe(EXIT_SECOND_SIGNAL, "A second signal forced an immediate exit."),
];

/// The exit codes of `verdict rehearse`.
pub(super) const OF_REHEARSE: [DescribedCode; 7] = [
    describe(0, "No violation was found."),
    describe(
        EXIT_FAILURE,
        "An error stopped the rehearsal, there was nothing to check, or no fault had an effect.",
    ),
    describe(EXIT_CONFIG, "An option or an input file is invalid."),
    describe(EXIT_FAILED, "The program failed."),
    describe(EXIT_HUNG, "The program hung."),
    describe(
        EXIT_WRONG_OUTPUT,
        "The output does not meet the expectation, or the check command failed.",
    ),
    describe(EXIT_SECOND_SIGNAL, "A second signal forced an immediate exit."),
];

/// Formats the section of `--help` that lists these codes.
pub(super) fn help(codes: &[DescribedCode]) -> String {
    let lines: String =
        codes.iter().map(|it| format!("\n  {:>3}  {}", it.code, it.meaning)).collect();
    format!("Exit codes:{lines}")
}
