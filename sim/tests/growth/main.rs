//! Checks that the cost of an input follows its own size, and not the size of unrelated state.
//!
//! Every API and every periodic job runs on a standalone broker, and on copies of it that are ten times
//! as large in one dimension. Valgrind counts the instructions of each input.
//!
//! `cargo test --profile sim -p verdict-sim --test growth -- [full | time]` uses the sizes of CI, or
//! the full sizes. `time` instead measures one broker that has the full size in every dimension.
//! `cluster` runs the [same check on a cluster](cluster_steps).

mod apis;
mod broker;
mod client;
mod cluster;
mod cluster_steps;
mod jobs;
#[allow(dead_code, reason = "the simulator uses the rest")]
#[path = "../../src/checks/conformance/state_survives/json.rs"]
mod json;

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::process::{Command, ExitCode};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use self::broker::{Broker, Dimension, Sizes};

/// The server's allocator. That of the C library sometimes works through all freed memory in one call.
#[global_allocator]
static ALLOCATOR: cap::Cap<mimalloc::MiMalloc> = cap::Cap::new(mimalloc::MiMalloc, usize::MAX);

/// How much more the longest input of a step may cost, which allows for the depth of maps.
const GROWTH_PERCENT_MAX: u64 = 50;
const GROWTH_INSTRUCTIONS_MAX: u64 = 10_000;
/// What a step that removes state may also cost at the full sizes. A `ChunkMap` moves its list of
/// chunks whenever it drops one, which is negligible at the sizes of CI.
const CHUNK_MOVES_INSTRUCTIONS_MAX: u64 = 5_000_000;
/// How much more a step may cost in total if it is declared to grow with the dimension.
const LINEAR_FACTOR_MAX: u64 = 15;

/// The duration of each input that `time` has measured, in microseconds.
static TIMES: Mutex<Vec<u64>> = Mutex::new(Vec::new());

/// The inputs of one API or job on one broker.
struct Step {
    name: &'static str,
    grows_with: &'static [Dimension],
    inputs: usize,
    removes_state: bool,
}

/// Valgrind counts the instructions in this function.
#[inline(never)]
fn counted_input(work: &mut dyn FnMut()) -> u64 {
    work();
    std::hint::black_box(1)
}

/// Valgrind writes a record after each call, which takes about 20 ms.
#[inline(never)]
fn end_record() -> u64 {
    std::hint::black_box(1)
}

fn recorded_input(work: &mut dyn FnMut()) -> u64 {
    counted_input(work);
    end_record()
}

fn timed_input(work: &mut dyn FnMut()) -> u64 {
    #[allow(clippy::disallowed_methods, reason = "elapsed time is only reported")]
    let start = Instant::now();
    work();
    let micros = u64::try_from(start.elapsed().as_micros()).unwrap_or(u64::MAX);
    TIMES.lock().unwrap_or_else(PoisonError::into_inner).push(micros);
    1
}

fn run_steps(mut broker: Broker, items: usize) -> Vec<Step> {
    let mut steps = apis::run(&mut broker, items);
    steps.extend(jobs::run(&mut broker));
    steps
}

/// Runs `setup` without Valgrind's instrumentation, which would slow it down many times.
fn uninstrumented<T>(setup: impl FnOnce() -> T) -> T {
    let set = |state: &str| {
        let process = format!("--pid={}", std::process::id());
        let output = Command::new("vgdb").args([&process, "instrumentation", state]).output();
        let output = output.expect("Valgrind is installed");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    };
    set("off");
    let result = setup();
    set("on");
    result
}

/// Runs the steps on each broker, and prints the number of inputs of each. The first broker is small
/// and the second gets larger requests. Each of the others is ten times as large in one dimension.
fn count(sizes: Sizes) {
    // `vgdb` needs permission to trace the process, so the check of every commit does without it.
    let prepare = |setup: &dyn Fn() -> Broker| {
        if sizes == Sizes::FULL { uninstrumented(setup) } else { setup() }
    };
    let print = |mut broker: Broker, items| {
        // Only the totals of large requests are compared.
        if items > 1 {
            broker.meter = counted_input;
            broker.end_record = Some(end_record);
        }
        for step in run_steps(broker, items) {
            let Step { name, grows_with, inputs, removes_state } = step;
            println!("{inputs}\t{name}\t{grows_with:?}\t{removes_state}");
        }
    };
    let small = prepare(&|| Broker::new(sizes, recorded_input));
    let settled = prepare(&|| small.clone().settled());
    print(settled.clone(), 1);
    print(settled, sizes.of(Dimension::Items));
    for dimension in Dimension::ALL {
        let size = 10 * sizes.of(dimension);
        let large = prepare(&|| {
            let mut large = small.clone();
            large.grow(dimension, size);
            large.settled()
        });
        print(large, if dimension == Dimension::Items { size } else { 1 });
    }
}

/// The instructions of a step.
struct Cost {
    name: String,
    grows_with: String,
    removes_state: bool,
    longest: u64,
    total: u64,
}

/// Returns the instructions of each record in Valgrind's output. The allocator is left out, because
/// whichever input happens to need a new page pays for tidying up after earlier ones.
fn counts_without_allocator(dumps: impl BufRead) -> Vec<u64> {
    let mut counts = Vec::new();
    let mut allocator = 0;
    let mut is_in_allocator = false;
    let mut lines = dumps.lines().map_while(Result::ok);
    while let Some(line) = lines.next() {
        if let Some(function) = line.strip_prefix("fn=") {
            is_in_allocator = function.trim_start_matches('_').starts_with("mi_");
        } else if line.starts_with("calls=") {
            // The next line repeats the cost of the function that is called.
            lines.next();
        } else if let Some(total) = line.strip_prefix("totals: ") {
            counts.push(total.parse::<u64>().expect("the total is a number") - allocator);
            allocator = 0;
            is_in_allocator = false;
        } else if is_in_allocator && !line.contains('=') {
            allocator += line.split(' ').nth(1).and_then(|cost| cost.parse().ok()).unwrap_or(0);
        }
    }
    counts
}

/// Runs the steps under Valgrind. Returns their output, and the instructions of each record.
fn run_counted(mode: &str) -> (String, Vec<u64>) {
    let path = format!("{}/growth-{}.out", env!("CARGO_TARGET_TMPDIR"), std::process::id());
    let output = Command::new("valgrind")
        .args(["--tool=callgrind", "--quiet", "--combine-dumps=yes", "--compress-strings=no"])
        .args(["--toggle-collect=growth::counted_input", "--dump-after=growth::end_record"])
        .arg(format!("--callgrind-out-file={path}"))
        .arg(std::env::current_exe().expect("the test has a path"))
        .args([mode, "count"])
        .output()
        .expect("Valgrind is installed");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let dumps = BufReader::new(File::open(&path).expect("Valgrind writes its counts"));
    std::fs::remove_file(&path).expect("the file exists");
    (String::from_utf8_lossy(&output.stdout).into_owned(), counts_without_allocator(dumps))
}

fn costs(mode: &str) -> Vec<Cost> {
    let (output, counts) = run_counted(mode);
    let mut counts = counts.into_iter();
    let cost = |line: &str| {
        let [inputs, name, grows_with, removes] = line.split('\t').collect::<Vec<_>>()[..] else {
            panic!("unexpected output: {line}")
        };
        let inputs: usize = inputs.parse().expect("the line starts with a number");
        let costs: Vec<u64> = counts.by_ref().take(inputs).collect();
        let longest = costs.iter().copied().max().unwrap_or(0);
        assert!(costs.len() == inputs && longest > 0, "{name} was not counted");
        let total = costs.iter().sum();
        let removes_state = removes == "true";
        Cost {
            name: name.to_owned(),
            grows_with: grows_with.to_owned(),
            removes_state,
            longest,
            total,
        }
    };
    output.lines().map(cost).collect()
}

/// Prints the steps that grow too much, and fails if there are any.
fn check(mode: &str) -> ExitCode {
    let costs = costs(mode);
    let brokers: Vec<_> = costs.chunks(costs.len() / (2 + Dimension::ALL.len())).collect();
    let mut code = ExitCode::SUCCESS;
    for (dimension, large) in Dimension::ALL.into_iter().zip(&brokers[2..]) {
        let is_items = dimension == Dimension::Items;
        for (small, large) in brokers[usize::from(is_items)].iter().zip(*large) {
            let may_grow = is_items || small.grows_with.contains(&format!("{dimension:?}"));
            let (before, after, max) = if may_grow {
                (small.total, large.total, small.total * LINEAR_FACTOR_MAX)
            } else {
                let mut growth = small.longest * GROWTH_PERCENT_MAX / 100 + GROWTH_INSTRUCTIONS_MAX;
                if small.removes_state && mode == "full" {
                    growth += CHUNK_MOVES_INSTRUCTIONS_MAX;
                }
                (small.longest, large.longest, small.longest + growth)
            };
            if after > max {
                println!(
                    "{dimension:?}: {} grows from {before} to {after} instructions",
                    small.name
                );
                code = ExitCode::FAILURE;
            }
        }
    }
    println!("checked {} steps in {} dimensions", brokers[0].len(), Dimension::ALL.len());
    code
}

/// Prints the longest input of each step, longest first.
fn time() {
    let mut broker = Broker::new(Sizes::FULL, timed_input);
    for dimension in Dimension::ALL {
        broker.grow(dimension, 10 * Sizes::FULL.of(dimension));
    }
    broker.measured_inputs_max = u64::MAX;
    let steps = run_steps(broker.settled(), 1);
    let mut times = TIMES.lock().unwrap_or_else(PoisonError::into_inner).clone().into_iter();
    let longest = |step: &Step| (times.by_ref().take(step.inputs).max().unwrap_or(0), step.name);
    let mut longest: Vec<_> = steps.iter().map(longest).collect();
    longest.sort_unstable();
    for (micros, name) in longest.into_iter().rev() {
        println!("{:>5}.{} ms  {name}", micros / 1_000, micros / 100 % 10);
    }
}

fn main() -> ExitCode {
    let mut arguments = std::env::args().skip(1);
    let mode = arguments.next().unwrap_or_else(|| "quick".to_owned());
    let is_counting = arguments.next().as_deref() == Some("count");
    let sizes = match mode.as_str() {
        "cluster" if is_counting => {
            cluster_steps::count();
            return ExitCode::SUCCESS;
        }
        "cluster" => {
            let (output, instructions) = run_counted(&mode);
            return ExitCode::from(u8::from(!cluster_steps::check(&output, &instructions)));
        }
        "quick" => Sizes::QUICK,
        "full" => Sizes::FULL,
        "time" => {
            time();
            return ExitCode::SUCCESS;
        }
        _ => panic!("expected quick, full, time or cluster, not {mode}"),
    };
    if is_counting {
        count(sizes);
        return ExitCode::SUCCESS;
    }
    check(&mode)
}
