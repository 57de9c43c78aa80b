//! A single run: starts an empty broker, runs the program, and checks the result.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::action::ServiceAction;
use super::action::dependency_of;
use super::baseline::Baseline;
use super::broker::{CommandSpec, RunBroker};
use super::error::RunError;
use super::outcome::{BrokerSnapshot, RunOutcome, RunResult};
use super::plan::{Expectation, RehearsalPlan};
use super::process::{Process, ProcessLog};
use super::process::{ProcessRole, last_lines};
use super::service::{Service, ServiceRun};
use super::traffic::FiredFault;
use super::violation::SKIPPED_INPUT_ADVICE;
use super::work_dir::WorkDir;
use super::{command, descriptions, input};

use crate::fault_injection::{BadFault, Fault};

/// The default timeout of the run without faults, and of the setup and check commands.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(600);
/// The number of lines that are shown of a failed setup or check command.
const SHOWN_LINES: usize = 20;
/// The time that a dependency has to accept connections, unless `--hang` is given.
const DEPENDENCY_TIMEOUT: Duration = Duration::from_secs(60);
const DEPENDENCY_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The time that a companion has to exit after SIGTERM.
const COMPANION_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

struct Run<'a> {
    plan: &'a RehearsalPlan,
    baseline: Option<&'a Baseline>,
    companions: Vec<Process>,
    broker: RunBroker,
    /// The working directory in service mode.
    work_dir: Option<WorkDir>,
}

/// Performs the first run, which has no faults. `log` shows its output even if it is cancelled.
///
/// If the program skips its input, the run is repeated with committed offsets at the start.
pub(super) async fn run_first(
    plan: &RehearsalPlan,
    log: &mut Option<ProcessLog>,
) -> Result<RunResult, RunError> {
    let mut preset_topics = Vec::new();
    loop {
        let (mut run, fired) = Run::start(plan, None).await?;
        *log = Some(run.broker.log.clone());
        run.broker.traffic().preset_topics.clone_from(&preset_topics);
        let result = execute(&mut run, &[], fired).await;
        let has_skipped = run.broker.traffic().has_started_at_end(&plan.preloaded_topics());
        run.stop().await?;
        if !has_skipped {
            return result;
        }
        if !preset_topics.is_empty() {
            // A program that passes has chosen its start offsets itself.
            let result = result?;
            return match result.outcome {
                RunOutcome::Passed => Ok(result),
                _ => Err(RunError::NothingToCheck(SKIPPED_INPUT_ADVICE.to_owned())),
            };
        }
        preset_topics = plan.preloaded_topics();
    }
}

/// Runs the program under the given faults.
pub(super) async fn run(
    plan: &RehearsalPlan,
    faults: &[Fault],
    baseline: &Baseline,
) -> Result<RunResult, RunError> {
    let (mut run, fired) = Run::start(plan, Some(baseline)).await?;
    run.broker.traffic().preset_topics.clone_from(&baseline.preset_topics);
    let result = execute(&mut run, faults, fired).await;
    run.stop().await?;
    result
}

async fn execute(
    run: &mut Run<'_>,
    faults: &[Fault],
    fired: mpsc::UnboundedReceiver<FiredFault>,
) -> Result<RunResult, RunError> {
    let started = Instant::now();
    run.start_companions().await?;
    let Run { plan, baseline, ref broker, .. } = *run;
    let input_fault =
        faults.iter().filter_map(ServiceAction::of).find(|action| action.concerns_input());
    let open_input = input::load(plan, broker.address(), input_fault).await?;
    let setup_failure = run.shell(ProcessRole::Setup, plan.setup_command.as_ref()).await?;
    if let Some((problem, output)) = setup_failure {
        return Err(RunError::Setup(format!("{problem}:\n{output}")));
    }
    let registered = run.register(faults)?;
    let hang_timeout =
        baseline.map_or(plan.hang_timeout.unwrap_or(DEFAULT_TIMEOUT), |it| it.hang_timeout);
    let (end, ineffective) = match plan.service.as_ref().zip(run.work_dir.as_ref()) {
        Some((service, work_dir)) => {
            let context = ServiceRun {
                plan,
                service,
                baseline,
                broker,
                work_dir,
                faults: &registered,
                hang_timeout,
            };
            Service::new(context, open_input).supervise(fired).await?
        }
        None => command::run(plan, broker, &registered, hang_timeout).await?,
    };
    let mut lack_of_effect = None;
    for (number, fault) in &registered {
        let reason = ineffective.get(number).copied().or(broker.lack_of_effect(*number, fault));
        let Some(reason) = reason else { continue };
        lack_of_effect = Some(match faults {
            [_] => reason.to_owned(),
            _ => format!("{reason} ({})", descriptions::describe_fault(fault)),
        });
        break;
    }
    let (events, _) = broker.injector.events(0);
    let mut traffic = broker.traffic().clone();
    traffic.exchanges.clone_from(&broker.dependencies.state().exchanges);
    let snapshot = broker.settle().await?;
    let outcome = run.classify(end, &snapshot).await?;
    let process_events = broker.log.events();
    Ok(RunResult {
        outcome,
        lack_of_effect,
        duration: started.elapsed(),
        events,
        process_events,
        traffic,
        snapshot,
    })
}

impl<'a> Run<'a> {
    async fn start(
        plan: &'a RehearsalPlan,
        baseline: Option<&'a Baseline>,
    ) -> Result<(Self, mpsc::UnboundedReceiver<FiredFault>), RunError> {
        let (broker, fired) = RunBroker::start(plan).await?;
        let work_dir = match plan.service {
            Some(_) => Some(WorkDir::new(&plan.directory).map_err(RunError::WorkDir)?),
            None => None,
        };
        Ok((Self { plan, baseline, companions: Vec::new(), broker, work_dir }, fired))
    }

    /// Starts the companions, and waits until all dependencies accept connections.
    async fn start_companions(&mut self) -> Result<(), RunError> {
        for (index, script) in self.plan.companions().into_iter().enumerate() {
            self.companions.push(self.launch_shell(ProcessRole::Companion(index + 1), script)?);
        }
        let deadline = Instant::now() + self.plan.hang_timeout.unwrap_or(DEPENDENCY_TIMEOUT);
        for (name, address) in &self.broker.dependencies.addresses {
            while let Err(error) = TcpStream::connect(address).await {
                let is_starting = !self.companions.is_empty()
                    && !self.companions.iter_mut().any(Process::has_exited);
                if !is_starting || Instant::now() > deadline {
                    return Err(RunError::NothingToCheck(format!(
                        "failed to connect to dependency {name} at {address}: {error}"
                    )));
                }
                tokio::time::sleep(DEPENDENCY_POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// Stops the companions and the broker. Fails if a companion has exited by itself, because the
    /// run then says nothing about the program.
    async fn stop(mut self) -> Result<(), RunError> {
        let exited = self.companions.iter_mut().position(Process::has_exited);
        self.companions.iter().for_each(Process::request_exit);
        for companion in self.companions {
            companion.wait_for_group(COMPANION_SHUTDOWN_TIMEOUT).await;
        }
        let events = self.broker.log.events();
        self.broker.stop().await;
        let Some(index) = exited else { return Ok(()) };
        let role = ProcessRole::Companion(index + 1);
        let output = last_lines(&events, SHOWN_LINES, |of| of == role);
        Err(RunError::NothingToCheck(format!(
            "{role} exited during the run; it must keep running in the foreground:\n{output}"
        )))
    }

    fn launch_shell(&self, role: ProcessRole, script: &str) -> Result<Process, RunError> {
        let words = ["sh".to_owned(), "-c".to_owned(), script.to_owned()];
        if let Some(work_dir) = &self.work_dir
            && let Some(service) = &self.plan.service
        {
            work_dir
                .provide(service.links.iter().chain(words.last()))
                .map_err(RunError::WorkDir)?;
        }
        let directory = self.work_dir.as_ref().map_or(&*self.plan.directory, WorkDir::path);
        self.broker.launch(self.plan, CommandSpec { role, words: &words, listener: 0, directory })
    }

    /// Registers the faults, and returns them by number.
    fn register<'f>(&self, faults: &'f [Fault]) -> Result<BTreeMap<u64, &'f Fault>, BadFault> {
        let mut registered = BTreeMap::new();
        let (at_dependencies, at_broker): (Vec<&Fault>, Vec<&Fault>) =
            faults.iter().partition(|fault| dependency_of(fault).is_some());
        for fault in at_broker {
            let number = if ServiceAction::of(fault).is_none() {
                self.broker.injector.fault(fault)?
            } else if self.plan.service.is_some() {
                self.broker.injector.observer_fault(fault)?
            } else {
                return Err(BadFault(format!("action `{}` requires --service", fault.act)));
            };
            registered.insert(number, fault);
        }
        for fault in at_dependencies {
            let number = registered.last_key_value().map_or(1, |(last, _)| last + 1);
            self.broker.dependencies.state().pending_faults.insert(number, fault.clone());
            registered.insert(number, fault);
        }
        Ok(registered)
    }

    /// Runs the setup or check command, if there is one. Returns the problem and the output if it fails.
    async fn shell(
        &self,
        role: ProcessRole,
        script: Option<&String>,
    ) -> Result<Option<(String, String)>, RunError> {
        let Some(script) = script else { return Ok(None) };
        let process = self.launch_shell(role, script)?;
        let limit = self.plan.hang_timeout.unwrap_or(DEFAULT_TIMEOUT);
        let problem = match process.wait(limit).await {
            Some(status) if status.success() => return Ok(None),
            Some(status) => format!("failed with {status}"),
            None => format!("did not finish within {} s", limit.as_secs()),
        };
        Ok(Some((problem, last_lines(&self.broker.log.events(), SHOWN_LINES, |of| of == role))))
    }

    /// Returns the most severe outcome that applies. Missing output is a violation only if the
    /// program has finished.
    async fn classify(
        &self,
        end: RunOutcome,
        snapshot: &BrokerSnapshot,
    ) -> Result<RunOutcome, RunError> {
        let plan = self.plan;
        let mut mismatches = plan.mismatches(snapshot, self.baseline.map(|it| &it.snapshot));
        // A service is restarted instead, which shows whether it processes the records again.
        if let Some(baseline) = self.baseline
            && plan.service.is_none()
            && plan.expectation == Expectation::ExactlyOnce
        {
            let mut offsets = snapshot.offsets.clone();
            offsets.retain(|group, _| baseline.groups.contains(group));
            mismatches.extend(plan.check.offsets_behind(&snapshot.records, &offsets));
        }
        if self.baseline.is_none() && end == RunOutcome::Passed {
            self.require_coverage(snapshot, mismatches.is_empty()).await?;
        }
        if end != RunOutcome::Passed {
            mismatches.retain(|mismatch| !mismatch.is_incomplete());
        }
        if !mismatches.is_empty() {
            return Ok(RunOutcome::Violated(mismatches));
        }
        if end != RunOutcome::Passed {
            return Ok(end);
        }
        Ok(match self.shell(ProcessRole::Check, plan.check_command.as_ref()).await? {
            Some((problem, output)) => RunOutcome::CheckFailed(problem, output),
            None => RunOutcome::Passed,
        })
    }

    /// Fails if the topics of the run without faults leave nothing to compare.
    async fn require_coverage(
        &self,
        snapshot: &BrokerSnapshot,
        has_passed: bool,
    ) -> Result<(), RunError> {
        let check = &self.plan.check;
        let has_records =
            |topics| snapshot.records.iter().any(|it| it.is_committed() && it.is_in(topics));
        let reason = if !check.from.is_empty() && !has_records(&check.from) {
            let topics = check.from.join(" and ");
            Some(format!(
                "nothing to check: {topics} had no committed records; load them with --input, or let the command produce them"
            ))
        } else if !has_passed {
            None
        } else if !check.to.is_empty() && !has_records(&check.to) {
            Some(format!(
                "nothing to check: the run without faults wrote no record to {}",
                check.to.join(" or ")
            ))
        } else {
            let topics = self.broker.topics().await?;
            let unknown =
                check.from.iter().chain(&check.to).find(|topic| !topics.contains_key(*topic));
            unknown.map(|topic| format!("nothing to check: topic {topic} does not exist"))
        };
        let Some(mut reason) = reason else { return Ok(()) };
        let is_program = |role| matches!(role, ProcessRole::Program(_));
        let output = last_lines(&self.broker.log.events(), SHOWN_LINES, is_program);
        for line in output.lines() {
            reason += &format!("\n  | {line}");
        }
        Err(RunError::NothingToCheck(reason))
    }
}
