//! `make check NAME=containers`: runs the compose files of `benches/parity` and some real-world
//! examples with docker-compose on one engine and JACO on another, then compares the containers.
//!
//! Fails if a difference is not listed, if a listed difference does not occur, or if an honoured
//! key is neither used by a file nor listed.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Result, ensure};
use jaco_benches::parity::{Difference, Listed, Services, Topic, differences, real_world, topics};
use jaco_core::manifest::classify::honoured_keys;
use jaco_testkit::bed::Bed;

pub(crate) fn main() -> Result<()> {
    let listed = Listed::read()?;
    let bed = Bed::builder().name("parity").hosts(2).build()?;
    let (ours, theirs) = (bed.host(1), bed.host(2));
    ours.start_daemon()?;
    ours.jaco_text(&["cluster", "init", "--no-systemd-enable"])?;
    let work = bed.host(1).directory().join("work");
    fs::create_dir_all(&work)?;
    let image = bed.image("sleep:1");

    let mut found = Vec::new();
    let mut used = BTreeSet::new();
    let mut compare = |name: &str, their: &Services, our: &Services| {
        let (there, here) = (their.keys(), our.keys());
        ensure!(
            there.clone().eq(here.clone()),
            "{name}: {there:?} there and {here:?} here"
        );
        for (service, facts) in their {
            found.extend(differences(
                &format!("{name}/{service}"),
                facts,
                &our[service],
            ));
        }
        println!("{name:16} {} services compared", their.len());
        Ok(())
    };
    let folders = topics()?;
    for folder in &folders {
        let topic = Topic::new(folder, &image, &work)?;
        used.append(&mut topic.keys(ours)?);
        compare(topic.name(), &topic.theirs(theirs)?, &topic.ours(ours)?)?;
    }
    for host in [ours, theirs] {
        host.load_image("sleep:1")?;
    }
    for name in real_world::STACKS {
        let (their, our) = real_world::stack(name, &image, theirs, ours)?;
        compare(name, &their, &our)?;
    }
    drop(bed);
    let files = folders.len() + real_world::STACKS.len();
    let unexpected = report(&listed, &found, &used, files);
    ensure!(
        unexpected == 0,
        "{unexpected} results do not match the list"
    );
    Ok(())
}

/// Prints the report and returns the number of unexpected results.
fn report(listed: &Listed, found: &[Difference], used: &BTreeSet<String>, files: usize) -> usize {
    println!("\n{:10} {:20} {:36} seen", "", "where", "field");
    let mut unexpected = 0;
    for row in &listed.differences {
        let seen = found.iter().filter(|difference| row.covers(difference));
        let count = seen.count();
        let word = if count == 0 { "STALE" } else { "listed" };
        println!("{word:10} {:20} {:36} {count}", row.place, row.field);
        unexpected += usize::from(count == 0);
    }
    let is_meant = |difference: &Difference| {
        let mut rows = listed.differences.iter();
        rows.any(|row| row.covers(difference))
    };
    let side = |fact: &Option<String>| fact.clone().unwrap_or_else(|| "-".to_owned());
    for difference in found.iter().filter(|difference| !is_meant(difference)) {
        println!(
            "UNEXPECTED {:20} {:36} docker-compose: {} jaco: {}",
            difference.place,
            difference.field,
            side(&difference.theirs),
            side(&difference.ours),
        );
        unexpected += 1;
    }
    for key in honoured_keys() {
        let untested = listed.untested.contains(&key);
        if used.contains(&key) == untested {
            let state = if untested {
                "listed and used"
            } else {
                "in no file"
            };
            println!("KEY        {key}: {state}");
            unexpected += 1;
        }
    }
    println!(
        "parity files={files} keys={} differences={} unexpected={unexpected}",
        used.len(),
        found.len()
    );
    unexpected
}
