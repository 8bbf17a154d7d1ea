//! Upgrades real PostgreSQL servers and changes their passwords. The steps are in
//! `team/postgres.sh`. Versions other than Debian's need `micromamba`.

use std::process::Command;

use jaco_testkit::bed::install;

use crate::support::bed;
use crate::support::team::Team;

const IMAGE_SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/postgres/image.sh");

/// Runs a function of the script on a new cluster, whose registry has these major versions.
fn follow(cluster: &str, majors: &[&str], function: &str) {
    for package in ["gosu", "libnss-wrapper"] {
        install(package).unwrap();
    }
    let bed = bed(cluster, 1);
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

    Team::form(bed).run("postgres", function);
}

#[test]
#[ignore = "run by `make check NAME=guides`"]
fn major_upgrade_keeps_every_row_and_goes_back() {
    follow("pgmajor", &["14", "15", "18"], "upgrades");
}

#[test]
#[ignore = "run by `make check NAME=guides`"]
fn new_password_reaches_current_and_restored_data() {
    follow("pgpass", &["18"], "passwords");
}
