//! The deployment `shop` on an in-memory cluster, applied from manifests.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use jaco_core::cluster::command::ApplyOrigin;
use jaco_core::cluster::deployment::{Phase, Replica, ReplicaState};
use jaco_core::cluster::node::NodeCondition;
use jaco_core::cluster::way_back::{RollbackOrder, RollbackScope};
use jaco_core::cluster::{Applied, Command, Proposal};
use jaco_core::deployments::way_back::plan::{RollbackPlan, describe};
use jaco_core::error::Error;
use jaco_core::hash::sha256_hex;
use jaco_core::id::NodeName;
use jaco_core::manifest::spec::FileKind;
use jaco_testkit::builders::{Cluster, seen, try_command};

use super::{JACO, Project, lines};

/// Returns the command that applies `compose`, with `settings` added to `jaco.yaml`.
pub fn command(settings: &str, compose: &str) -> Command {
    let resolved = Project::default().resolve(&format!("{JACO}{settings}"), compose);
    assert_eq!(lines(&resolved.report), "");

    Command::Apply {
        bundle: Arc::new(resolved.bundle.unwrap()),
        spec: Arc::new(resolved.spec.unwrap()),
        origin: ApplyOrigin::Files,
    }
}

pub fn apply(cluster: &mut Cluster, settings: &str, compose: &str) -> Applied {
    cluster.apply(command(settings, compose))
}

/// Returns the message with which an admin's command is refused, or an empty one.
pub fn refusal(cluster: &Cluster, command: &Command) -> String {
    let admin = Proposal::trusted(&cluster.state, cluster.now, command.clone());

    try_command(&cluster.state, &admin.author, command)
        .err()
        .map(|error| error.message)
        .unwrap_or_default()
}

/// Returns a cluster of three nodes on which the manifests have run for a minute.
pub fn running(settings: &str, compose: &str) -> Cluster {
    let mut cluster = Cluster::of(3);
    apply(&mut cluster, settings, compose).unwrap();
    converge(&mut cluster, |_| {});
    cluster
}

/// Advances by a minute in steps of a second, and calls `check` after each plan.
pub fn converge(cluster: &mut Cluster, mut check: impl FnMut(&Cluster)) {
    for _ in 0..60 {
        cluster.schedule();
        check(cluster);

        obey_except_jobs(cluster);
        cluster.now = cluster.now + Duration::from_secs(1);
    }
}

/// Runs all containers, and completes those of the service `job`.
fn obey_except_jobs(cluster: &mut Cluster) {
    cluster.obey();
    for job in replicas(cluster, "job") {
        if job.phase == Phase::Active && cluster.state.nodes.contains_key(&job.node) {
            observe(cluster, &job, ReplicaState::Completed);
        }
    }
}

pub fn replicas(cluster: &Cluster, service: &str) -> Vec<Replica> {
    let all = cluster.state.replicas();
    let own = all.filter(|replica| replica.service.as_str() == service);
    own.map(|replica| Replica::clone(replica)).collect()
}

/// Returns the only replica of a service.
pub fn only(cluster: &Cluster, service: &str) -> Replica {
    let [replica] = replicas(cluster, service).try_into().unwrap();
    replica
}

/// Returns the nodes that have a replica of one of the services.
pub fn nodes(cluster: &Cluster, services: &[&str]) -> BTreeSet<NodeName> {
    let all = services.iter().flat_map(|name| replicas(cluster, name));
    all.map(|replica| replica.node).collect()
}

pub fn observe(cluster: &mut Cluster, replica: &Replica, state: ReplicaState) {
    cluster.must(Command::Observe {
        node: replica.node.clone(),
        observations: vec![seen(replica, state)],
    });
}

pub fn lose(cluster: &mut Cluster, node: &NodeName) {
    cluster.must(Command::NodeCondition {
        node: node.clone(),
        condition: NodeCondition::Unreachable,
    });
}

pub fn restart(service: &str) -> Command {
    Command::Restart {
        deployment: "shop".into(),
        service: Some(service.into()),
        recreate: false,
    }
}

pub fn recreate(service: &str) -> Command {
    Command::Restart {
        deployment: "shop".into(),
        service: Some(service.into()),
        recreate: true,
    }
}

pub fn scale(service: &str, replicas: u32) -> Command {
    Command::Scale {
        deployment: "shop".into(),
        service: service.into(),
        replicas,
    }
}

/// Returns a cluster of one node with the secret `users`.
pub fn with_users() -> Cluster {
    let mut cluster = Cluster::of(1);

    cluster.must(Command::FileSet {
        kind: FileKind::Secret,
        name: "users".to_owned(),
        hash: "0".repeat(64),
        size: 1,
    });
    cluster
}

/// Sets the cluster's secret `key`.
pub fn set_secret(cluster: &mut Cluster, value: &str) {
    cluster.must(Command::FileSet {
        kind: FileKind::Secret,
        name: "key".to_owned(),
        hash: sha256_hex(value.as_bytes()),
        size: value.len() as u64,
    });
}

/// Returns the revision that `jaco rollback` restores.
pub fn rollback_target(cluster: &Cluster, deployment: &str) -> u64 {
    let order = RollbackOrder::new(deployment.into(), RollbackScope::Release, None);

    describe(&cluster.state, &order).unwrap().to
}

pub fn rollback(scope: RollbackScope, to: Option<u64>) -> Command {
    Command::go_back(RollbackOrder::new("shop".into(), scope, to))
}

pub fn rollback_plan(
    cluster: &Cluster,
    scope: RollbackScope,
    to: Option<u64>,
) -> Result<RollbackPlan, Error> {
    describe(
        &cluster.state,
        &RollbackOrder::new("shop".into(), scope, to),
    )
}
