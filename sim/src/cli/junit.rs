//! Formats results as JUnit XML.

use std::io;

use quick_xml::Writer;
use quick_xml::events::{BytesDecl, BytesText, Event};

use super::results::{Problem, Results, Status, TestCase};

/// Returns the XML document. A failed case is a `<failure>`, and an incomplete one is an `<error>`,
/// because CI systems treat `<skipped>` as a success.
pub(super) fn render(results: &Results) -> io::Result<Vec<u8>> {
    let count = |status| results.cases.iter().filter(|case| case.status == status).count();
    let suite = format!("verdict-sim {}", results.command);
    let totals = [
        ("name", suite.clone()),
        ("tests", results.cases.len().to_string()),
        ("failures", count(Status::Failed).to_string()),
        ("errors", count(Status::Incomplete).to_string()),
        ("time", format!("{:.3}", results.cases.iter().map(|case| case.seconds).sum::<f64>())),
    ];
    let totals = || totals.iter().map(|(name, value)| (*name, value.as_str()));
    let mut writer = Writer::new_with_indent(Vec::new(), b' ', 2);
    writer.write_event(Event::Decl(BytesDecl::new("1.0", Some("UTF-8"), None)))?;
    writer.create_element("testsuites").with_attributes(totals()).write_inner_content(
        |writer| {
            let element = writer.create_element("testsuite").with_attributes(totals());
            element.write_inner_content(|writer| {
                results.cases.iter().try_for_each(|case| write_case(writer, &suite, case))
            })?;
            Ok(())
        },
    )?;
    Ok(writer.into_inner())
}

fn write_case(writer: &mut Writer<Vec<u8>>, suite: &str, case: &TestCase) -> io::Result<()> {
    let element = writer.create_element("testcase").with_attributes([
        ("name", xml_text(&case.name).as_str()),
        ("classname", suite),
        ("time", &format!("{:.3}", case.seconds)),
    ]);
    if case.problem.is_none() && case.broker.is_none() {
        return element.write_empty().map(drop);
    }
    element.write_inner_content(|writer| {
        if let Some(problem) = &case.problem {
            write_problem(writer, case, problem)?;
        }
        if let Some(broker) = &case.broker {
            let text = format!("broker: {broker}");
            writer.create_element("system-out").write_text_content(BytesText::new(&text))?;
        }
        Ok(())
    })?;
    Ok(())
}

fn write_problem(
    writer: &mut Writer<Vec<u8>>,
    case: &TestCase,
    problem: &Problem,
) -> io::Result<()> {
    let message = xml_text(&problem.message);
    let details = match &case.reproduce {
        Some(command) => format!("{message}\n\nTo reproduce: {}", xml_text(command)),
        None => message.clone(),
    };
    writer
        .create_element(if case.status == Status::Failed { "failure" } else { "error" })
        .with_attribute(("type", problem.kind.as_str()))
        .with_attribute(("message", message.lines().next().unwrap_or_default()))
        .write_text_content(BytesText::new(&details))
        .map(drop)
}

/// Replaces the characters that XML 1.0 cannot contain, not even as references.
fn xml_text(text: &str) -> String {
    let is_forbidden = |c| matches!(c, '\0'..='\x08' | '\x0b' | '\x0c' | '\x0e'..='\x1f' | '\u{fffe}' | '\u{ffff}');
    text.replace(is_forbidden, "\u{fffd}")
}
