//! The procedures of `docs/operations/recovery.md`. The steps are in `tests/disasters/`.

use jaco_testkit::project::Project;

use crate::support::bed;
use crate::support::operator::operate;

fn run(name: &str, hosts: usize, script: &str, function: &str) {
    let bed = bed(name, hosts);
    bed.start_daemons().unwrap();

    operate(&bed, &Project::new(name).unwrap(), script, function);
}

#[test]
fn lone_node_works_and_returning_hosts_stop() {
    run("forked", 3, "returns", "lost_majority");
}

#[test]
fn old_disk_overwrites_no_newer_copy() {
    run("outdated", 3, "returns", "old_volume");
}

#[test]
fn only_host_from_an_old_disk_is_found_out_by_its_store() {
    run("oldhost", 2, "returns", "old_host");
}

#[test]
fn only_voter_from_an_old_disk_is_a_fork() {
    run("oldvoter", 2, "returns", "old_voter");
}

#[test]
fn store_brings_everything_back_and_a_drill_changes_nothing() {
    run("drill", 2, "losses", "total_loss");
}

#[test]
fn commands_that_errors_and_doctor_suggest_work() {
    run("advice", 1, "advice", "suggested_commands");
}

#[test]
fn images_and_addresses_follow_the_nodes() {
    run("grown", 3, "losses", "grown_cluster");
}

#[test]
fn damaged_store_is_noticed_and_a_surviving_volume_is_offered() {
    run(
        "survivor",
        1,
        "losses",
        "damaged_store_and_surviving_volume",
    );
}
