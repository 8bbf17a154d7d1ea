//! Unknown payloads are refused, and an unreadable record holds its update until the next apply.

use std::sync::Arc;

use jaco_core::access::{Author, Caller};
use jaco_core::cluster::deployment::ReplicaState;
use jaco_core::cluster::files::ClusterFile;
use jaco_core::cluster::update_action::UpdateAction;
use jaco_core::cluster::version_skew::check_decoded;
use jaco_core::cluster::{Command, precheck};
use jaco_core::manifest::spec::FileKind;
use jaco_core::node::ingress::table;
use jaco_core::node::network::dns::zones;
use jaco_core::ports::consensus::ConsensusStatus;
use jaco_core::use_cases::decode_bundle;
use jaco_core::view::doctor;
use jaco_testkit::builders::{Cluster, bundle};
use serde_json::json;

use crate::support::shop;
use crate::support::updates::WaitOutcome;
use crate::support::updates::{act, deployed, end_hook, outcome, run, serving, update};

const COMPOSE: &str = "services: {web: {image: 'app:TAG', scale: 2}}";
const MIGRATING: &str = "services: {web: {image: 'app:TAG', pre_start: [{command: [migrate]}]}}";
const CANARY: &str = "
routes: [{domain: shop.test, service: web, port: 80}]
services: [{name: web, rollout: {canary: 10, for: 50s}}]
";
const NEWER_HOOK: &str = r#"{"canaries": {"web": 10}, "hooks": [{"service": "web",
    "kind": "warm_up", "step": 0, "spec_hash": "", "number": 1, "outcome": null}]}"#;

fn root() -> Caller {
    Caller::local("n1".into(), 0, "root".to_owned())
}

fn overwrite(cluster: &mut Cluster, key: &str, json: &str) {
    let deployment = Arc::make_mut(cluster.state.deployments.get_mut("shop").unwrap());
    let revision = Arc::make_mut(&mut deployment.revisions[&deployment.current]);

    Arc::make_mut(&mut revision.bundle)
        .variables
        .insert(key.to_owned(), json.to_owned());
}

fn findings(cluster: &Cluster) -> usize {
    doctor::problems(&cluster.state, &ConsensusStatus::default())
        .iter()
        .filter(|problem| problem.finding.problem.contains("is malformed"))
        .count()
}

#[test]
fn unknown_payload_is_refused_by_node_and_leader() {
    let cluster = deployed("", COMPOSE);
    let mut commands = Vec::from([
        r#"@extension:{"expose":{"domain":"a.test","allow":[],"console":false,"deny":["::/0"]}}"#,
        r#"@extension:"tenth""#,
        r#"@update:"pause""#,
        "@images:{",
        "@other",
    ].map(shop::restart));

    for (key, value) in [
        ("jaco=update", "junk"),
        ("jaco=newer", "1"),
        ("jaco=commit", r#"{"id":"a","dirty":false,"signed":true}"#),
    ] {
        let mut command = shop::command("", COMPOSE);
        if let Command::Apply { bundle, .. } = &mut command {
            Arc::make_mut(bundle)
                .variables
                .insert(key.to_owned(), value.to_owned());
        }
        commands.push(command);
    }

    for command in &commands {
        assert!(precheck::check(&cluster.state, &root(), command).is_err());
        for author in [root().author, Author::Member("n2".into())] {
            assert!(precheck::check_on_leader(&cluster.state, &author, command).is_err());
        }

        let sent = json!([root().author, command]).to_string();
        assert!(check_decoded(sent.as_bytes(), &root().author, command).is_err());
    }
}

#[test]
fn client_cannot_send_the_records_of_the_cluster() {
    let with = |key: &str| {
        let mut sent = bundle();
        sent.variables.insert(key.to_owned(), "{}".to_owned());
        decode_bundle(json!(sent).to_string().as_bytes())
    };

    for key in ["jaco=update", "jaco=tags", "jaco=preview", "jaco=source"] {
        assert_eq!(with(key), Ok(bundle()));
    }
    for key in ["jaco=newer", "jaco=secret-values", "jaco=commit"] {
        assert!(with(key).is_err(), "{key}");
    }
}

#[test]
fn unknown_hook_does_not_release_a_canary() {
    let mut cluster = deployed(CANARY, COMPOSE);
    update(&mut cluster, CANARY, COMPOSE, 2);
    let traffic = |cluster: &Cluster| {
        (
            table(&cluster.state, &"n1".into()),
            zones(&cluster.state, &"n1".into()),
        )
    };
    let before = traffic(&cluster);

    overwrite(&mut cluster, "jaco=update", NEWER_HOOK);
    run(&mut cluster);

    assert_eq!(serving(&cluster, "web"), ["app:1", "app:1", "app:2"]);
    assert_eq!(traffic(&cluster), before);
    assert!(!cluster.schedule());
    assert!(matches!(outcome(&cluster), WaitOutcome::Stuck(_)));
    assert_eq!(findings(&cluster), 1);
    for command in [
        shop::scale("web", 3),
        shop::restart("web"),
        UpdateAction::Promote.command(&"shop".into()),
    ] {
        assert!(precheck::check(&cluster.state, &root(), &command).is_err());
    }

    // The apply ends the hold, but not the canary.
    update(&mut cluster, &CANARY.replace("50s", "1h"), COMPOSE, 2);
    assert_eq!(findings(&cluster), 0);
    assert_eq!(serving(&cluster, "web"), ["app:1", "app:1", "app:2"]);

    act(&mut cluster, UpdateAction::Promote).unwrap();
    assert_eq!(serving(&cluster, "web"), ["app:2"; 2]);
}

#[test]
fn hold_outlasts_a_hook_and_a_scale_until_an_abort() {
    let mut cluster = deployed("", MIGRATING);
    update(&mut cluster, "", MIGRATING, 2);
    overwrite(&mut cluster, "jaco=update", "junk");

    end_hook(&mut cluster, ReplicaState::Failed);
    cluster.must(shop::scale("web", 2));
    run(&mut cluster);
    assert_eq!(serving(&cluster, "web"), ["app:1"]);
    assert_eq!(findings(&cluster), 1);

    act(&mut cluster, UpdateAction::Abort).unwrap();
    assert_eq!(serving(&cluster, "web"), ["app:1"; 2]);
    assert_eq!(findings(&cluster), 0);
}

#[test]
fn held_deployment_heals_and_the_same_files_free_it() {
    for key in ["jaco=update", "jaco=tags", "jaco=release"] {
        let mut cluster = deployed("", COMPOSE);
        overwrite(&mut cluster, key, "junk");

        let lost = shop::replicas(&cluster, "web").remove(0).node;
        shop::lose(&mut cluster, &lost);
        run(&mut cluster);
        assert_eq!(serving(&cluster, "web"), ["app:1"; 2]);
        assert!(!shop::nodes(&cluster, &["web"]).contains(&lost));
        assert_eq!(findings(&cluster), 1);

        update(&mut cluster, "", COMPOSE, 1);
        assert_eq!(outcome(&cluster), WaitOutcome::Steady);
        assert_eq!(findings(&cluster), 0);
    }
}

#[test]
fn doctor_reports_each_unreadable_record_of_the_cluster() {
    let mut cluster = Cluster::of(1);

    for key in [
        "exposure/",
        "history/",
        "login/a",
        "login/b",
        "preview/shop.pr-1",
        "source/shop",
    ] {
        let entry = ClusterFile {
            kind: FileKind::Bind,
            name: "junk".to_owned(),
            versions: Vec::new(),
        };
        cluster.state.files.insert(format!("record/{key}"), entry);
    }

    assert_eq!(findings(&cluster), 5);
}
