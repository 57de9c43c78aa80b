//! Formats results as JUnit XML.

use std::io;
use std::time::Duration;

use quick_junit::{NonSuccessKind, Report, TestCaseStatus, TestSuite};
use verdict_core::printable::escape;

use super::results::{Results, Status, TestCase};

/// Returns the XML document.
pub(super) fn render(results: &Results) -> io::Result<Vec<u8>> {
    let name = format!("verdict-sim {}", results.command);
    let time = Duration::from_secs_f64(results.cases.iter().map(|case| case.seconds).sum());
    let mut suite = TestSuite::new(&name);
    for case in &results.cases {
        let mut element = quick_junit::TestCase::new(escape(&case.name), status(case));
        element.set_classname(&name).set_time(Duration::from_secs_f64(case.seconds));
        if let Some(broker) = &case.broker {
            element.set_system_out(format!("broker: {broker}"));
        }
        suite.add_test_case(element);
    }
    suite.set_time(time);
    let xml = Report::new(&name).set_time(time).add_test_suite(suite).to_string();
    xml.map(String::into_bytes).map_err(io::Error::other)
}

/// An incomplete case is an `<error>`, because CI systems treat `<skipped>` as a success.
fn status(case: &TestCase) -> TestCaseStatus {
    let Some(problem) = &case.problem else { return TestCaseStatus::success() };
    let is_failed = case.status == Status::Failed;
    let kind = if is_failed { NonSuccessKind::Failure } else { NonSuccessKind::Error };
    let reproduce = case.reproduce.as_ref().map(|command| format!("\n\nTo reproduce: {command}"));
    let mut status = TestCaseStatus::non_success(kind);
    status
        .set_type(problem.kind.as_str())
        .set_message(problem.message.lines().next().unwrap_or_default())
        .set_description(problem.message.clone() + &reproduce.unwrap_or_default());
    status
}
