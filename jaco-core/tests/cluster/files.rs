//! Cluster secrets and configs: their users get the newest version, and nothing else changes.

use std::collections::BTreeSet;

use jaco_core::access::{Rights, Role};
use jaco_core::cluster::deployment::{Deployment, ReplicaState};
use jaco_core::cluster::{Command, blobs};
use jaco_core::deployments::decide::deploy::admits;
use jaco_core::deployments::rules::check_revision;
use jaco_core::deployments::view::file::list;
use jaco_core::error::ErrorCode;
use jaco_core::hash::sha256_hex;
use jaco_core::id::DeploymentName;
use jaco_core::manifest::spec::{DeploymentSpec, FileKind, MountSource};
use jaco_core::time::Timestamp;
use jaco_testkit::builders::{Cluster, revert, seen};

use crate::support::{JACO, Project};

const COMPOSE: &str = "\
services:
  web: {image: web, secrets: [key], configs: [{source: site, target: /site}]}
  aside: {image: web}
secrets: {key: {external: true, name: api-key}}
configs: {site: {external: true}}
";

fn spec() -> DeploymentSpec {
    Project::default().spec(JACO, COMPOSE)
}

fn set(cluster: &mut Cluster, kind: FileKind, name: &str, value: &str) {
    cluster.must(Command::FileSet {
        kind,
        name: name.to_owned(),
        hash: sha256_hex(value.as_bytes()),
        size: value.len() as u64,
    });
}

fn with_files() -> Cluster {
    let mut cluster = Cluster::of(1);
    set(&mut cluster, FileKind::Secret, "api-key", "one");
    set(&mut cluster, FileKind::Config, "site", "a page");
    cluster
}

fn shop(cluster: &Cluster) -> &Deployment {
    &cluster.state.deployments[&DeploymentName::new("shop")]
}

/// Returns the hash of the service's secret.
fn secret(cluster: &Cluster) -> String {
    let web = &shop(cluster).spec().services["web"];
    let mut trees = web.container.mounts.iter().filter_map(|m| match &m.source {
        MountSource::Files(tree) if tree.kind == FileKind::Secret => Some(tree),
        _ => None,
    });
    trees.next().unwrap().files[0].content.clone()
}

fn hashes(cluster: &Cluster) -> [String; 2] {
    let services = &shop(cluster).spec().services;
    ["web", "aside"].map(|name| services[name].spec_hash.to_string())
}

#[test]
fn missing_cluster_secret_is_rejected_with_a_hint() {
    let mut cluster = Cluster::of(1);
    set(&mut cluster, FileKind::Config, "site", "a page");
    let refused = cluster.deploy(spec()).unwrap_err();
    assert_eq!(
        refused.message,
        "the cluster has no secret \"api-key\"; set it first: `jaco secret set api-key`"
    );
    assert!(admits(&cluster.state, &spec(), &Rights::every()).is_err());
}

#[test]
fn limited_token_mounts_only_configs_that_were_granted() {
    let mut cluster = with_files();
    let limited = Rights {
        deployments: Some(["shop".into()].into()),
        ..Rights::default()
    };

    let refused = check_revision(&cluster.state, &spec(), &limited).unwrap_err();
    assert!(refused.message.contains("config \"site\""), "{refused}");

    cluster.deploy(spec()).unwrap();
    check_revision(&cluster.state, &spec(), &limited).unwrap();
}

#[test]
fn new_version_changes_only_its_users() {
    let mut cluster = with_files();
    cluster.deploy(spec()).unwrap();
    cluster.settle();
    let (revision, [web, aside]) = (shop(&cluster).current, hashes(&cluster));
    assert_eq!(secret(&cluster), sha256_hex(b"one"));
    cluster.deploy(spec()).unwrap();
    set(&mut cluster, FileKind::Secret, "api-key", "one");
    set(&mut cluster, FileKind::Secret, "other", "two");
    assert_eq!(shop(&cluster).current, revision);

    set(&mut cluster, FileKind::Secret, "api-key", "two");
    assert_eq!(shop(&cluster).current, revision + 1);
    assert_eq!(
        shop(&cluster).revision().cause.to_string(),
        "secret api-key version 2"
    );
    assert_eq!(secret(&cluster), sha256_hex(b"two"));
    let [new_web, same_aside] = hashes(&cluster);
    assert_ne!(new_web, web);
    assert_eq!(same_aside, aside);
    cluster.settle();
    cluster.deploy(spec()).unwrap();
    assert_eq!(shop(&cluster).current, revision + 1);
    // Restoring the first value restores the original spec hashes.
    set(&mut cluster, FileKind::Secret, "api-key", "one");
    assert_eq!(hashes(&cluster), [web, aside]);

    let plan = blobs::plan(&cluster.state, &Default::default(), Timestamp(0));
    for value in ["one", "a page"] {
        assert!(plan.fetch.contains(&sha256_hex(value.as_bytes())));
    }
}

#[test]
fn rollback_keeps_newest_secret_even_if_it_fails() {
    let mut cluster = with_files();
    cluster.deploy(spec()).unwrap();
    cluster.settle();
    set(&mut cluster, FileKind::Secret, "api-key", "two");
    cluster.settle();
    let deployment = DeploymentName::new("shop");
    cluster.must(revert(deployment, Some(1)));
    assert_eq!(secret(&cluster), sha256_hex(b"two"));
    cluster.settle();

    set(&mut cluster, FileKind::Secret, "api-key", "wrong");
    for _ in 0..40 {
        cluster.schedule();
        cluster.obey();
        let wrong = sha256_hex(b"wrong");
        let replicas = cluster.state.replicas().filter(|replica| {
            let service = shop(&cluster).service_of(replica);
            replica.service.as_str() == "web"
                && service.is_some_and(|it| format!("{it:?}").contains(&wrong))
        });
        let failed: Vec<_> = replicas
            .map(|replica| (replica.node.clone(), seen(replica, ReplicaState::Failed)))
            .collect();
        for (node, observation) in failed {
            let observations = vec![observation];
            cluster.must(Command::Observe { node, observations });
        }
        cluster.now = cluster.now + std::time::Duration::from_secs(2);
    }
    assert_eq!(
        secret(&cluster),
        sha256_hex(b"wrong"),
        "{:?}",
        shop(&cluster).rollouts
    );
}

#[test]
fn scoped_token_cannot_add_a_cluster_secret() {
    let mut cluster = with_files();
    let scoped = Rights {
        deployments: Some(BTreeSet::from(["shop".into()])),
        ..Rights::of(Role::Deploy)
    };
    let refused = admits(&cluster.state, &spec(), &scoped).unwrap_err();
    assert_eq!(refused.code, ErrorCode::PermissionDenied);
    cluster.deploy(spec()).unwrap();
    admits(&cluster.state, &spec(), &scoped).unwrap();
}

#[test]
fn total_size_is_limited() {
    let mut cluster = with_files();
    let mut large = |name: &str, size| {
        cluster.apply(Command::FileSet {
            kind: FileKind::Config,
            name: name.to_owned(),
            hash: sha256_hex(name.as_bytes()),
            size,
        })
    };
    large("most", 62 << 20).unwrap();
    assert!(large("more", 2 << 20).is_err());
    large("most", 1 << 20).unwrap();
    large("more", 1 << 20).unwrap();
}

#[test]
fn file_in_use_cannot_be_removed() {
    let mut cluster = with_files();
    cluster.deploy(spec()).unwrap();
    let remove = || Command::FileRemove {
        kind: FileKind::Secret,
        name: "api-key".to_owned(),
    };
    let refused = cluster.apply(remove()).unwrap_err();
    assert_eq!(refused.details["used_by"], "shop");
    let deployment = DeploymentName::new("shop");
    cluster.must(Command::Delete { deployment });
    cluster.must(remove());
    assert!(list(&cluster.state, FileKind::Secret).files.is_empty());
    assert_eq!(list(&cluster.state, FileKind::Config).files.len(), 1);
}
