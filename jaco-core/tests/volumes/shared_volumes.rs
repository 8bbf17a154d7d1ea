//! Services with volumes: where their replicas run, and how they are replaced.

use jaco_core::access::Caller;
use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::ReplicaState;
use jaco_core::cluster::queries::restart::RESTART_BUDGET;
use jaco_core::cluster::volume_copies::CopyEvent;
use jaco_core::cluster::volumes::VolumeId;
use jaco_core::health::doctor::diagnose;
use jaco_core::id::NodeName;
use jaco_core::ingress::table;
use jaco_core::ports::consensus::ConsensusStatus;
use jaco_core::scheduler::update_notices;
use jaco_core::status::overview::status;
use jaco_core::volumes::transfers::plan_move;
use jaco_testkit::builders::{Cluster, try_command};

use crate::support::shop::{
    self, apply, converge, lose, nodes, observe, only, replicas, running, scale,
};
use crate::support::updates::{WaitOutcome, outcome};
use crate::support::{JACO, Project, copies, texts};

const SHARED: &str = "services: [{name: web, volumes: shared}]\n";
const PER_NODE: &str = "services: [{name: web, volumes: per-node}]\n";
const START_FIRST: &str = "deploy: {update_config: {order: start-first}}";
const FILES: &str = "  files: {image: f, volumes: ['data:/data:ro']}\n";

fn compose(version: u32, keys: &str, others: &str) -> String {
    format!(
        "services:\n  web: {{image: 'w:{version}', volumes: ['data:/data'], {keys}}}\n{others}\
         volumes: {{data: , more: }}\n"
    )
}

#[test]
fn replicas_follow_a_volume_that_is_shared() {
    for (settings, others, expected) in [
        ("", FILES, 1),
        (SHARED, "", 1),
        ("", "", 1),
        (PER_NODE, "", 3),
    ] {
        let mut cluster = running(settings, &compose(1, "", others));
        cluster.must(scale("web", 3));
        converge(&mut cluster, |_| {});

        assert_eq!(replicas(&cluster, "web").len(), 3);
        assert_eq!(nodes(&cluster, &["web", "files"]).len(), expected);
    }
}

#[test]
fn volumes_of_one_service_are_created_on_one_node() {
    let others = "  a: {image: a, volumes: ['more:/more']}\n  \
                  z: {image: z, volumes: ['data:/data', 'more:/more'],\n    \
                  deploy: {placement: {constraints: [node.hostname == n2]}}}\n";
    let cluster = running("", &compose(1, "", others));

    let nodes = nodes(&cluster, &["a", "web", "z"]);
    assert_eq!(Vec::from_iter(nodes), [NodeName::new("n2")]);
}

#[test]
fn contradicting_choice_of_volumes_is_refused() {
    for (entry, others, expected) in [
        (
            "volumes: per-node",
            FILES,
            "another service mounts a volume of web",
        ),
        (
            "volumes: shared, placement: global",
            "",
            "cannot share a volume",
        ),
    ] {
        let jaco = format!("{JACO}services: [{{name: web, {entry}}}]");
        let refused = Project::default().refused(&jaco, &compose(1, "", others));
        assert!(refused.contains(expected), "{refused}");
    }
}

#[test]
fn scale_that_would_end_a_standby_copy_is_refused() {
    let standby = "volumes: {data: {standby: 1m}}\n";
    let caller = Caller::local("n1".into(), 0, "root".to_owned());

    for (settings, is_allowed) in [(PER_NODE, false), ("", true)] {
        let cluster = running(&format!("{standby}{settings}"), &compose(1, "", ""));
        let checked = try_command(&cluster.state, &caller.author, &scale("web", 2));
        assert_eq!(checked.is_ok(), is_allowed, "{checked:?}");
    }
}

#[test]
fn start_first_replaces_each_replica_on_its_node() {
    for count in 1..=2 {
        let keys = format!("scale: {count}, {START_FIRST}");
        let mut cluster = running("", &compose(1, &keys, ""));
        let before = nodes(&cluster, &["web"]);

        apply(&mut cluster, "", &compose(2, &keys, "")).unwrap();
        converge(&mut cluster, |cluster| {
            let mut serving = replicas(cluster, "web");
            serving.retain(|replica| replica.is_serving());

            assert_eq!(nodes(cluster, &["web"]), before);
            for node in &before {
                assert!(serving.iter().any(|replica| replica.node == *node));
            }
        });

        let web = replicas(&cluster, "web");
        assert_eq!(web.len(), count);
        assert!(web.iter().all(|replica| replica.revision == 2));
    }
}

#[test]
fn apply_names_the_services_that_stop_first() {
    let notices = |keys: &str| {
        let cluster = running("", &compose(1, keys, FILES));
        let spec = Project::default().spec(JACO, &compose(2, keys, FILES));
        texts(&update_notices(&cluster.state, &spec)).join("\n")
    };

    let stop_first = "web stops before its replacement starts, because it has a volume;";
    assert!(notices("").starts_with(stop_first));
    assert!(notices(START_FIRST).contains("use its volumes at the same time"));
}

#[test]
fn ingress_holds_requests_only_during_a_rollout() {
    let route = "routes: [{domain: a.test, service: web, port: 80}]";
    let holds = |cluster: &Cluster| {
        let table = table(&cluster.state, &"n1".into());
        let route = table.find("a.test", "/").unwrap();
        let hold = route.policy.as_ref().and_then(|policy| policy.hold());
        (route.upstreams.is_empty(), hold.is_some())
    };
    let mut cluster = running(route, &compose(1, "", ""));

    apply(&mut cluster, route, &compose(2, "", "")).unwrap();
    let mut seen = std::collections::BTreeSet::new();
    converge(&mut cluster, |cluster| {
        seen.insert(holds(cluster));
    });
    assert_eq!(Vec::from_iter(seen), [(false, false), (true, true)]);

    let web = only(&cluster, "web");
    observe(&mut cluster, &web, ReplicaState::Failed);
    assert_eq!(holds(&cluster), (true, false));
}

#[test]
fn ingress_holds_requests_throughout_a_volume_move() {
    let route = "routes: [{domain: a.test, service: db, port: 80}]";
    let fails = |cluster: &Cluster| {
        let table = table(&cluster.state, &"n1".into());
        let route = table.find("a.test", "/").unwrap();
        let hold = route.policy.as_ref().and_then(|policy| policy.hold());
        route.upstreams.is_empty() && hold.is_none()
    };
    let (mut cluster, _) = copies::with_store(route, copies::COMPOSE);
    let step = plan_move(&cluster.state, &copies::wanted("db")).unwrap();
    cluster.must(Command::VolumeCopies(step));

    while let Some((id, transfer)) = copies::transfer(&cluster) {
        let event = CopyEvent::StageEnded {
            transfer: id,
            stage: transfer.stage,
            outcome: Ok(transfer.snapshots.clone()),
        };
        copies::report(&mut cluster, transfer.actor().unwrap(), event).unwrap();
        assert!(!fails(&cluster), "after {:?}", transfer.stage);
    }

    cluster.schedule();
    let db = only(&cluster, "db");
    observe(&mut cluster, &db, ReplicaState::Pulling);
    assert!(!fails(&cluster));

    for _ in 0..RESTART_BUDGET {
        let db = only(&cluster, "db");
        observe(&mut cluster, &db, ReplicaState::Failed);
        assert!(!fails(&cluster));
        copies::wait(&mut cluster, 5);
        cluster.schedule();
    }
    let db = only(&cluster, "db");
    observe(&mut cluster, &db, ReplicaState::Failed);
    assert!(fails(&cluster));
}

#[test]
fn service_waits_for_the_volume_of_a_removed_node() {
    let keys = "depends_on: {job: {condition: service_completed_successfully}}";
    let job = "  job: {image: j, volumes: ['data:/data']}\n";
    let mut cluster = running("", &compose(1, keys, job));
    let node = only(&cluster, "web").node;

    lose(&mut cluster, &node);
    cluster.must(Command::NodeRemove {
        node: node.clone(),
        force: true,
        is_compromised: false,
    });
    for _ in 0..3 {
        cluster.schedule();
    }

    assert!(replicas(&cluster, "web").is_empty());
    let status = status(&cluster.state, None, None).unwrap();
    let reason = &status.deployments[0].status_details["web"];
    assert!(
        reason.contains("`jaco volume remove shop/data`"),
        "{reason}"
    );
    let findings = diagnose(&cluster.state, &ConsensusStatus::default(), None).findings;
    let reported = findings
        .iter()
        .filter(|finding| finding.advice.contains("`jaco volume remove shop/data`"));
    assert_eq!(reported.count(), 1, "{findings:?}");

    let id = VolumeId {
        deployment: "shop".into(),
        volume: "jaco_shop_data".to_owned(),
        node: cluster.state.nodes.keys().next().unwrap().clone(),
    };
    cluster.must(Command::VolumeHeld { id, is_held: false });
    cluster.schedule();

    assert_eq!(only(&cluster, "job").state(), ReplicaState::Pending);
    assert_eq!(only(&cluster, "job").node, only(&cluster, "web").node);
}

#[test]
fn start_first_without_effect_gets_a_notice() {
    let notices = |settings: &str| {
        let jaco = format!("{JACO}{settings}");
        let resolved = Project::default().resolve(&jaco, &compose(1, START_FIRST, ""));
        format!("{:?}", resolved.notices)
    };

    assert_eq!(notices(""), "[]");
    let global = notices("services: [{name: web, placement: global}]");
    assert!(global.contains("web stops first despite"), "{global}");
}

#[test]
fn rollout_without_room_for_two_is_not_reported_as_stuck() {
    let keys = "deploy: {placement: {max_replicas_per_node: 1}, \
                update_config: {order: start-first}}";
    let mut cluster = running(SHARED, &compose(1, keys, ""));

    apply(&mut cluster, SHARED, &compose(2, keys, "")).unwrap();
    converge(&mut cluster, |cluster| {
        let outcome = outcome(cluster);
        assert!(!matches!(outcome, WaitOutcome::Stuck(_)), "{outcome:?}");
    });

    assert_eq!(only(&cluster, "web").revision, 2);
}

#[test]
fn status_names_a_stopped_service_with_a_route() {
    let route = "routes: [{domain: a.test, service: web, port: 80}]";
    let cluster = running(route, &compose(1, "scale: 0", ""));

    let status = status(&cluster.state, None, None).unwrap();
    assert!(status.deployments[0].status_details["web"].starts_with("stopped"));
}

#[test]
fn service_stays_with_the_volume_of_its_sidecar() {
    let compose = "services:
  vpn: {image: v}
  app: {image: a, network_mode: 'service:vpn', volumes: ['data:/data']}
volumes: {data: {}}";
    let mut cluster = shop::running("", compose);
    let home = shop::only(&cluster, "app").node;

    cluster.must(shop::recreate("vpn"));
    shop::converge(&mut cluster, |_| {});
    let vpn = shop::only(&cluster, "vpn");
    assert_eq!((vpn.number, &vpn.node), (2, &home));

    // Without that node, the service is still of use to its other clients.
    shop::lose(&mut cluster, &home);
    shop::converge(&mut cluster, |_| {});
    assert_ne!(shop::only(&cluster, "vpn").node, home);
}

#[test]
fn running_service_follows_a_volume_that_it_begins_to_mount() {
    for keys in ["", START_FIRST] {
        let files = |mounts| format!("  files: {{image: f, volumes: [{mounts}], {keys}}}\n");
        let mut cluster = running("", &compose(1, "", &files("")));
        let home = nodes(&cluster, &["web"]);
        assert_ne!(nodes(&cluster, &["files"]), home);

        apply(&mut cluster, "", &compose(1, "", &files("'data:/data:ro'"))).unwrap();
        converge(&mut cluster, |_| {});
        assert_eq!(nodes(&cluster, &["files"]), home);
    }
}

#[test]
fn mounts_of_volumes_on_two_nodes_are_refused() {
    let compose = "volumes: {a: {}, b: {}}
services:
  a: {image: a, volumes: ['a:/a']}
  b: {image: b, volumes: ['b:/b']}
";
    let cluster = running("", compose);
    assert_eq!(nodes(&cluster, &["a", "b"]).len(), 2);

    let both = format!("{compose}  backup: {{image: c, volumes: ['a:/a:ro', 'b:/b:ro']}}");
    let root = Caller::local("n1".into(), 0, "root".to_owned());
    let error = try_command(&cluster.state, &root.author, &shop::command("", &both)).unwrap_err();
    assert!(
        error.message.contains("`jaco volume move shop/a --to n"),
        "{error}"
    );
}

#[test]
fn volumes_that_a_service_connects_move_together() {
    let compose = "
services:
  first: {image: app, volumes: ['x:/x']}
  second: {image: app, volumes: ['x:/x', 'y:/y']}
  third: {image: app, volumes: ['y:/y', 'z:/z']}
volumes: {x: {}, y: {}, z: {}}";
    let mut cluster = running("", compose);

    copies::begin_move(&mut cluster, "x");
    assert_eq!(copies::transfer(&cluster).unwrap().1.volumes.len(), 3);
}
