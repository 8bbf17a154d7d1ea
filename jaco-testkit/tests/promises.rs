//! Plays stories, and keeps the list of known failures and the list of API calls honest.

use std::collections::BTreeSet;

use jaco_core::access::rpc::RPCS;
use jaco_testkit::sim::story::{self, Story};

use crate::workspace_rules::{root, walk};

/// The size of `known-failures.txt`. Lower these numbers with each fix, and never raise them.
const KNOWN_FAILURES: usize = 1;
const KNOWN_BREACHES: usize = 1;

/// The calls that change nothing.
const READING_CALLS: &str = "\
    DnsRecords/List \
    Audit/Follow Audit/List Cluster/CheckNetwork Cluster/Diagnose \
    Cluster/Images Cluster/Networks Cluster/Nodes Cluster/Registries Cluster/SlowPaths \
    Cluster/Status Cluster/Top Cluster/UsageHistory Deploy/Diff Deploy/History Deploy/Missing \
    Deploy/OutdatedImages Deploy/Plan Deploy/PlanPush Deploy/Rollout Deploy/RunningImages \
    Deploy/Uploaded Exposure/Status File/List Logs/Stream Notify/List Preview/List Source/List \
    Token/List Token/Own Volume/List Volume/PreviewRestore Volume/Snapshots Volume/Status \
    Releases/PlanRollback Disasters/ListStore Watch/Status Releases/PlanVariables \
    Releases/PlanImage Commits/List Commits/Output Commits/Plan Releases/PlanAction";

/// The reasons why stories do not make the other calls.
const EXCUSED_CALLS: &[(&str, &str)] = &[
    (
        "they form the cluster before each story",
        "Cluster/Init Cluster/IssueJoinToken Cluster/Join Cluster/Enter",
    ),
    (
        "the runs under faults make them, and check their effects",
        "Cluster/RemoveNode Cluster/RotateKeys Volume/Restore",
    ),
    (
        "a run has one cluster, and no medium for archives",
        "Cluster/Backup Volume/Backup \
         Volume/RestoreDeployment Imports/Prepare Disasters/Restore Disasters/Leave",
    ),
    (
        "the fake engine cannot attach to a container, build, or check a login",
        "Exec/Run Exec/RunOneOff Preview/OpenBackup Deploy/BuildImage Cluster/LogInToRegistry \
         Cluster/LogOutOfRegistry",
    ),
    (
        "stories have neither a forge nor a console",
        "Source/ConnectForge Source/DisconnectForge Releases/PerformAction",
    ),
    (
        "stories approve no commit, and their receiver takes only incidents",
        "Commits/Approve Releases/Subscribe",
    ),
    (
        "no TLS and no API server runs in the simulation",
        "Deploy/RenewCertificate Deploy/ImportCertificate Deploy/RemoveCertificate \
         Exposure/Expose Exposure/Hide Exposure/IssueLink",
    ),
    (
        "the project has no shared network, label of a node, uploaded file or archive of an image",
        "Cluster/CreateNetwork Cluster/RemoveNetwork Cluster/LabelNode Deploy/Send \
         Deploy/PushImage",
    ),
    (
        "no story copies data from one host to another, or gives up writes",
        "HostData/Forget Disasters/AdoptVolume",
    ),
    (
        "the clients of stories use no DNS; the runs with faults check the records",
        "DnsRecords/Manage DnsRecords/Unmanage DnsRecords/Adopt DnsRecords/Release",
    ),
    (
        "stories have no long commands, and no colleague who reserves a deployment",
        "Deploy/RunDetached Deploy/CancelRun Deploy/Lock Deploy/Unlock",
    ),
    (
        "they affect no deployment",
        "Cluster/KeepHistory Notify/Remove Notify/Test",
    ),
];

#[test]
fn stories_breach_no_promise_but_the_known_ones() {
    for seed in 0..8 {
        let played = story::play(&story::generate(seed));

        assert_eq!(played.unknown().next(), None, "story {seed}:\n{played}");
    }
}

#[test]
fn known_failures_still_fail() {
    let fixed: Vec<&str> = story::known_failures()
        .iter()
        .filter(|failure| !story::reproduces(failure))
        .map(|failure| failure.title)
        .collect();

    assert!(
        fixed.is_empty(),
        "remove from known-failures.txt: {fixed:#?}"
    );
}

#[test]
fn fixed_failures_stay_fixed() {
    for entry in include_str!("../fixed-failures.txt").split("\n== ").skip(1) {
        let (title, text) = entry.split_once("\n\n").unwrap();
        let played = story::play(&text.parse().unwrap());

        assert_eq!(played.unknown().next(), None, "{title}:\n{played}");
    }
}

#[test]
fn failed_cleanup_does_not_fail_the_test_of_a_snapshot() {
    let text = "project database backup\nsettle\nkeep volumes busy\njaco backup create shop/data";
    let timeline = story::play(&text.parse().unwrap()).to_string();
    let (_, after) = timeline.split_once("jaco backup create").unwrap();

    assert!(after.contains("Success"), "{timeline}");
    assert!(!after.contains("already in progress"), "{timeline}");
}

#[test]
fn commands_without_files_keep_scales_and_stops() {
    let text = "
        project database pre-start worker variables
        jaco stop shop/worker --wait
        jaco scale shop/web=3 --wait
        settle
        jaco env set shop MODE
        release good
        jaco image update shop/web $IMAGE --wait
        settle
        jaco env apply shop --wait
        settle
        jaco delete shop
        settle
        jaco undelete shop --wait
    ";
    let played = story::play(&text.parse().unwrap());

    assert_eq!(played.unknown().next(), None, "{played}");
    assert!(!played.to_string().contains("Refused"), "{played}");
}

#[test]
fn list_of_known_failures_only_shrinks() {
    let list = include_str!("../known-failures.txt");

    assert_eq!(story::known_failures().len(), KNOWN_FAILURES);
    assert_eq!(list.matches("\nbreach: ").count(), KNOWN_BREACHES);
}

#[test]
fn every_call_that_changes_something_is_used_or_excused() {
    let used: BTreeSet<&str> = (0..500)
        .flat_map(|seed| story::calls(&story::generate(seed)))
        .collect();
    let mut listed: BTreeSet<&str> = EXCUSED_CALLS
        .iter()
        .map(|(_, calls)| *calls)
        .chain([READING_CALLS])
        .flat_map(str::split_whitespace)
        .collect();

    for rpc in RPCS.iter().filter(|rpc| !used.contains(rpc.path)) {
        assert!(
            listed.remove(rpc.path),
            "let stories call {}, or list it in this file",
            rpc.path
        );
    }
    assert!(listed.is_empty(), "used by stories, or no call: {listed:?}");
}

#[test]
fn printed_story_parses_to_itself() {
    for story in (0..200).map(story::generate) {
        assert_eq!(story.to_string().parse::<Story>().unwrap(), story);
    }
}

#[test]
fn malformed_story_is_rejected() {
    for text in [
        "settle",
        "project on-update",
        "project\npower off n4",
        "project\njaco fly",
    ] {
        assert!(text.parse::<Story>().is_err(), "{text}");
    }
}

#[test]
fn oracle_imports_nothing_of_the_product() {
    let mut sources = Vec::new();
    walk(
        &root().join("jaco-testkit/src/sim/story/oracle"),
        ".rs",
        &mut sources,
    );
    assert!(!sources.is_empty());
    sources.push((
        "transcript.rs".to_owned(),
        include_str!("../src/sim/story/transcript.rs").to_owned(),
    ));

    for (path, source) in sources {
        let rest = source
            .replace("crate::sim::story::script", "")
            .replace("crate::sim::story::transcript", "");
        assert!(
            !rest.contains("jaco_") && !rest.contains("crate::"),
            "{path}"
        );
    }
}
