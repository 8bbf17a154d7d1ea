//! Tests the refusal of commands that would lose data, or that name something unknown.

use jaco_core::access::Caller;
use jaco_core::cluster::registry_logins::RegistryName;
use jaco_core::cluster::volumes::VolumeId;
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::id::{DeploymentName, NodeName, ReceiverName, ServiceName};
use jaco_core::manifest::spec::VolumeSpec;
use jaco_testkit::builders::{Cluster, data_mount, deployment, service, try_command};

fn operator() -> Caller {
    Caller::local(NodeName::new("n1"), 0, "root".to_owned())
}

fn check(state: &ClusterState, caller: &Caller, command: &Command) -> Result<(), Error> {
    try_command(state, &caller.author, command)
}

fn fill(cluster: &mut Cluster, node: &str) {
    cluster.must(Command::VolumeHeld {
        id: VolumeId {
            deployment: DeploymentName::new("shop"),
            volume: "jaco_shop_db".to_owned(),
            node: NodeName::new(node),
        },
        is_held: true,
    });
}

fn remove(node: &str, force: bool) -> Command {
    Command::NodeRemove {
        node: NodeName::new(node),
        force,
        is_compromised: false,
    }
}

#[test]
fn regression_node_with_the_only_copy_cannot_be_removed() {
    let mut cluster = Cluster::of(3);
    fill(&mut cluster, "n2");
    let caller = operator();
    let error = check(&cluster.state, &caller, &remove("n2", false)).unwrap_err();
    assert_eq!(error.code, ErrorCode::NodeHostsPinnedReplicas);
    assert_eq!(error.details["volumes"], "shop/db");
    assert_eq!(check(&cluster.state, &caller, &remove("n1", false)), Ok(()));
    assert_eq!(check(&cluster.state, &caller, &remove("n2", true)), Ok(()));
    // A newer copy supersedes the old one.
    fill(&mut cluster, "n3");
    assert_eq!(check(&cluster.state, &caller, &remove("n2", false)), Ok(()));
    assert!(check(&cluster.state, &caller, &remove("n3", false)).is_err());
}

#[test]
fn data_blocks_node_removal_when_scaled_to_zero() {
    let mut cluster = Cluster::of(2);
    let mut db = service(1, "a");
    db.container.mounts.push(data_mount());
    let mut spec = deployment("shop", [("db", db)]);
    let volume = VolumeSpec::of("shop", "data");
    spec.volumes.insert("data".to_owned(), volume);
    cluster.deploy(spec).unwrap();
    cluster.settle();
    let node = cluster.state.replicas().next().unwrap().node.clone();
    let command = remove(node.as_str(), false);
    let refused = cluster.apply(command.clone()).unwrap_err();
    assert_eq!(refused.details["replicas"], "shop-db-1");
    cluster.must(Command::Scale {
        deployment: DeploymentName::new("shop"),
        service: ServiceName::new("db"),
        replicas: 0,
    });
    cluster.settle();
    let refused = check(&cluster.state, &operator(), &command).unwrap_err();
    assert_eq!(refused.details["volumes"], "shop/data");
}

#[test]
fn logout_of_unknown_registry_path_is_rejected() {
    let mut cluster = Cluster::of(1);
    let name = |text| RegistryName::parse(text).unwrap();
    let log_out = |text| Command::RegistryLogout {
        registry: name(text),
    };
    let check = |cluster: &Cluster, text| check(&cluster.state, &operator(), &log_out(text));
    assert_eq!(check(&cluster, "ghcr.io"), Ok(()));
    cluster.must(Command::RegistryLogin {
        registry: name("ghcr.io/team"),
        username: "ci".to_owned(),
        password_sealed: "00".to_owned(),
    });
    let error = check(&cluster, "ghcr.io").unwrap_err();
    assert!(error.message.contains("ghcr.io/team"), "{error}");
    assert_eq!(check(&cluster, "ghcr.io/team"), Ok(()));
    assert_eq!(check(&cluster, "quay.io"), Ok(()));
}

#[test]
fn unknown_receiver_cannot_be_removed() {
    let cluster = Cluster::of(1);
    let caller = Caller {
        write_id: Some("a1".to_owned().into()),
        ..operator()
    };
    let name = ReceiverName::new("ops");
    let command = caller.once(Command::ReceiverRemove { name });
    let error = check(&cluster.state, &caller, &command).unwrap_err();
    assert!(error.message.contains("jaco notify list"), "{error}");
}
