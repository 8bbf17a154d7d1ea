//! Runs the simulation for many seeds or many hours, and prints one result row like `make soak`.

use std::num::NonZero;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Instant;

use clap::Parser;
use jaco_testkit::sim;

/// Run the cluster simulation
#[derive(Parser)]
struct Args {
    /// The number of seeds; default: 1000, or 1 with `--hours`
    #[arg(long)]
    seeds: Option<u64>,
    /// The first seed
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// Run each cluster for this many simulated hours instead of a few minutes
    #[arg(long)]
    hours: Option<u64>,
}

fn main() -> ExitCode {
    let args = Args::parse();
    let rounds = args.seeds.unwrap_or(args.hours.map_or(1_000, |_| 1));
    let start = Instant::now();
    let next = AtomicU64::new(args.from);
    let failures = AtomicU64::new(0);
    // The fingerprint does not depend on the order of seeds, so two builds can be compared.
    let states = AtomicU64::new(0);
    let workers = thread::available_parallelism().map_or(1, NonZero::get);
    thread::scope(|scope| {
        for _ in 0..workers {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= args.from + rounds {
                        return;
                    }
                    match run(seed, args.hours) {
                        Ok(state) => drop(states.fetch_xor(state, Ordering::Relaxed)),
                        Err(why) => {
                            failures.fetch_add(1, Ordering::Relaxed);
                            println!("JACO_SIM_SEED={seed}: {why}");
                        }
                    }
                }
            });
        }
    });
    let failures = failures.into_inner();
    let (seconds, states) = (start.elapsed().as_secs_f64(), states.into_inner());
    match args.hours {
        None => println!(
            "soak simulation rounds={rounds} failures={failures} seeds_per_s={:.1} \
             states={states:016x}",
            rounds as f64 / seconds
        ),
        Some(hours) => println!(
            "soak simulated_days rounds={rounds} failures={failures} hours={hours} \
             took_s={seconds:.0} states={states:016x}"
        ),
    }
    match failures {
        0 => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    }
}

/// Runs one seed and returns the fingerprint of its final state.
fn run(seed: u64, hours: Option<u64>) -> Result<u64, String> {
    let Some(hours) = hours else {
        return Ok(sim::run(seed)?.state);
    };
    let days = sim::days(seed, hours)?;
    println!(
        "seed {seed}: {} entries, {} leaders; size of the state by hour: {:?}",
        days.entries, days.terms, days.sizes
    );
    Ok(days.state)
}
