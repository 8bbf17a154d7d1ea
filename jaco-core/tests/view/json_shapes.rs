//! The JSON output that users see, compared with the files in `golden/`.
//!
//! `JACO_GOLDEN=write cargo test -p jaco-core json_shapes` regenerates the files. Review the diff:
//! a new field is fine, but a renamed one is not.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::{env, fs};

use jaco_core::access::view::audit::{AuditFilter, AuditLog};
use jaco_core::cluster::Command;
use jaco_core::cluster::addresses::Scope;
use jaco_core::cluster::certs::{AccountKey, CertStep, Environment, Stage};
use jaco_core::cluster::command::ApplyOrigin;
use jaco_core::cluster::deployment::{Cause, ReplicaState};
use jaco_core::cluster::incidents::ReceiverKind;
use jaco_core::cluster::node::NodeCondition;
use jaco_core::deployments::view::changes::{AppliedRevision, changes};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::forecast::{self, Scenario};
use jaco_core::health::notify::{OPEN_AFTER, Watch, due};
use jaco_core::health::view::cluster::{self, Suffrage};
use jaco_core::health::view::receiver;
use jaco_core::id::{DeploymentName, Domain, NodeName, ReceiverName};
use jaco_core::ingress::view::{cert, route};
use jaco_core::manifest::output::ValidateOutput;
use jaco_core::manifest::spec::NetworkMode;
use jaco_core::network::checks::{self, Check, CheckOutcome};
use jaco_core::network::view::check::NetworkCheck;
use jaco_core::network::view::network;
use jaco_core::notice::Notice;
use jaco_core::ports::consensus::ConsensusStatus;
use jaco_core::status::overview::{DeploymentStatus, status};
use jaco_core::status::replica;
use jaco_core::time::Timestamp;
use jaco_testkit::builders::{Cluster, bundle, deployment, seen, service};
use serde::Serialize;

use crate::support::Project;

const JACO: &str = "deployment: shop\nroutes:\n\
    - {domain: shop.example, service: web, port: 8080}\n\
    - {domain: shop.example, service: api, port: 90, path: /api, strip_path: true, tls: auto}\n\
    services:\n- {name: web, replicas: 2}\n";
const COMPOSE: &str = "services:\n  web:\n    image: web:1\n    depends_on: {api: {condition: \
    service_healthy}}\n  api:\n    image: api:1\n    ports: ['9000:90']\n    deploy: {resources: \
    {reservations: {cpus: '0.5', memory: 64M}}}\n";

/// Returns a shop on three nodes, with one failed replica and one lost node.
fn shop() -> Cluster {
    let mut cluster = Cluster::of(3);
    let spec = Project::default().spec(JACO, COMPOSE);
    cluster.deploy(spec).unwrap();
    cluster.settle();
    let failed = cluster.state.replicas().find(|r| r.service == "web".into());
    let failed = failed.unwrap().clone();
    let mut failure = seen(&failed, ReplicaState::Failed);
    failure.observation.started_at = Some(Timestamp(1_000_000));
    failure.observation.since = Some(Timestamp(1_001_500));
    failure.observation.cause = Some(Cause {
        code: Some(ErrorCode::ContainerExited),
        message: "exited with status 3".to_owned(),
        details: BTreeMap::from([("exit_code".to_owned(), "3".to_owned())]),
        kind: None,
    });
    cluster.must(Command::Observe {
        node: failed.node.clone(),
        observations: vec![failure],
    });
    certify(&mut cluster);
    cluster.must(Command::NodeCondition {
        node: NodeName::new("n3"),
        condition: NodeCondition::Unreachable,
    });
    cluster
}

/// Issues a certificate for the shop's domain, followed by a failed renewal.
fn certify(cluster: &mut Cluster) {
    let account = AccountKey {
        directory: "https://ca.example/dir".to_owned(),
        contact: None,
    };
    let ordered = CertStep::Ordered {
        environment: Environment::Prod,
        account,
        url: "https://ca.example/order/1".to_owned(),
        key_sealed: "00".to_owned(),
        challenge: None,
    };
    let issued = CertStep::Issued {
        chain: "chain".to_owned(),
        serial: "0a".to_owned(),
        not_before: Timestamp(0),
        not_after: Timestamp(7_776_000_000),
    };
    let failed = CertStep::Failed {
        stage: Stage::Order,
        environment: Environment::Prod,
        reason: "too many certificates".to_owned(),
        rate_limited: true,
        retry_at: None,
    };
    let steps = [ordered.clone(), issued.clone(), ordered, issued, failed];
    for (after, step) in (0..).zip(steps) {
        let domain = Domain::new("shop.example");
        cluster.must(Command::Certificate {
            domain,
            after,
            step,
        });
    }
}

/// Compares with the golden file, or regenerates it if `JACO_GOLDEN=write` is set.
fn check(name: &str, shape: &impl Serialize) {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden");
    let path = directory.join(format!("{name}.json"));
    let mut text = serde_json::to_string_pretty(shape).unwrap();
    text.push('\n');
    if env::var("JACO_GOLDEN").is_ok_and(|wish| wish == "write") {
        fs::write(&path, &text).unwrap();
    }
    let golden = fs::read_to_string(&path).unwrap_or_default();
    assert!(golden == text, "{} is not:\n{text}", path.display());
}

#[test]
fn status_keeps_its_shape() {
    check("status", &status(&shop().state, None, None).unwrap());
}

/// Returns the raft status as seen by the member `me`. The leader is `n1`.
fn raft(cluster: &Cluster, me: &str) -> ConsensusStatus {
    let member = |name: &str| cluster.state.nodes[name].member;
    ConsensusStatus {
        me: member(me),
        leader: Some(member("n1")),
        term: 2,
        applied: cluster.state.index,
        voters: BTreeSet::from([member("n1")]),
        learners: BTreeSet::from([member("n2")]),
        followers: BTreeMap::new(),
        awaits_upgrade: false,
    }
}

#[test]
fn regression_suffrage_is_unknown_to_a_follower() {
    let cluster = shop();
    let nodes = cluster::status(&cluster.state, &raft(&cluster, "n2")).nodes;
    assert!(nodes.iter().all(|node| node.suffrage == Suffrage::Unknown));
}

/// Checks the body that a webhook receives.
#[test]
fn notification_keeps_its_shape() {
    let mut cluster = shop();
    let name = ReceiverName::new("ops");
    cluster.must(Command::ReceiverSet {
        name: name.clone(),
        kind: ReceiverKind::Webhook,
        address_sealed: String::new(),
    });
    let (raft, mut watch) = (raft(&cluster, "n1"), Watch::default());
    assert_eq!(watch.check(&cluster.state, &raft, cluster.now), None);
    cluster.now = cluster.now + OPEN_AFTER;
    let begun = watch.check(&cluster.state, &raft, cluster.now);
    cluster.must(begun.unwrap());
    let messages = due(&cluster.state, &BTreeSet::new(), cluster.now);
    let message: serde_json::Value = serde_json::from_str(&messages[0].body).unwrap();
    check("notification", &message);
    check("notify_list", &receiver::list(&cluster.state));
}

#[test]
fn cluster_status_keeps_its_shape() {
    let cluster = shop();
    let mut shape = cluster::status(&cluster.state, &raft(&cluster, "n1"));
    // The hash changes with any new state field, which is not a change of shape.
    shape.state_hash = Some("0".repeat(64));
    check("cluster_status", &shape);
}

#[test]
fn node_list_keeps_its_shape() {
    check("node_list", &cluster::nodes(&shop().state));
}

#[test]
fn get_route_keeps_its_shape() {
    let (node, domain) = (NodeName::new("n1"), Domain::new("shop.example"));
    let shape = route::detail(&shop().state, &node, &domain).unwrap();
    check("get_route", &shape);
}

#[test]
fn cert_list_keeps_its_shape() {
    check("cert_list", &cert::list(&shop().state));
}

#[test]
fn get_replica_keeps_its_shape() {
    let state = shop().state;
    let failed = state
        .replicas()
        .find(|replica| replica.observed.cause.is_some());
    let shape = replica::detail(&state, &failed.unwrap().id).unwrap();
    check("get_replica", &shape);
}

#[test]
fn get_network_keeps_its_shape() {
    let scope = |network: &str| Scope {
        deployment: DeploymentName::new("shop"),
        network: network.into(),
    };
    let state = shop().state;
    check(
        "get_network",
        &network::detail(&state, &scope("_default")).unwrap(),
    );
    let error = network::detail(&state, &scope("back")).unwrap_err();
    assert_eq!(error.code, ErrorCode::ValidationFailed);
    assert!(error.message.ends_with("known: _default"), "{error:?}");
}

#[test]
fn net_check_keeps_its_shape() {
    let (node, state) = (NodeName::new("n1"), shop().state);
    let wanted = checks::desired(&state, &node);
    let rows = wanted.iter().map(|check| match check {
        Check::Echo { to, .. } if *to == NodeName::new("n3") => {
            checks::row(&node, check, &CheckOutcome::Failed("no answer".to_owned()))
        }
        Check::Name { address, .. } => {
            let found = CheckOutcome::Addresses(BTreeSet::from([*address]));
            checks::row(&node, check, &found)
        }
        _ => checks::row(&node, check, &CheckOutcome::Fine),
    });
    let silent = checks::unreachable_row(&NodeName::new("n2"), "it does not answer");
    check(
        "net_check",
        &NetworkCheck::of(rows.chain([silent]).collect()),
    );
}

#[test]
fn validate_keeps_its_shape() {
    let compose = "version: '3'\nservices:\n  web:\n    image: w\n    net: x\n    foo: 1\n    \
                   ports: ['80:80']\n";
    let resolved = Project::default().resolve("deployment: shop\ncolour: red\n", compose);
    check("validate", &ValidateOutput::from(resolved));
}

#[test]
fn audit_keeps_its_shape() {
    let events = AuditFilter::new(None, &[])
        .unwrap()
        .events(&shop().state, 0);
    check("audit", &AuditLog { events });
}

#[test]
fn plan_keeps_its_shape() {
    let cluster = shop();
    let compose = COMPOSE.replace("api:1", "api:2").replace("'0.5'", "'8'");
    let spec = Project::default().spec(JACO, &compose);
    let command = Command::Apply {
        bundle: Arc::new(bundle()),
        spec: Arc::new(spec),
        origin: ApplyOrigin::Files,
    };
    let scenario = Scenario {
        change: Some(command),
        loss: Some(NodeName::new("n2")),
    };
    let shape = forecast::predict(&cluster.state, &scenario, cluster.now).unwrap();
    check("plan", &shape);
}

#[test]
fn apply_keeps_its_shape() {
    let old = Project::default().spec(JACO, COMPOSE);
    let new = Project::default().spec(
        &JACO.replace("/api", "/v2"),
        &COMPOSE.replace("web:1", "web:2").replace("9000", "9001"),
    );
    let shape = AppliedRevision {
        deployment: DeploymentName::new("shop"),
        revision: 2,
        changed: true,
        changes: changes(Some(&old), &new),
        notices: vec![Notice::Rendered(
            "services.web: web:2 stays a tag".to_owned(),
        )],
        converged: Some(true),
    };
    check("apply", &shape);
}

#[test]
fn error_keeps_its_shape() {
    let error = Error::new(ErrorCode::PortConflict, "host port 9000/tcp is taken")
        .with("owner", "other/web");
    check("error", &error.document());
}

#[test]
fn regression_network_follower_is_not_stuck() {
    let mut cluster = Cluster::of(1);
    let mut beside = service(1, "b");
    beside.network_mode = NetworkMode::Service("base".into());
    beside.networks.clear();
    let spec = deployment("d", [("base", service(1, "a")), ("beside", beside)]);
    cluster.deploy(spec).unwrap();
    let before = status(&cluster.state, None, None).unwrap();
    assert_eq!(before.deployments[0].status, DeploymentStatus::Progressing);
    cluster.settle();
    let after = status(&cluster.state, None, None).unwrap();
    assert_eq!(after.deployments[0].status, DeploymentStatus::Active);
}
