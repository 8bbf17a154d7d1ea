//! `jaco restart`, and `jaco stop` with `jaco start`, keep the containers and their files.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::{Replica, ReplicaState};
use jaco_core::cluster::volumes::{VolumeAccess, VolumeId};
use jaco_core::id::{NodeName, ReplicaId};
use jaco_core::network::bridges;
use jaco_core::node::containers::kept;
use jaco_core::ports::container_runtime::{ContainerStatus, ObservedContainer};
use jaco_testkit::builders::Cluster;

use crate::support::shop::{self, converge, running};

const WEB: &str = "services: {web: {image: 'web:1', scale: 4, \
                   deploy: {update_config: {parallelism: 0}}}}";
const DB: &str = "services: {web: {image: 'web:1', volumes: ['data:/d']}}\nvolumes: {data: {}}";

/// Returns the properties that Docker cannot change in an existing container.
fn containers(cluster: &Cluster) -> BTreeMap<ReplicaId, (NodeName, Option<Ipv4Addr>)> {
    let serving = cluster.state.replicas().filter(|web| web.is_serving());

    serving
        .map(|web| (web.id.clone(), (web.node.clone(), web.address())))
        .collect()
}

fn is_kept(cluster: &Cluster, replica: &Replica) -> bool {
    let container = ObservedContainer {
        id: "1".to_owned(),
        replica: replica.id.clone(),
        spec_hash: replica.spec_hash.to_string(),
        generation: replica.generation,
        status: ContainerStatus::Exited,
        health: None,
        started_at: None,
        finished_at: None,
        exit_code: 0,
        oom_killed: false,
        error: String::new(),
    };

    kept::is_at_rest(&cluster.state, &replica.node, &container)
}

fn run(cluster: &mut Cluster, command: Command) {
    cluster.must(command);
    converge(cluster, |_| {});
}

#[test]
fn restart_takes_the_same_containers_in_turn() {
    let mut cluster = running("", WEB);
    let before = containers(&cluster);

    cluster.must(shop::restart("web"));
    converge(&mut cluster, |now| assert!(!containers(now).is_empty()));

    assert_eq!(containers(&cluster), before);
    assert!(cluster.state.replicas().all(|web| web.generation == 2));
    assert!(cluster.state.deployments["shop"].kept_containers.is_empty());
}

#[test]
fn recreate_replaces_the_containers() {
    let mut cluster = running("", WEB);
    run(&mut cluster, shop::recreate("web"));

    assert_eq!(containers(&cluster).len(), 4);
    assert!(cluster.state.replicas().all(|web| web.number > 4));
}

#[test]
fn start_resumes_the_stopped_containers() {
    for (compose, size) in [(WEB, 4), (DB, 1)] {
        let mut cluster = running("", compose);
        let before = containers(&cluster);
        let replicas = shop::replicas(&cluster, "web");

        run(&mut cluster, shop::scale("web", 0));
        for web in &replicas {
            assert!(is_kept(&cluster, web));
            assert!(!bridges::desired(&cluster.state, &web.node).is_empty());
        }
        run(&mut cluster, shop::scale("web", size));
        assert_eq!(containers(&cluster), before);

        // This start arrives while they are still stopping.
        cluster.must(shop::scale("web", 0));
        cluster.schedule();
        run(&mut cluster, shop::scale("web", size));
        assert_eq!(containers(&cluster), before);
    }
}

#[test]
fn stopped_container_is_removed_once_it_cannot_start() {
    let stopped = || {
        let mut cluster = running("", DB);
        let web = shop::only(&cluster, "web");
        run(&mut cluster, shop::scale("web", 0));
        (cluster, web)
    };
    let removal = Command::Volume {
        id: VolumeId {
            deployment: "shop".into(),
            volume: "jaco_shop_data".to_owned(),
            node: stopped().1.node,
        },
        access: VolumeAccess::Remove,
    };
    let deletion = Command::Delete {
        deployment: "shop".into(),
    };
    let update = shop::command("", &DB.replace("web:1", "web:2"));

    for command in [removal, deletion, update] {
        let (mut cluster, web) = stopped();
        cluster.must(command);
        assert!(!is_kept(&cluster, &web));
    }
}

#[test]
fn unhealthy_replica_is_restarted_only_without_data() {
    for (compose, restarts) in [(WEB, 1), (DB, 0)] {
        let mut cluster = running("", compose);
        let web = shop::replicas(&cluster, "web").remove(0);

        shop::observe(&mut cluster, &web, ReplicaState::Degraded);
        cluster.schedule();

        let web = cluster.state.replica(&web.id).unwrap();
        assert_eq!((web.restarts.total, web.is_serving()), (restarts, false));
    }
}
