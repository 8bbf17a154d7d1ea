//! Tests that untrusted input never makes a parser panic and is rejected with a specific error.
//!
//! Manifests, env files and templates are covered by `manifest_props.rs`, `jacod.yaml` by
//! `jaco-bin/tests/config.rs`, and raft frames and HTTP heads by the tests of `jaco-adapters`.

use jaco_core::cluster::ClusterState;
use jaco_core::cluster::addresses::Pool;
use jaco_core::cluster::token::JoinCredential;
use jaco_core::error::ErrorCode;
use jaco_core::log::{Entry, LogFollower, entries};
use jaco_core::manifest::{Bundle, parse, settings};
use jaco_core::time::Timestamp;
use jaco_testkit::builders::{Cluster, deployment, service as small};
use proptest::prelude::*;

use crate::support::{JACO, Project, service};

/// Compose keys whose values have their own grammar.
const GRAMMARS: &[&str] = &[
    "ports: [TEXT]",
    "volumes: [TEXT]",
    "tmpfs: TEXT",
    "devices: [TEXT]",
    "extra_hosts: [TEXT]",
    "environment: [TEXT]",
    "command: TEXT",
    "stop_grace_period: TEXT",
    "mem_limit: TEXT",
    "cpus: TEXT",
    "shm_size: TEXT",
    "platform: TEXT",
    "network_mode: TEXT",
    "ulimits: {nofile: TEXT}",
    "healthcheck: {test: TEXT, interval: TEXT, retries: TEXT}",
    "deploy: {placement: {constraints: [TEXT]}, resources: {limits: {cpus: TEXT}}}",
];

fn texts() -> impl Strategy<Value = String> {
    prop_oneof![
        any::<String>(),
        "[0-9a-z:./,=_+-]{0,24}",
        "[0-9]{0,25}[.:/-]?[0-9]{0,25}[a-zA-Z]{0,3}",
        "\\[?[0-9a-f:.]{0,20}\\]?(:[0-9]{0,6}(-[0-9]{0,6})?){0,3}(/[a-z]{0,4})?",
    ]
}

/// Generates mutations of valid JSON in which a part is overwritten, removed or duplicated.
fn mutated(json: Vec<u8>) -> impl Strategy<Value = Vec<u8>> {
    let part = prop::collection::vec(any::<u8>(), 0..8);
    (any::<prop::sample::Index>(), 0..40usize, part).prop_map(move |(at, length, part)| {
        let from = at.index(json.len());
        let to = (from + length).min(json.len());
        let mut bytes = json.clone();
        bytes.splice(from..to, part);
        bytes
    })
}

fn driven() -> Cluster {
    let mut cluster = Cluster::of(2);
    cluster
        .deploy(deployment("d", [("web", small(2, "a"))]))
        .unwrap();
    cluster.settle();
    cluster
}

fn bundle() -> Vec<u8> {
    let compose =
        service("image: w:1\nports: ['9000:90']\nsecrets: [s]").replace("    image: w\n", "");
    let compose = format!("{compose}secrets: {{s: {{file: s.txt}}}}\n");
    let project = Project::default().file("s.txt", "content");
    let resolved = project.resolve(JACO, &compose);
    serde_json::to_vec(&resolved.bundle.expect("the manifests are valid")).unwrap()
}

#[test]
fn mutated_manifests_never_panic() {
    for (_, run) in jaco_testkit::manifests::fuzz::TARGETS {
        run();
    }
}

/// Returns the log entries that create the state of [`driven`].
fn logged() -> Vec<u8> {
    let cluster = driven();

    serde_json::to_vec(&entries(
        &ClusterState::default(),
        &cluster.state,
        cluster.now,
    ))
    .unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn arbitrary_key_values_never_panic(text in texts(), at in 0..GRAMMARS.len()) {
        let quoted = serde_json::to_string(&text).unwrap();
        let compose = service(&GRAMMARS[at].replace("TEXT", &quoted));
        let resolved = Project::default().resolve(JACO, &compose);
        prop_assert_eq!(resolved.report.is_empty(), resolved.spec.is_some());
        for violation in resolved.report.violations {
            prop_assert!(violation.code != ErrorCode::Internal, "{}", violation.message);
        }
    }

    #[test]
    fn join_credential_parses_completely_or_not_at_all(
        text in prop_oneof![any::<String>(), "[0-9a-fA-F]{120,136}", "[0-9a-f]{127}é"],
    ) {
        if let Some(credential) = JoinCredential::parse(&text) {
            prop_assert_eq!(credential.reveal(), text.trim().to_ascii_lowercase());
        }
    }

    #[test]
    fn arbitrary_short_strings_never_panic(text in texts()) {
        let _ = (Timestamp::parse(&text), Pool::parse(&text), ErrorCode::parse(&text));
        let _ = settings::read(&text, "jacod.yaml");
    }

    #[test]
    fn mutated_bundles_never_panic(bytes in mutated(bundle())) {
        if let Ok(bundle) = serde_json::from_slice::<Bundle>(&bytes)
            && let Err(report) = parse(&bundle)
        {
            prop_assert!(!report.is_empty());
        }
    }

    #[test]
    fn mutated_log_records_and_snapshots_never_panic(
        entry in mutated(logged()),
        state in mutated(serde_json::to_vec(&driven().state).unwrap()),
    ) {
        if let Ok(entries) = serde_json::from_slice::<Vec<Entry>>(&entry) {
            let mut follower = LogFollower::default();
            for entry in entries {
                let _ = follower.apply(entry);
            }
        }
        let _ = serde_json::from_slice::<ClusterState>(&state);
    }
}
