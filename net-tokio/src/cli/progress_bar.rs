//! The progress bar of long-running subcommands. It is drawn on stderr, and only on a terminal.

use indicatif::{ProgressBar, ProgressStyle};
use verdict_core::damage::Progress;

/// Shows a bar while `work` runs, and erases it afterwards.
pub(super) fn with_progress<T>(label: &str, work: impl FnOnce(&mut dyn FnMut(Progress)) -> T) -> T {
    let template = format!("{label} [{{bar:30}}] {{bytes}} of {{total_bytes}}");
    let style = ProgressStyle::with_template(&template).expect("the template is valid");
    let bar = ProgressBar::no_length().with_style(style.progress_chars("# "));
    let result = work(&mut |Progress { done_bytes, total_bytes }| {
        bar.set_length(total_bytes);
        bar.set_position(done_bytes);
    });
    bar.finish_and_clear();
    result
}
