//! Runs the simulation for many seeds or many hours, and prints a verdict for each kind of fault.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZero;
use std::process::ExitCode;
use std::sync::OnceLock;
use std::time::{Duration, Instant};
use std::{fmt, fs, thread};

use anyhow::Context;
use clap::{Parser, Subcommand};
use jaco_testkit::sim::responses::{JudgedUpdates, SiteShape};
use jaco_testkit::sim::story::{self, Story};
use jaco_testkit::sim::{self, FaultKind, Run};
use parking_lot::Mutex;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Run real daemons on simulated hosts under faults
#[derive(Parser)]
#[command(args_conflicts_with_subcommands = true)]
struct Args {
    #[command(subcommand)]
    command: Option<StoryCommand>,
    /// The number of seeds; default: 1000, or 1 with `--hours`
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: Option<u64>,
    /// The first seed
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// Run only the seeds that have this kind of fault
    #[arg(long)]
    fault: Option<FaultKind>,
    /// Run each cluster for this many simulated hours instead of a minute
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    hours: Option<u64>,
    /// Instead of faults, roll out a good and a bad version under this many requests per second
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=500))]
    requests: Option<u32>,
    /// Stop after the first seed that fails
    #[arg(long)]
    fail_fast: bool,
    /// Run one seed, and print its faults, its log entries and the logs of its daemons
    #[arg(long, value_name = "SEED", conflicts_with_all = ["seeds", "from", "fault"])]
    replay: Option<u64>,
}

#[derive(Subcommand)]
enum StoryCommand {
    /// Play generated stories, and fail on a breach of a promise that is not a known failure
    Stories(StoryRange),
    /// Play one story, and print what its user and its application saw
    Replay {
        /// A seed, or a file with a story
        story: String,
        /// Also print the log entries, and the logs of the daemons
        #[arg(long)]
        logs: bool,
    },
    /// Print the shortest part of a story that has the same breach
    Shrink {
        /// A seed, or a file with a story
        story: String,
        /// A part of the description of the breach; default: the first unknown one, if there is one
        #[arg(long)]
        breach: Option<String>,
    },
}

#[derive(clap::Args)]
struct StoryRange {
    /// The number of seeds
    #[arg(long, default_value_t = 2_000, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// The first seed
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// Stop after the first seed that fails
    #[arg(long)]
    fail_fast: bool,
    /// The number of threads; default: one for each processor
    #[arg(long)]
    threads: Option<NonZero<usize>>,
}

/// The sum of the stories that were played.
#[derive(Default)]
struct StoryTally {
    seeds: u64,
    clean: u64,
    failures: u64,
    /// The seeds that have met each known failure.
    known: BTreeMap<&'static str, BTreeSet<u64>>,
}

/// The sum of the runs with one kind of fault.
#[derive(Default)]
struct Tally {
    seeds: u64,
    failures: u64,
    entries: usize,
    /// Independent of the order of seeds, so that two builds can be compared.
    states: u64,
    slowest: Duration,
    counts: BTreeMap<&'static str, u64>,
}

impl Tally {
    fn add(&mut self, result: &Result<Run, String>) {
        self.seeds += 1;
        let Ok(run) = result else {
            self.failures += 1;
            return;
        };

        self.entries += run.entries;
        self.states ^= run.state;
        self.slowest = self.slowest.max(run.converged_after);
        for (event, count) in &run.counts {
            *self.counts.entry(event).or_default() += count;
        }
    }
}

/// The time in a replay's log: simulated seconds.
#[derive(Default)]
struct SimulatedTime(OnceLock<tokio::time::Instant>);

impl FormatTime for SimulatedTime {
    fn format_time(&self, writer: &mut Writer<'_>) -> fmt::Result {
        let elapsed = self.0.get_or_init(tokio::time::Instant::now).elapsed();
        write!(writer, "{:8.3}", elapsed.as_secs_f64())
    }
}

fn main() -> ExitCode {
    let mut args = Args::parse();
    if let Some(command) = &args.command {
        return run_story_command(command).unwrap_or_else(|error| {
            eprintln!("error: {error:#}");
            ExitCode::from(2)
        });
    }

    if let Some(seed) = args.replay {
        args.from = seed;
        args.seeds = Some(1);
        print_logs();
    }

    if let Some(rate) = args.requests {
        return judge_rollouts(&args, rate);
    }

    let started_at = Instant::now();
    let (total, by_kind) = run_seeds(&args);
    print_verdicts(&total, &by_kind);
    let exit_code = ExitCode::from(u8::from(total.failures > 0 || total.seeds == 0));
    if args.replay.is_some() {
        return exit_code;
    }

    let Tally {
        seeds,
        failures,
        states,
        ..
    } = total;
    let seconds = started_at.elapsed().as_secs_f64();
    let (name, pace) = match args.hours {
        None => (
            "simulation",
            format!("seeds_per_s={:.1}", seeds as f64 / seconds),
        ),
        Some(hours) => (
            "simulated_days",
            format!("hours={hours} took_s={seconds:.0}"),
        ),
    };
    println!("soak {name} rounds={seeds} failures={failures} {pace} states={states:016x}");
    exit_code
}

fn run_seeds(args: &Args) -> (Tally, BTreeMap<FaultKind, Tally>) {
    let count = args.seeds.unwrap_or(args.hours.map_or(1_000, |_| 1));
    let is_chosen = |seed: &u64| args.fault.is_none_or(|kind| kind == FaultKind::of(*seed));
    let seeds = Mutex::new(
        (args.from..=u64::MAX)
            .filter(is_chosen)
            .take(count as usize),
    );
    let total = Mutex::new(Tally::default());
    let by_kind: Mutex<BTreeMap<FaultKind, Tally>> = Mutex::default();

    let next = || {
        seeds
            .lock()
            .next()
            .filter(|_| !args.fail_fast || total.lock().failures == 0)
    };
    let work = || {
        while let Some(seed) = next() {
            let result = args
                .hours
                .map_or_else(|| sim::run(seed), |hours| sim::days(seed, hours));
            if let Err(broken) = &result {
                println!("JACO_SIM_SEED={seed}: {broken}");
            }
            total.lock().add(&result);
            by_kind
                .lock()
                .entry(FaultKind::of(seed))
                .or_default()
                .add(&result);
        }
    };
    in_parallel(None, work);

    (total.into_inner(), by_kind.into_inner())
}

fn print_logs() {
    tracing_subscriber::fmt()
        .with_max_level(tracing::Level::DEBUG)
        .with_timer(SimulatedTime::default())
        .with_target(false)
        .with_ansi(false)
        .init();
}

/// Runs `work` on this number of threads, or else on all processors.
fn in_parallel(threads: Option<NonZero<usize>>, work: impl Fn() + Sync) {
    let threads = threads.or_else(|| thread::available_parallelism().ok());

    thread::scope(|scope| {
        for _ in 0..threads.map_or(1, NonZero::get) {
            scope.spawn(&work);
        }
    });
}

/// Prints how many good and bad versions were rolled back. Fails at more than one good version in
/// 1,000, or fewer than 99 bad ones in 100.
fn judge_rollouts(args: &Args, rate: u32) -> ExitCode {
    let count = args.seeds.unwrap_or(1_000) as usize;
    let seeds = Mutex::new((args.from..).take(count));
    let next = || seeds.lock().next();
    let by_shape: Mutex<BTreeMap<SiteShape, Vec<JudgedUpdates>>> = Mutex::default();

    in_parallel(None, || {
        while let Some(seed) = next() {
            match sim::responses::run(seed, rate) {
                Ok(run) => by_shape.lock().entry(run.shape).or_default().push(run),
                Err(broken) => println!("JACO_SIM_SEED={seed}: {broken}"),
            }
        }
    });

    println!("SERVICE                RUNS  OUTAGES  GOOD ROLLED BACK  BAD ROLLED BACK");
    let print_row = |name: &str, runs: &[JudgedUpdates]| {
        let outages = runs.iter().filter(|run| run.had_outage).count();
        let good = runs.iter().filter(|run| run.is_good_rolled_back).count();
        let bad = runs.iter().filter(|run| run.is_bad_rolled_back).count();

        println!("{name:21}{:6}{outages:9}{good:18}{bad:17}", runs.len());
        good * 1_000 <= runs.len() && bad * 100 >= runs.len() * 99
    };
    let mut all = Vec::new();
    for (shape, runs) in by_shape.into_inner() {
        print_row(&format!("{shape:?}"), &runs);
        all.extend(runs);
    }

    let has_passed = print_row("all", &all) && all.len() == count;
    ExitCode::from(u8::from(!has_passed))
}

fn print_verdicts(total: &Tally, by_kind: &BTreeMap<FaultKind, Tally>) {
    println!("FAULT          SEEDS  FAULTS   ENTRIES  CONVERGED WITHIN  VERDICT");
    for (kind, tally) in by_kind {
        let Tally { seeds, entries, .. } = tally;
        let faults = tally.counts.get("faults").unwrap_or(&0);
        let seconds = tally.slowest.as_secs();
        let verdict = match tally.failures {
            0 => "passed".to_owned(),
            failures => format!("FAILED in {failures}"),
        };
        println!("{kind:13}{seeds:7}{faults:8}{entries:10}{seconds:16} s  {verdict}");
    }

    let counts = total
        .counts
        .iter()
        .map(|(event, count)| format!("{count} {event}"));
    println!("{}", Vec::from_iter(counts).join(", "));
}

fn run_story_command(command: &StoryCommand) -> anyhow::Result<ExitCode> {
    match command {
        StoryCommand::Stories(range) => Ok(play_stories(range)),
        StoryCommand::Replay { story, logs } => {
            if *logs {
                print_logs();
            }

            let story = load_story(story)?;
            let played = story::play(&story);
            println!("{story}\n{played}");
            let has_failed = played.unknown().next().is_some();
            Ok(ExitCode::from(u8::from(has_failed)))
        }
        StoryCommand::Shrink { story, breach } => {
            let story = load_story(story)?;
            let played = story::play(&story);
            let chosen = played
                .unknown()
                .chain(&played.breaches)
                .find(|found| found.what.contains(breach.as_deref().unwrap_or_default()))
                .context("the story has no such breach")?;

            print!("# {}\n{}", chosen.what, story::shrink(&story, chosen));
            Ok(ExitCode::SUCCESS)
        }
    }
}

fn load_story(source: &str) -> anyhow::Result<Story> {
    match source.parse() {
        Ok(seed) => Ok(story::generate(seed)),
        Err(_) => fs::read_to_string(source)
            .with_context(|| format!("failed to read {source}"))?
            .parse(),
    }
}

fn play_stories(range: &StoryRange) -> ExitCode {
    let started_at = Instant::now();
    let seeds = Mutex::new((range.from..=u64::MAX).take(range.seeds as usize));
    let tally = Mutex::new(StoryTally::default());
    let next = || {
        seeds
            .lock()
            .next()
            .filter(|_| !range.fail_fast || tally.lock().failures == 0)
    };

    in_parallel(range.threads, || {
        while let Some(seed) = next() {
            let played = story::play(&story::generate(seed));

            let mut tally = tally.lock();
            tally.seeds += 1;
            tally.clean += u64::from(played.breaches.is_empty());
            tally.failures += u64::from(played.unknown().next().is_some());
            for breach in &played.breaches {
                match breach.known_as {
                    Some(title) => tally.known.entry(title).or_default().extend([seed]),
                    None => println!("story {seed}: {breach}"),
                }
            }
        }
    });

    let StoryTally {
        seeds,
        clean,
        failures,
        known,
    } = tally.into_inner();
    println!("SEEDS  FIRST  KNOWN FAILURE");
    for (title, seeds) in known {
        let first = seeds.first().expect("an entry has a seed");
        println!("{:5}{first:7}  {title}", seeds.len());
    }

    let pace = seeds as f64 / started_at.elapsed().as_secs_f64();
    println!("soak stories rounds={seeds} failures={failures} clean={clean} seeds_per_s={pace:.1}");
    ExitCode::from(u8::from(failures > 0))
}
