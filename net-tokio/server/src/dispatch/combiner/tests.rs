//! Tests of the combiner with a state machine that records its inputs.

use std::collections::VecDeque;
use std::os::unix::process::ExitStatusExt;
use std::pin::pin;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use super::*;

const SIGABRT: i32 = 6;
/// A generous timeout. An input that is not handled by then has been lost.
const TIMEOUT: Duration = Duration::from_secs(20);

/// An event with its sender's index, a sequence number and a reply channel.
struct Ping {
    from: usize,
    count: u32,
    pong: mpsc::Sender<u32>,
}

/// A state machine whose urgent inputs are strings. The input "over" stops it.
#[derive(Default)]
struct RecordingMachine {
    /// The inputs handled so far, in order.
    log: Arc<Mutex<Vec<String>>>,
    own: VecDeque<&'static str>,
    timeout: Option<u64>,
    due_ticks: u32,
    is_over: bool,
    /// The number of inputs to submit while the first input is being handled.
    meanwhile: Option<(Arc<Combiner<RecordingMachine>>, u32)>,
    last: Vec<u32>,
    is_driven: Arc<AtomicBool>,
}

impl StateMachine for RecordingMachine {
    type Urgent = &'static str;
    type Event = Ping;

    fn handle(&mut self, input: QueuedInput<&'static str, Ping>) {
        assert!(
            !self.is_driven.swap(true, Ordering::SeqCst),
            "two threads are driving at the same time"
        );
        match input {
            QueuedInput::Urgent("panic") => panic!("injected panic"),
            QueuedInput::Urgent(name) => {
                self.is_over = name == "over";
                self.record(name);
            }
            QueuedInput::Event(Ping { from, count, pong }) => {
                self.last.resize(self.last.len().max(from + 1), 0);
                assert_eq!(
                    count,
                    self.last[from] + 1,
                    "each sender's events arrive once and in order"
                );
                self.last[from] = count;
                self.record(&format!("{from}:{count}"));
                // Some tests do not wait for the reply.
                let _ = pong.send(count);
            }
        }
        if let Some((node, count)) = self.meanwhile.take() {
            for _ in 0..count {
                node.submit_urgent("meanwhile", 100).expect("combiner is open");
            }
        }
        self.is_driven.store(false, Ordering::SeqCst);
    }

    fn own(&mut self) -> Option<&'static str> {
        self.own.pop_front()
    }

    fn has_own(&self) -> bool {
        !self.own.is_empty()
    }

    fn tick_when_due(&mut self) -> bool {
        let due = self.due_ticks > 0;
        if due {
            self.due_ticks -= 1;
            self.record("tick");
        }
        due
    }

    fn next_timeout(&self) -> Option<Timestamp> {
        self.timeout.map(Timestamp)
    }

    fn is_over(&self) -> bool {
        self.is_over
    }
}

impl RecordingMachine {
    fn record(&self, what: &str) {
        self.log.lock().expect("lock is not poisoned").push(what.to_owned());
    }
}

type Log = Arc<Mutex<Vec<String>>>;

/// Returns a combiner with an idle state machine.
fn idle_combiner(
    capacity: usize,
    change: impl FnOnce(&mut RecordingMachine, &Arc<Combiner<RecordingMachine>>),
) -> IdleCombiner {
    let node = Arc::new(Combiner::new(capacity));
    let mut machine = RecordingMachine::default();
    let log = Arc::clone(&machine.log);
    change(&mut machine, &node);
    node.install(machine);
    assert!(!node.drive_as_owner(), "the state machine is running");
    IdleCombiner { node, log }
}

struct IdleCombiner {
    node: Arc<Combiner<RecordingMachine>>,
    log: Log,
}

impl IdleCombiner {
    fn log(&self) -> Vec<String> {
        std::mem::take(&mut *self.log.lock().expect("lock is not poisoned"))
    }

    /// Returns whether the owner was woken since the previous call.
    fn woke_owner(&self) -> bool {
        is_ready(self.node.woken())
    }
}

fn is_ready(future: impl Future) -> bool {
    matches!(pin!(future).poll(&mut Context::from_waker(Waker::noop())), Poll::Ready(_))
}

fn ping(from: usize, count: u32) -> Ping {
    Ping { from, count, pong: mpsc::channel().0 }
}

#[test]
fn submitter_drives_idle_machine_without_waking_owner() {
    let idle = idle_combiner(1, |_, _| {});
    assert!(is_ready(idle.node.submit(ping(0, 1), 1)));
    assert_eq!(idle.log(), ["0:1"]);
    assert!(!idle.woke_owner(), "an exactly sufficient budget does not wake the owner");
}

#[test]
fn current_driver_handles_inputs_submitted_concurrently() {
    let idle = idle_combiner(1, |machine, node| machine.meanwhile = Some((Arc::clone(node), 3)));
    idle.node.submit_urgent("first", 100).expect("combiner is open");
    assert_eq!(idle.log(), ["first", "meanwhile", "meanwhile", "meanwhile"]);
    assert!(!idle.woke_owner());
}

#[test]
fn owner_takes_over_when_budget_is_spent() {
    let idle = idle_combiner(9, |machine, node| machine.meanwhile = Some((Arc::clone(node), 2)));
    idle.node.submit_urgent("first", 2).expect("combiner is open");
    assert_eq!(idle.log(), ["first", "meanwhile"]);
    assert!(idle.woke_owner());
    assert!(is_ready(idle.node.submit(ping(0, 1), 100)));
    assert_eq!(idle.log(), [""; 0], "the owner is already the driver");
    assert!(!idle.woke_owner(), "the owner is woken only once");
    assert!(!idle.node.drive_as_owner());
    assert_eq!(idle.log(), ["meanwhile", "0:1"]);
    assert!(is_ready(idle.node.submit(ping(0, 2), 1)));
    assert_eq!(idle.log(), ["0:2"], "submitters drive again after the owner leaves");
}

#[test]
fn owner_takes_over_timers_that_stay_due() {
    let idle = idle_combiner(9, |_, _| {});
    idle.node.machine().as_mut().expect("state machine is installed").due_ticks = 5;
    idle.node.submit_urgent("first", 3).expect("combiner is open");
    assert_eq!(idle.log(), ["first", "tick", "tick"]);
    assert!(idle.woke_owner());
    assert!(!idle.node.drive_as_owner());
    assert_eq!(idle.log(), ["tick"; 3]);
}

#[test]
fn priority_is_internal_then_urgent_then_event_then_tick() {
    let node = Combiner::new(9);
    let machine =
        RecordingMachine { own: ["own"].into(), due_ticks: 1, ..RecordingMachine::default() };
    let log = Arc::clone(&machine.log);
    assert!(is_ready(node.submit(ping(0, 1), 100)));
    node.submit_urgent("urgent", 100).expect("combiner is open");
    node.install(machine);
    assert!(!node.drive_as_owner());
    assert_eq!(*log.lock().expect("lock is not poisoned"), ["own", "urgent", "0:1", "tick"]);
}

#[test]
fn owner_is_woken_only_for_an_earlier_timeout() {
    let idle = idle_combiner(9, |machine, _| machine.timeout = Some(100));
    assert_eq!(idle.node.alarm(), Some(Timestamp(100)));
    let set = |timeout| {
        idle.node.machine().as_mut().expect("state machine is installed").timeout = timeout;
        idle.node.submit_urgent("other timeout", 1).expect("combiner is open");
        idle.woke_owner()
    };
    assert!(!set(Some(100)));
    assert!(!set(Some(200)), "the owner reads a later timeout when it wakes up");
    assert!(!set(None));
    assert!(set(Some(50)));
    assert_eq!(idle.node.alarm(), Some(Timestamp(50)));
    idle.node.clear_alarm();
    assert!(set(Some(300)), "the owner has no alarm");
}

#[test]
fn submitter_resets_alarm_that_expired_while_it_drove() {
    let mut inbox: InputQueue<(), ()> = InputQueue::new();
    assert_eq!(inbox.leave(Some(Timestamp(100))), LeaveOutcome::Released);
    assert_eq!(inbox.push(QueuedInput::Event(())), PushOutcome::Drive);
    inbox.clear_alarm();
    assert!(!inbox.enter(), "a submitter is driving");
    assert!(inbox.next().is_some());
    assert_eq!(inbox.leave(Some(Timestamp(100))), LeaveOutcome::WakeOwner);
    assert!(inbox.enter());
}

#[test]
fn driver_keeps_driving_if_input_arrives_before_it_leaves() {
    let mut inbox: InputQueue<(), ()> = InputQueue::new();
    assert_eq!(inbox.leave(None), LeaveOutcome::Released);
    assert_eq!(inbox.push(QueuedInput::Event(())), PushOutcome::Drive);
    assert!(inbox.next().is_some());
    assert!(inbox.next().is_none(), "the driver is about to leave");
    assert_eq!(inbox.push(QueuedInput::Event(())), PushOutcome::Queued);
    assert_eq!(inbox.leave(None), LeaveOutcome::KeepDriving);
    assert!(inbox.next().is_some());
    assert_eq!(inbox.leave(None), LeaveOutcome::Released);
    assert_eq!(inbox.push_for_owner(QueuedInput::Urgent(())), PushOutcome::WakeOwner);
    assert_eq!(
        inbox.push(QueuedInput::Event(())),
        PushOutcome::Queued,
        "the owner is already being woken"
    );
}

#[test]
fn submit_waits_while_event_queue_is_full() {
    let node = Combiner::new(1);
    assert!(is_ready(node.submit(ping(0, 1), 100)));
    let mut second = pin!(node.submit(ping(0, 2), 100));
    assert!(!is_ready(second.as_mut()));
    let machine = RecordingMachine::default();
    let log = Arc::clone(&machine.log);
    node.install(machine);
    assert!(!node.drive_as_owner());
    assert_eq!(*log.lock().expect("lock is not poisoned"), ["0:1"]);
    assert!(is_ready(second), "the queue has capacity again");
    assert_eq!(*log.lock().expect("lock is not poisoned"), ["0:1", "0:2"]);
}

#[test]
fn owner_closes_stopped_machine_and_drops_queued_inputs() {
    let idle = idle_combiner(1, |machine, node| machine.meanwhile = Some((Arc::clone(node), 1)));
    idle.node.submit_urgent("over", 100).expect("combiner is open");
    assert_eq!(idle.log(), ["over"], "a stopped state machine receives no inputs");
    assert!(idle.woke_owner());
    let (pong, gone) = mpsc::channel();
    assert!(is_ready(idle.node.submit(Ping { from: 0, count: 1, pong }, 100)));
    let mut waits = pin!(idle.node.submit(ping(0, 2), 100));
    assert!(!is_ready(waits.as_mut()));
    assert!(idle.node.drive_as_owner(), "the state machine has stopped");
    idle.node.close();
    assert_eq!(gone.try_recv(), Err(mpsc::TryRecvError::Disconnected));
    assert!(is_ready(waits));
    assert_eq!(idle.node.submit_urgent("late", 100), Err(CombinerClosed));
    assert_eq!(idle.log(), [""; 0]);
}

/// Several threads submit events and wait for the replies, so the driver changes constantly. No
/// event may be lost, duplicated or reordered, with any budget.
#[test]
fn concurrent_inputs_are_handled_once_and_in_order() {
    const PUSHERS: usize = 4;
    const PINGS: u32 = 20_000;
    for (budget, window) in [(1, 1), (3, 4), (32, 16)] {
        let node = Arc::new(Combiner::new(8));
        let owner = {
            let node = Arc::clone(&node);
            std::thread::spawn(move || {
                let runtime = tokio::runtime::Builder::new_current_thread().build();
                runtime.expect("build a runtime").block_on(async {
                    node.install(RecordingMachine::default());
                    while !node.drive_as_owner() {
                        node.woken().await;
                    }
                    let last = node.machine().as_ref().map(|machine| machine.last.clone());
                    node.close();
                    last.expect("only the owner closes the combiner")
                })
            })
        };
        let pushers: Vec<_> = (0..PUSHERS)
            .map(|from| {
                let node = Arc::clone(&node);
                std::thread::spawn(move || push_and_wait(&node, from, PINGS, window, budget))
            })
            .collect();
        for pusher in pushers {
            pusher.join().expect("every ping gets a reply");
        }
        node.submit_to_owner("over").expect("combiner is open");
        assert_eq!(owner.join().expect("the owner thread does not panic"), [PINGS; PUSHERS]);
    }
}

/// Sends pings, with at most `window` in flight.
fn push_and_wait(
    node: &Combiner<RecordingMachine>,
    from: usize,
    pings: u32,
    window: u32,
    budget: u32,
) {
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("build a runtime");
    let (pong, pongs) = mpsc::channel();
    for count in 1..=pings + window {
        if count > window {
            assert_eq!(pongs.recv_timeout(TIMEOUT), Ok(count - window), "no ping is lost");
        }
        if count <= pings {
            let ping = Ping { from, count, pong: pong.clone() };
            runtime.block_on(node.submit(ping, budget)).expect("combiner is open");
        }
    }
}

#[test]
#[ignore = "aborts its process; the next test runs it in a subprocess"]
fn machine_panics_while_submitter_drives() {
    let idle = idle_combiner(1, |_, _| {});
    // Catch the panic, as tokio does for a task.
    let panicked = std::panic::catch_unwind(|| idle.node.submit_urgent("panic", 1));
    assert!(panicked.is_err(), "unreachable: the process has aborted");
}

#[test]
fn panic_while_submitter_drives_aborts_the_process() {
    let status = Command::new(std::env::current_exe().expect("path of the test binary"))
        .args([
            "--ignored",
            "--exact",
            "dispatch::combiner::tests::machine_panics_while_submitter_drives",
        ])
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .expect("run the test binary");
    assert_eq!(status.signal(), Some(SIGABRT), "{status}");
}
