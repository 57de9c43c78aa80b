//! Formats the result of a rehearsal as JUnit XML, with one test case per run.

use std::io;

use quick_xml::Writer;
use quick_xml::events::{BytesDecl, BytesText, Event};
use verdict_core::printable::escape;

use super::descriptions::describe_faults;
use super::report::{RehearsalReport, RunStatus};

const SUITE: &str = "verdict rehearse";

struct TestCase {
    name: String,
    seconds: f64,
    /// The element for a run that did not pass, and its text.
    problem: Option<(&'static str, String)>,
}

impl RehearsalReport {
    /// Returns the XML document.
    ///
    /// # Errors
    /// Fails only if the XML writer does.
    pub fn junit(&self) -> io::Result<Vec<u8>> {
        let runs = self.runs.iter().map(|run| TestCase {
            name: escape(&describe_faults(&run.faults)),
            seconds: run.duration.as_secs_f64(),
            problem: match &run.status {
                RunStatus::Passed => None,
                RunStatus::Skipped(reason) => Some(("skipped", reason.clone())),
                RunStatus::Failed(index) => self
                    .violations
                    .get(*index)
                    .map(|it| ("failure", format!("{}\n{}", it.title, it.details()))),
            },
        });
        let error = self.error.iter().map(|error| TestCase {
            name: "the rehearsal".to_owned(),
            seconds: 0.0,
            problem: Some(("error", error.to_string())),
        });
        let cases: Vec<TestCase> = runs.chain(error).collect();
        let count = |element| {
            cases
                .iter()
                .filter(|case| case.problem.as_ref().is_some_and(|it| it.0 == element))
                .count()
                .to_string()
        };
        let totals = [
            ("name", SUITE.to_owned()),
            ("tests", cases.len().to_string()),
            ("failures", count("failure")),
            ("errors", count("error")),
            ("skipped", count("skipped")),
        ];
        let totals = || totals.iter().map(|(name, value)| (*name, value.as_str()));
        let mut writer = Writer::new_with_indent(Vec::new(), b' ', 2);
        writer.write_event(Event::Decl(BytesDecl::new("1.0", Some("UTF-8"), None)))?;
        writer.create_element("testsuites").with_attributes(totals()).write_inner_content(
            |writer| {
                let suite = writer.create_element("testsuite").with_attributes(totals());
                suite
                    .write_inner_content(|writer| {
                        cases.iter().try_for_each(|case| case.write(writer))
                    })
                    .map(drop)
            },
        )?;
        Ok(writer.into_inner())
    }
}

impl TestCase {
    fn write(&self, writer: &mut Writer<Vec<u8>>) -> io::Result<()> {
        let name = xml_text(&self.name);
        let time = format!("{:.3}", self.seconds);
        let case = writer.create_element("testcase").with_attributes([
            ("name", &*name),
            ("classname", SUITE),
            ("time", &time),
        ]);
        let Some((element, text)) = &self.problem else { return case.write_empty().map(drop) };
        let text = xml_text(text);
        let message = ("message", text.lines().next().unwrap_or_default());
        case.write_inner_content(|writer| {
            writer
                .create_element(*element)
                .with_attribute(message)
                .write_text_content(BytesText::new(&text))
                .map(drop)
        })?;
        Ok(())
    }
}

/// Replaces the characters that XML 1.0 cannot contain.
fn xml_text(text: &str) -> String {
    text.replace(
        |it: char| {
            (it.is_control() && !matches!(it, '\n' | '\t')) || matches!(it, '\u{fffe}' | '\u{ffff}')
        },
        "\u{fffd}",
    )
}
