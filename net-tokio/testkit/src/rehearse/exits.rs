//! Finds the processes that a fault has made fail, and the error with which each ended.

use std::collections::BTreeSet;

use super::process::{ProcessEvent, ProcessEventKind, ProcessNumber, ProcessRole};

/// The words by which a line of output is taken for an error, in lower case.
const ERROR_WORDS: [&str; 5] = ["error", "exception", "fatal", "panic", "fail"];

/// A process of the program that has failed by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Exit {
    pub(super) process: ProcessNumber,
    pub(super) status: String,
    /// The last error in its output, which is redacted.
    pub(super) error: Option<String>,
}

impl std::fmt::Display for Exit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "process {} ended with {}", self.process, self.status)?;
        self.error.iter().try_for_each(|error| write!(f, ": {error}"))
    }
}

pub(super) fn exits(events: &[ProcessEvent]) -> Vec<Exit> {
    let mut stopped = BTreeSet::new();
    let mut exits = Vec::new();
    for event in events {
        let ProcessRole::Program(process) = event.role else { continue };
        match &event.kind {
            ProcessEventKind::Terminated => _ = stopped.insert(process),
            ProcessEventKind::Exited(status)
                if !status.success() && !stopped.contains(&process) =>
            {
                let error = last_error(events, event.role);
                exits.push(Exit { process, status: status.to_string(), error });
            }
            _ => {}
        }
    }
    exits
}

/// A stack trace follows the error in most languages, and its lines are indented.
fn last_error(events: &[ProcessEvent], role: ProcessRole) -> Option<String> {
    let own = events.iter().rev().filter(|event| event.role == role);
    let mut lines = own.filter_map(|event| match &event.kind {
        ProcessEventKind::Line(line) if !line.is_empty() => Some(line),
        _ => None,
    });
    let is_error = |line: &&String| {
        let line = line.to_lowercase();
        !line.starts_with(char::is_whitespace) && ERROR_WORDS.iter().any(|word| line.contains(word))
    };
    lines.clone().find(is_error).or_else(|| lines.next()).cloned()
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;
    use std::process::ExitStatus;

    use super::*;

    fn exits_after(kinds: impl IntoIterator<Item = ProcessEventKind>) -> Vec<Exit> {
        let kinds = kinds.into_iter().chain([ProcessEventKind::Exited(ExitStatus::from_raw(256))]);
        let event = |kind| ProcessEvent { at_us: 0, role: ProcessRole::Program(1), kind };
        exits(&kinds.map(event).collect::<Vec<_>>())
    }

    #[test]
    fn error_is_found_before_or_after_its_stack_trace() {
        for (output, error) in [
            ("Traceback:\n  raise error\nKafkaException: fenced", "KafkaException: fenced"),
            ("ok\nTypeError: x\n    at onError (a.js)\n}\n\nNode.js v26", "TypeError: x"),
            ("panic: lost\n\ngoroutine 1:\nmain.main()\n\tmain.go:3", "panic: lost"),
            ("starting\ngiving up\n", "giving up"),
        ] {
            let lines = output.split('\n').map(|line| ProcessEventKind::Line(line.to_owned()));
            assert_eq!(exits_after(lines)[0].error.as_deref(), Some(error));
        }
    }

    #[test]
    fn exit_that_the_rehearsal_asked_for_is_not_listed() {
        assert_eq!(exits_after([ProcessEventKind::Terminated]), []);
    }
}
