//! Tests which container gets which unnamed volume, and that it stays.

use std::collections::BTreeSet;

use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::{KEPT_REVISIONS, Replica};
use jaco_core::id::{DeploymentName, ReplicaId};
use jaco_core::manifest::spec::{Mount, MountSource, ServiceKind, ServiceSpec};
use jaco_core::node::containers::DesiredReplica;
use jaco_core::node::containers::unnamed_volumes::{UnnamedVolumes, paths};
use jaco_core::ports::container_runtime::EngineVolume;
use jaco_testkit::builders::{Cluster, data_mount, deployment, service};

const PATH: &str = "/var/lib/db";

fn database(hash: &str) -> ServiceSpec {
    let mut service = service(1, hash);
    service.container.mounts = vec![Mount {
        target: PATH.to_owned(),
        source: MountSource::Anonymous,
        read_only: false,
    }];
    service
}

fn deploy(cluster: &mut Cluster, services: &[(&'static str, &str)]) {
    let services = services.iter().map(|(name, hash)| (*name, database(hash)));
    cluster.deploy(deployment("d", services)).unwrap();
    cluster.settle();
}

fn replica(cluster: &Cluster, service: &str) -> Replica {
    let mut all = cluster.state.replicas();
    let found = all.find(|replica| replica.service.as_str() == service);
    Replica::clone(found.unwrap())
}

/// Assigns the volume of a service's replica and returns its engine name.
fn assign(record: &mut UnnamedVolumes, cluster: &Cluster, service: &str) -> String {
    let replica = replica(cluster, service);
    record.assign(&cluster.state, &replica, &BTreeSet::from([PATH.to_owned()]));
    let mut own = record.all().iter().filter(|it| it.replica == replica.id);
    own.next().unwrap().engine_name.clone()
}

fn obsolete(record: &mut UnnamedVolumes, cluster: &Cluster) -> Vec<String> {
    let found = record.obsolete(&cluster.state);
    found.into_iter().map(|it| it.engine_name).collect()
}

#[test]
fn replacement_inherits_the_old_replicas_volume() {
    let mut cluster = Cluster::of(1);
    deploy(&mut cluster, &[("db", "a"), ("other", "a")]);
    let mut record = UnnamedVolumes::default();
    let first = assign(&mut record, &cluster, "db");
    assert_eq!(
        assign(&mut record, &cluster, "db"),
        first,
        "after a restart"
    );
    assert_ne!(assign(&mut record, &cluster, "other"), first);
    let before = replica(&cluster, "db").id;
    deploy(&mut cluster, &[("db", "b"), ("other", "a")]);
    assert_ne!(replica(&cluster, "db").id, before);
    assert_eq!(
        assign(&mut record, &cluster, "db"),
        first,
        "after an update"
    );
    assert_eq!(obsolete(&mut record, &cluster), Vec::<String>::new());
}

#[test]
fn replicas_on_one_node_have_their_own_volumes() {
    let mut cluster = Cluster::of(1);
    let mut service = database("a");
    service.replicas = 3;
    cluster.deploy(deployment("d", [("db", service)])).unwrap();
    cluster.settle();
    let mut record = UnnamedVolumes::default();
    for replica in cluster.state.replicas() {
        record.assign(&cluster.state, replica, &BTreeSet::from([PATH.to_owned()]));
    }
    let names: BTreeSet<_> = record
        .all()
        .iter()
        .map(|it| it.engine_name.clone())
        .collect();
    assert_eq!(names.len(), 3);

    // The state has the name of one. Only the node notices that another has vanished.
    let mut required = 0;
    for replica in cluster.state.replicas() {
        record.note_created(&replica.id);
        required += record.required(&cluster.state, replica).len();
    }
    assert!(required >= 2, "{required}");

    // A script can remove them one after the other, by the names of a single listing.

    let listed = Vec::from_iter(names.iter().map(|name| record.listed_key(name)));
    for (name, key) in names.iter().zip(listed) {
        assert_eq!(record.listed_key(name), key);
        record.forget(name);
    }
}

#[test]
fn volume_outlives_its_service_and_a_deletion() {
    let mut cluster = Cluster::of(1);
    deploy(&mut cluster, &[("db", "a"), ("web", "a")]);
    let mut record = UnnamedVolumes::default();
    let volume = assign(&mut record, &cluster, "db");

    for number in 0..=KEPT_REVISIONS {
        deploy(&mut cluster, &[("web", &format!("b{number}"))]);
    }
    let name = DeploymentName::new("d");
    cluster.must(Command::Delete { deployment: name });
    cluster.settle();
    assert_eq!(obsolete(&mut record, &cluster), Vec::<String>::new());

    deploy(&mut cluster, &[("db", "a")]);
    assert_eq!(assign(&mut record, &cluster, "db"), volume);
}

#[test]
fn volumes_from_earlier_versions_are_adopted() {
    let mut cluster = Cluster::of(1);
    deploy(&mut cluster, &[("db", "a")]);
    let mut record = UnnamedVolumes::default();
    let found = |replica: &ReplicaId, path: &str, name: &str| EngineVolume {
        replica: replica.clone(),
        path: path.to_owned(),
        name: name.to_owned(),
    };
    let old = replica(&cluster, "db").id;
    record.adopt(&cluster.state, &found(&old, PATH, "abc"));
    record.adopt(&cluster.state, &found(&old, PATH, "abc"));
    record.adopt(&cluster.state, &found(&ReplicaId::new("gone"), PATH, "def"));
    assert_eq!(record.all().len(), 1);
    deploy(&mut cluster, &[("db", "b")]);
    assert_eq!(assign(&mut record, &cluster, "db"), "abc");
}

#[test]
fn disposable_and_mounted_paths_are_not_kept() {
    let image = [PATH.to_owned(), "/data/".to_owned(), "/cache".to_owned()];
    let mut service = service(1, "a");
    service.container.mounts = vec![data_mount()];
    service.disposable.insert("/cache".to_owned());
    assert_eq!(paths(&service, &image), BTreeSet::from([PATH.to_owned()]));
    service.kind = ServiceKind::Job;
    assert_eq!(paths(&service, &image), BTreeSet::new());
}

#[test]
fn volume_stays_mounted_when_the_image_drops_it() {
    let mut service = service(1, "a");
    service
        .unnamed_volumes
        .insert(PATH.to_owned(), format!("db:{PATH}"));

    assert!(paths(&service, &["/var/lib".to_owned()]).contains(PATH));
}

#[test]
fn new_image_must_not_declare_a_volume_inside_the_data() {
    let mut cluster = Cluster::of(1);
    deploy(&mut cluster, &[("db", "a")]);
    let mut new = database("b");
    new.container.image = "db:2".to_owned();
    cluster.deploy(deployment("d", [("db", new)])).unwrap();

    let mut starting = replica(&cluster, "db");
    starting.revision = 2;
    let wanted = DesiredReplica {
        replica: starting.into(),
        deployment: cluster.state.deployments["d"].clone(),
    };
    let check = |path: &str| {
        UnnamedVolumes::default().require_nothing_hidden(&wanted, &[path.to_owned()].into())
    };
    assert!(check("/var/lib/db/data").is_err());
    assert!(check(PATH).is_ok() && check("/var/lib").is_ok());
}
