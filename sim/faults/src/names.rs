//! Finds the fault that a user has named.

use crate::{Fault, Message, Tool};

/// A fault whose name begins a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Spelled<'a> {
    /// The fault.
    pub fault: Fault,
    /// The rest of the text.
    pub arguments: &'a str,
}

/// The reason why a text names no fault of a tool.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    /// No tool has this name.
    #[error("unknown fault; expected one of: {}", .0.names().collect::<Vec<_>>().join(", "))]
    Unknown(Tool),
    /// Only other tools can inject the fault.
    #[error("{0} cannot inject `{name}`; it is available in: {tools}", name = .1.name(), tools = .1.tool_list())]
    Unsupported(Tool, Fault),
    /// The text has a former name from another tool.
    #[error("the name of this fault is `{}`", .0.name())]
    Renamed(Fault),
    /// The fault is for a message in this direction.
    #[error("this fault applies only to {0}")]
    WrongMessage(Message),
}

impl Tool {
    /// Returns the names of the faults that this tool can inject.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        Fault::ALL.iter().filter_map(move |fault| fault.spellings(self).next())
    }

    /// Returns the faults that a text may name. Only a former name can stand for several.
    ///
    /// # Errors
    /// Fails if there is none.
    pub fn candidates(self, text: &str) -> Result<Vec<Spelled<'_>>, NameError> {
        let found: Vec<_> =
            Fault::ALL.iter().filter_map(|fault| fault.spelled(self, text)).collect();
        if !found.is_empty() {
            return Ok(found);
        }
        for &fault in Fault::ALL {
            if fault.row().tools.iter().any(|(tool, _)| fault.spelled(*tool, text).is_some()) {
                if fault.is_in(self) {
                    return Err(NameError::Renamed(fault));
                }
                return Err(NameError::Unsupported(self, fault));
            }
        }
        Err(NameError::Unknown(self))
    }

    /// Returns the fault that a text names, given the direction of the message that triggers it.
    ///
    /// # Errors
    /// Fails if there is none, or if it is for another message.
    pub fn resolve(self, text: &str, message: Option<Message>) -> Result<Spelled<'_>, NameError> {
        let mut error = NameError::Unknown(self);
        for candidate in self.candidates(text)? {
            match candidate.fault.row().message {
                Some(needed) if Some(needed) != message => error = NameError::WrongMessage(needed),
                _ => return Ok(candidate),
            }
        }
        Err(error)
    }
}

impl Fault {
    /// Returns the name in every tool.
    #[must_use]
    pub const fn name(self) -> &'static str {
        self.row().name
    }

    /// Returns whether a tool can inject this fault.
    #[must_use]
    pub fn is_in(self, tool: Tool) -> bool {
        self.spellings(tool).next().is_some()
    }

    /// Returns the name and then the former names, or nothing if the tool cannot inject this fault.
    pub fn spellings(self, tool: Tool) -> impl Iterator<Item = &'static str> {
        let applies = |listed| listed == tool || (listed == Tool::Kit && tool == Tool::Rehearse);
        let entry = self.row().tools.iter().find(|(listed, _)| applies(*listed));
        entry.into_iter().flat_map(move |(_, former)| {
            [self.name()].into_iter().chain(former.split_terminator(", "))
        })
    }

    fn spelled(self, tool: Tool, text: &str) -> Option<Spelled<'_>> {
        self.spellings(tool).find_map(|name| {
            let rest = text.strip_prefix(name)?;
            let arguments = if rest.is_empty() { rest } else { rest.strip_prefix(' ')? };
            Some(Spelled { fault: self, arguments })
        })
    }

    pub(crate) fn tool_list(self) -> String {
        let tools: Vec<_> = self.row().tools.iter().map(|(tool, _)| tool.to_string()).collect();
        tools.join(", ")
    }
}
