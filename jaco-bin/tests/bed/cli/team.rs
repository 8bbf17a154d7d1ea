//! Previews, rehearsals, git sources and the exposed API. The steps are in `tests/team/`.

use std::net::TcpListener;

use crate::support::team::Team;
use crate::support::{bed, builder};

#[test]
fn preview_is_scrubbed_isolated_and_removed() {
    let team = Team::form(bed("previews", 3));

    team.run("previews", "main");
    team.expire_preview_without_its_node("previews");
}

#[test]
fn rehearsal_leaves_production_untouched() {
    Team::form(bed("rehearsal", 1)).run("rehearsal", "main");
}

#[test]
fn source_follows_git_and_keeps_rollbacks() {
    Team::form(bed("source", 1)).run("source", "main");
}

#[test]
fn forge_triggers_deploys_and_gets_their_status() {
    Team::form(bed("forge", 1)).run("forge", "main");
}

#[test]
fn source_builds_holds_and_lists_its_commits() {
    Team::form(builder("pushed", 2).engine("28").build().unwrap()).run("pushed", "main");
}

#[test]
fn only_changed_inputs_replace_a_built_service() {
    Team::form(builder("inputs", 1).engine("28").build().unwrap()).run("builds", "main");
}

#[test]
#[ignore = "run by `make check NAME=builds`"]
fn builds_get_the_inputs_of_docker_compose() {
    let team = Team::form(builder("shapes", 1).engine("28").build().unwrap());
    let compose =
        std::env::var("JACO_COMPOSE").expect("JACO_COMPOSE is the path of docker-compose");
    std::os::unix::fs::symlink(compose, team.home.path("docker-compose")).unwrap();

    team.run("builds", "compare_with_compose");
}

#[test]
fn exposed_domain_serves_the_api_and_the_console() {
    Team::form(bed("exposed", 1)).run("exposed", "main");
}

#[test]
fn commands_wait_for_routes_jobs_hooks_and_secrets() {
    Team::form(bed("waiting", 1)).run("waiting", "main");
}

#[test]
fn data_and_host_names_are_never_replaced_silently() {
    Team::form(bed("moving", 1)).run("moving", "main");
}

#[test]
fn writes_to_binds_last_and_edits_arrive() {
    Team::form(bed("bindwrites", 2)).run("binds", "main");
}

#[test]
fn large_binds_are_deployed_edited_and_restored() {
    Team::form(bed("largebinds", 2)).run("binds", "large");
}

#[test]
fn copies_have_empty_folders_links_and_times() {
    Team::form(bed("bindshapes", 1)).run("binds", "shapes");
}

#[test]
fn replicas_keep_their_writes_owners_and_volumes() {
    Team::form(bed("replicas", 2)).run("replicas", "main");
}

#[test]
fn unnamed_volumes_never_start_empty_by_surprise() {
    Team::form(bed("unnamed", 1)).run("replicas", "unnamed_volumes");
}

#[test]
fn drain_leaves_no_site_down() {
    let team = Team::form(bed("drains", 2));
    let listen = || [8098, 8099].map(|port| TcpListener::bind(("0.0.0.0", port)).unwrap());
    let _other_program = team.bed.host(2).enter(listen).unwrap();

    team.run("drains", "main");
}

#[test]
fn release_changes_and_returns_without_its_files() {
    Team::form(bed("releases", 1)).run("undo", "main");
}

#[test]
fn going_back_keeps_protection_unless_told_otherwise() {
    Team::form(bed("protection", 1)).run("undo", "protection");
}

#[test]
fn backup_opens_next_to_production() {
    Team::form(bed("openbackup", 1)).run("undo", "open_backup");
}

#[test]
fn rollback_after_a_restore_migrates_again() {
    Team::form(bed("remigrate", 1)).run("undo", "migration_after_a_restore");
}

#[test]
fn failed_refresh_replaces_no_volume() {
    Team::form(bed("refresh", 1)).run("undo", "refresh");
}
