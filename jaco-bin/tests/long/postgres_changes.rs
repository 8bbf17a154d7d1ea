//! Upgrades real PostgreSQL servers, changes their passwords and restores them to a time, also with
//! a synchronous standby. The steps are in `postgres.sh`, `wal.sh` and `standby.sh` of `team/`.
//! Versions other than Debian's need `micromamba`.

use jaco_testkit::bed::{SOON, install, poll_until};
use jaco_testkit::postgres_pair::{await_pair, push_official_image};

use crate::support::bed;
use crate::support::team::Team;

/// Forms a cluster whose registry has these major versions.
fn team(cluster: &str, hosts: usize, majors: &[&str]) -> Team {
    for package in ["gosu", "libnss-wrapper"] {
        install(package).unwrap();
    }
    let bed = bed(cluster, hosts);

    let servers = majors
        .iter()
        .map(|major| (*major, format!("postgres:{major}")));
    for (major, name) in servers.chain([("15", "client:1".to_owned())]) {
        push_official_image(&bed, major, &name).unwrap();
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

#[test]
#[ignore = "run by `make check NAME=guides`"]
fn standby_follows_a_database_through_its_life() {
    team("pglife", 3, &["18"]).run("standby", "life");
}

#[test]
#[ignore = "run by `make check NAME=guides`"]
fn standby_follows_restores_and_a_major_upgrade() {
    team("pgdata", 3, &["14", "15"]).run("standby", "new_data");
}

#[test]
#[ignore = "run by `make check NAME=guides`"]
fn failover_resets_a_waiting_client_and_fences() {
    let team = team("pgreset", 3, &["15"]);
    team.run("standby", "before_loss");
    let primary = await_pair(&team.bed).unwrap()[0];

    primary.daemon().pause().unwrap();
    primary.link_down().unwrap();
    team.run("standby", "after_loss");
    poll_until(SOON, "the guard kills the primary", || {
        !primary.docker_text(&["ps"]).unwrap().contains("shop-db")
    })
    .unwrap();

    primary.link_up().unwrap();
    primary.daemon().resume().unwrap();
    assert_eq!(await_pair(&team.bed).unwrap()[1].index(), primary.index());
    let standby = primary
        .docker_text(&["ps", "--quiet", "--filter", "name=shop-db"])
        .unwrap();
    let log = primary.docker(&["logs", &standby]).unwrap().stderr;
    assert!(
        String::from_utf8_lossy(&log).contains("pg_rewind: Done!"),
        "it was copied again"
    );
}
