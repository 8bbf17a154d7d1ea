//! Upgrades real PostgreSQL servers, changes their passwords and restores them to a time. The steps
//! are in `team/postgres.sh` and `team/wal.sh`. Versions other than Debian's need `micromamba`.

use std::process::Command;

use jaco_testkit::bed::install;

use crate::support::bed;
use crate::support::team::Team;

const IMAGE_SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/postgres/image.sh");

/// Forms a cluster whose registry has these major versions.
fn team(cluster: &str, hosts: usize, majors: &[&str]) -> Team {
    for package in ["gosu", "libnss-wrapper"] {
        install(package).unwrap();
    }
    let bed = bed(cluster, hosts);
    let host = bed.host(1);
    let engine = host.environment().into_iter();
    let engine = Vec::from_iter(engine.filter(|(name, _)| *name == "DOCKER_HOST"));

    let servers = majors
        .iter()
        .map(|major| (*major, format!("postgres:{major}")));
    for (major, name) in servers.chain([("15", "client:1".to_owned())]) {
        let image = bed.image(&name);
        let mut import = Command::new(IMAGE_SCRIPT);
        import.args([major, &image]).envs(engine.clone());

        assert!(import.status().unwrap().success(), "cannot import {name}");
        host.docker_text(&["push", "--quiet", &image]).unwrap();
    }

    Team::form(bed)
}

#[test]
#[ignore = "run by `make check NAME=guides`"]
fn major_upgrade_keeps_every_row_and_goes_back() {
    team("pgmajor", 1, &["14", "15", "18"]).run("postgres", "upgrades");
}

#[test]
#[ignore = "run by `make check NAME=guides`"]
fn new_password_reaches_current_and_restored_data() {
    team("pgpass", 1, &["18"]).run("postgres", "passwords");
}

#[test]
#[ignore = "run by `make check NAME=guides`"]
fn restore_keeps_exactly_the_commits_up_to_its_time() {
    team("pgtime", 1, &["18"]).run("wal", "restores");
}

#[test]
#[ignore = "run by `make check NAME=guides`"]
fn log_outlasts_its_store_and_a_gap_is_closed() {
    team("pggap", 1, &["14"]).run("wal", "outages");
}

#[test]
#[ignore = "run by `make check NAME=guides`"]
fn lost_host_costs_only_the_last_seconds() {
    let team = team("pglost", 3, &["15"]);

    team.run("wal", "move_to_last_host");
    team.bed.host(3).kill_daemon().unwrap();
    team.bed.host(3).stop_engine().unwrap();
    team.run("wal", "recover_from_loss");
}
