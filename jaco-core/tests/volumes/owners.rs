//! A volume belongs to its deployment, whatever its `name`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::{assert_matches, slice};

use jaco_core::access::Rights;
use jaco_core::cluster::Command;
use jaco_core::cluster::volume_copies::CopyEvent;
use jaco_core::deployments::rules::check_revision;
use jaco_core::error::ErrorKind;
use jaco_core::id::ClusterId;
use jaco_core::manifest::host_access::Granted;
use jaco_core::manifest::spec::{DeploymentSpec, NetworkMode, VolumeSpec};
use jaco_core::node::containers::owned;
use jaco_core::volumes::ownership::{granted, is_own, owns};
use jaco_core::volumes::presence::Presence;
use jaco_core::volumes::standby::owned_leases;
use jaco_core::volumes::tasks::{CopyWork, due};
use jaco_core::volumes::transfers::{plan_move, plan_promotion};
use jaco_testkit::builders::{Cluster, revert};

use crate::support::Project;
use crate::support::copies::{
    COMPOSE, VOLUME, complete, volume, wait, wanted, with_standby, with_store,
};
use crate::support::shop::{converge, lose, running, scale};

/// Returns the deployment `blog`, whose volume has this Docker name.
fn blog(name: &str, settings: &str) -> DeploymentSpec {
    let compose = COMPOSE.replace("db: {}", &format!("db: {{name: {name}}}"));
    Project::default().spec(&format!("deployment: blog\n{settings}"), &compose)
}

/// Removes all rights from the current revision of `shop`, as if a plain token had applied it.
fn revoke_grants(cluster: &mut Cluster) {
    let shop = Arc::make_mut(cluster.state.deployments.get_mut("shop").unwrap());
    let revision = shop.revisions.get_mut(&shop.current).unwrap();
    Arc::make_mut(revision).granted = Granted::NONE;
}

#[test]
fn foreign_name_needs_the_right_host() {
    let mut cluster = Cluster::of(1);
    let token = Rights {
        allow_host: false,
        ..Rights::every()
    };
    let is_accepted =
        |cluster: &Cluster, name| check_revision(&cluster.state, &blog(name, ""), &token).is_ok();

    assert!(is_accepted(&cluster, "jaco_blog_other"));
    assert!(!is_accepted(&cluster, VOLUME) && !is_accepted(&cluster, "plain_data"));

    cluster.deploy(blog("plain_data", "")).unwrap();
    assert!(is_accepted(&cluster, "plain_data"));
}

#[test]
fn deployment_owns_only_volumes_with_its_labels_or_name() {
    let cluster = running("", COMPOSE);
    let (id, node) = (ClusterId::new("c1"), "n1".into());
    let spec = &cluster.state.deployments["shop"].spec().volumes["db"];
    let labels = owned(&id, &"shop".into(), "db", spec).labels;

    for labels in [labels, BTreeMap::new()] {
        let is_owner = |deployment: &str| {
            let presence = Presence::of(Some(&labels), &id, &deployment.into());
            owns(
                &cluster.state,
                &node,
                &(deployment.into(), VOLUME.to_owned()),
                presence,
            )
        };
        assert!(is_owner("shop") && !is_owner("blog"), "{labels:?}");
    }
}

#[test]
fn scale_and_rollback_grant_no_new_rights() {
    let mut cluster = running("", "services: {web: {image: w}}");
    revoke_grants(&mut cluster);

    cluster.must(scale("web", 2));
    assert_eq!(granted(&cluster.state, &"shop".into()), Granted::NONE);

    cluster.must(revert("shop".into(), Some(1)));
    assert_eq!(granted(&cluster.state, &"shop".into()), Granted::NONE);
    assert_eq!(granted(&cluster.state, &"gone".into()), Granted::NONE);
}

#[test]
fn deployment_cannot_change_the_lease_of_another() {
    let mut cluster = Cluster::of(1);
    let lease = |after| format!("volumes: {{db: {{standby: 1m, promote_after: {after}}}}}");

    let shop = Project::default().spec(&format!("deployment: shop\n{}", lease("30s")), COMPOSE);
    cluster.deploy(shop).unwrap();
    cluster.deploy(blog(VOLUME, &lease("1h"))).unwrap();
    cluster.settle();

    let leases = owned_leases(&cluster.state, &"n1".into());
    assert_eq!((leases.len(), leases[&volume()].as_secs()), (2, 25));
}

#[test]
fn backup_command_does_not_reach_the_network_of_the_host() {
    let compose = "services:
  agent: {image: a, network_mode: host}
  db: {image: db, network_mode: 'service:agent', volumes: ['db:/db']}
volumes: {db: {}}";
    let settings = "volumes: {db: {standby: off, backup: {schedule: '* * * * *', before: sync}}}";
    let (mut cluster, node) = with_store(settings, compose);
    let agent = &cluster.state.deployments["shop"].spec().services["agent"];
    assert_eq!(agent.network_mode, NetworkMode::Host);

    wait(&mut cluster, 60);
    let work = |cluster: &Cluster| due(&cluster.state, &node, cluster.now).remove(0).work;
    assert_matches!(work(&cluster), CopyWork::Backup(_));

    revoke_grants(&mut cluster);
    let CopyWork::Report(CopyEvent::Failed { reason, .. }) = work(&cluster) else {
        panic!("the command would run");
    };
    assert!(reason.contains("network_mode"), "{reason}");
}

#[test]
fn name_of_another_deployments_volume_is_refused() {
    let cluster = running("", COMPOSE);
    let error = check_revision(&cluster.state, &blog(VOLUME, ""), &Rights::every()).unwrap_err();

    assert!(
        error.message.contains("belongs to deployment shop"),
        "{error}"
    );
}

#[test]
fn volume_keeps_its_data_under_another_key() {
    let spec = VolumeSpec::of("shop", "db");
    let labelled = |key| owned(&ClusterId::new("c1"), &"shop".into(), key, &spec);

    assert!(is_own(
        &labelled("renamed"),
        &labelled("db").labels,
        Granted::NONE
    ));
}

#[test]
fn volume_that_another_deployment_mounts_does_not_move() {
    let mut cluster = running("", COMPOSE);
    cluster
        .deploy(blog(&format!("{VOLUME}, external: true"), ""))
        .unwrap();

    let step = plan_move(&cluster.state, &wanted("db")).unwrap();
    let error = cluster.apply(Command::VolumeCopies(step)).unwrap_err();
    assert_eq!(error.kind, Some(ErrorKind::InUse));
}

#[test]
fn guest_runs_where_the_owner_has_the_volume() {
    let guest_nodes = |cluster: &Cluster| {
        let replicas = cluster.state.deployments["blog"].replicas.values();
        Vec::from_iter(replicas.map(|replica| replica.node.clone()))
    };

    for mount in ["db:/db", "db:/db:ro"] {
        let (mut cluster, holder, standby) = with_standby();
        let compose = COMPOSE
            .replace("db:/db", mount)
            .replace("db: {}", &format!("db: {{name: {VOLUME}, external: true}}"));
        cluster
            .deploy(Project::default().spec("deployment: blog", &compose))
            .unwrap();
        converge(&mut cluster, |_| {});
        assert_eq!(guest_nodes(&cluster), slice::from_ref(&holder), "{mount}");

        lose(&mut cluster, &holder);
        let promotion = plan_promotion(&cluster.state, &wanted("db")).unwrap();
        cluster.must(Command::VolumeCopies(promotion));
        complete(&mut cluster);
        converge(&mut cluster, |_| {});
        assert_eq!(guest_nodes(&cluster), [standby], "{mount}");
    }
}
