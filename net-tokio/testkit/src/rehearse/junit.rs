//! Formats the result of a rehearsal as JUnit XML, with one test case per run.

use std::io;

use quick_junit::{NonSuccessKind, Report, TestCase, TestCaseStatus, TestSuite};
use verdict_core::printable::escape;

use super::descriptions::describe_faults;
use super::report::{RehearsalReport, RunStatus};

const SUITE: &str = "verdict rehearse";

impl RehearsalReport {
    /// Returns the XML document.
    ///
    /// # Errors
    /// Fails only if the XML writer does.
    pub fn junit(&self) -> io::Result<Vec<u8>> {
        let mut suite = TestSuite::new(SUITE);
        suite.add_property(("fault_points_left_out", self.left_out().to_string().as_str()));
        for run in &self.runs {
            let status = match &run.status {
                RunStatus::Passed => TestCaseStatus::success(),
                RunStatus::Skipped(reason) => described(TestCaseStatus::skipped(), reason),
                RunStatus::Failed(index) => {
                    let violation = self.violations.get(*index);
                    let text = violation.map(|it| format!("{}\n{}", it.title, it.details()));
                    let failure = TestCaseStatus::non_success(NonSuccessKind::Failure);
                    described(failure, &text.unwrap_or_default())
                }
            };
            let mut case = TestCase::new(escape(&describe_faults(&run.faults)), status);
            case.set_classname(SUITE).set_time(run.duration);
            if !run.describe_exits().is_empty() {
                case.set_system_out(run.describe_exits().join("\n"));
            }
            suite.add_test_case(case);
        }
        if let Some(error) = &self.error {
            let status = TestCaseStatus::non_success(NonSuccessKind::Error);
            let mut case = TestCase::new("the rehearsal", described(status, &error.to_string()));
            case.set_classname(SUITE);
            suite.add_test_case(case);
        }
        let xml = Report::new(SUITE).add_test_suite(suite).to_string();
        xml.map(String::into_bytes).map_err(io::Error::other)
    }
}

fn described(mut status: TestCaseStatus, text: &str) -> TestCaseStatus {
    status.set_message(text.lines().next().unwrap_or_default()).set_description(text);
    status
}
