//! Runs the commands of guides, and checks their effect. The steps are in `team/guides.sh`.

use crate::support::bed;
use crate::support::team::Team;

/// Runs functions of the script in order, on a new cluster of one host.
fn follow(cluster: &str, functions: &[&str]) {
    let team = Team::form(bed(cluster, 1));

    for function in functions {
        team.run("guides", function);
    }
}

#[test]
#[ignore = "run by `make check NAME=guides`"]
fn commit_reaches_production_through_a_canary() {
    follow("gprod", &["production"]);
}

#[test]
#[ignore = "run by `make check NAME=guides`"]
fn production_gets_the_image_of_staging() {
    follow("gstaging", &["environments", "access"]);
}

#[test]
#[ignore = "run by `make check NAME=guides`"]
fn everyday_commands_leave_logs_and_history() {
    follow("gdaily", &["everyday", "logs"]);
}

#[test]
#[ignore = "run by `make check NAME=guides`"]
fn update_migration_and_deletion_are_undone() {
    follow("gundo", &["image_updates", "undo"]);
}

#[test]
#[ignore = "run by `make check NAME=guides`"]
fn backup_restores_a_volume_and_its_deployment() {
    follow("gbackup", &["volume_backups"]);
}

#[test]
#[ignore = "run by `make check NAME=guides`"]
fn data_folder_moves_in_and_out() {
    follow("gmove", &["from_compose"]);
}

#[test]
#[ignore = "run by `make check NAME=guides`"]
fn undelete_refuses_variables_that_were_replaced() {
    Team::form(bed("gundel", 1)).run("undo", "undelete_after_rotation");
}
