//! Runs the simulation. `JACO_SIM_SEED=<n>` replays one seed, and `JACO_SIM_SEEDS=<n>` sets their
//! number.

use std::process::Command;

use jaco_testkit::sim;

fn variable(name: &str) -> Option<u64> {
    Some(std::env::var(name).ok()?.parse().expect("a number"))
}

#[test]
fn every_seed_keeps_the_invariants_and_converges() {
    let seeds = match variable("JACO_SIM_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..variable("JACO_SIM_SEEDS").unwrap_or(60),
    };

    for seed in seeds {
        if let Err(broken) = sim::run(seed) {
            panic!("JACO_SIM_SEED={seed}: {broken}");
        }
    }
}

#[test]
fn holder_that_only_hears_the_leader_loses_its_address() {
    assert_eq!(sim::run(255).err(), None);
}

#[test]
fn replay_prints_the_same_log_in_each_process() {
    let replay = || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_jaco-sim"));
        let output = command.args(["--replay", "9"]).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    };

    let first = replay();
    assert!(first.contains("fault injected"));
    assert_eq!(first, replay());
}

#[test]
fn planted_bugs_still_apply() {
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
    for patch in std::fs::read_dir("planted-bugs").unwrap() {
        let path = patch.unwrap().path().canonicalize().unwrap();
        let mut command = Command::new("patch");
        command.args(["--dry-run", "--force", "-p1", "-d", root, "-i"]);
        assert!(command.arg(&path).status().unwrap().success(), "{path:?}");
    }
}
