//! Several people share a deployment: locks, deploys of some services, and the role `operate`.

use std::sync::Arc;

use jaco_core::access::{Author, Rights, Role};
use jaco_core::cluster::sources::SourceAction;
use jaco_core::cluster::update_action::UpdateAction;
use jaco_core::cluster::volume_copies::CopyStep;
use jaco_core::cluster::volumes::{VolumeAccess, VolumeId};
use jaco_core::cluster::way_back::RollbackScope;
use jaco_core::cluster::{Command, Proposal};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::id::Identity;
use jaco_core::manifest::spec::FileKind;
use jaco_testkit::builders::Cluster;

use crate::support::shop::{apply, command, refusal, replicas, restart, rollback, running, scale};

const SHOP: &str = "
services:
  web: {image: 'web:1'}
  worker: {image: 'worker:1'}
";

fn with_tokens() -> Cluster {
    let mut cluster = running("", SHOP);

    for (name, role) in [
        ("ann", Role::Deploy),
        ("bob", Role::Deploy),
        ("ops", Role::Operate),
    ] {
        cluster.must(Command::TokenIssue {
            hash: name.to_owned(),
            name: Identity::new(name),
            rights: Rights::of(role),
            ttl: None,
        });
    }
    cluster
}

fn run_as(cluster: &mut Cluster, token: &str, command: Command) -> Result<(), Error> {
    let proposal = Proposal {
        at: cluster.now,
        author: Author::Token(token.to_owned()),
        command,
    };
    cluster.propose(&proposal).map(drop)
}

fn lock() -> Command {
    Command::Lock("shop".into(), "moving the orders".to_owned())
}

fn unlock(force: bool) -> Command {
    Command::Unlock {
        deployment: "shop".into(),
        force,
    }
}

fn deploy_only(services: &[&str], compose: &str) -> Command {
    let mut deploy = command("", compose);
    if let Command::Apply { bundle, .. } = &mut deploy {
        Arc::make_mut(bundle).facts.named_services =
            services.iter().map(|&name| name.into()).collect();
    }
    deploy
}

#[test]
fn lock_stops_the_releases_of_others() {
    let mut cluster = with_tokens();
    let update = command("", &SHOP.replace("web:1", "web:2"));
    run_as(&mut cluster, "ann", lock()).unwrap();

    let delete = Command::Delete {
        deployment: "shop".into(),
    };
    let id = VolumeId::new(&"shop".into(), "jaco_shop_db", &"node-1".into());
    let volume = |access| Command::Volume {
        id: id.clone(),
        access,
    };
    let sync = Command::SteerSource("shop".into(), SourceAction::Sync);
    for refused in [
        volume(VolumeAccess::Remove),
        volume(VolumeAccess::Restore),
        Command::AdoptVolume(id.clone()),
        Command::ForgetHostData("shop".into(), "/srv/uploads".to_owned()),
        Command::VolumeCopies(CopyStep::Begin {
            deployment: "shop".into(),
            transfers: Vec::new(),
        }),
        Command::SteerUpdate("shop".into(), UpdateAction::Abort),
        Command::SteerUpdate("shop".into(), UpdateAction::Promote),
        Command::ApproveCommit("shop".into(), "a".repeat(40)),
        sync.clone(),
        update.clone(),
        rollback(RollbackScope::Release, None),
        delete,
        lock(),
        unlock(false),
    ] {
        let message = run_as(&mut cluster, "bob", refused).unwrap_err().message;
        assert!(
            message.contains("locked by ann") && message.contains("moving the orders"),
            "{message}"
        );
    }
    run_as(&mut cluster, "bob", restart("web")).unwrap();
    run_as(&mut cluster, "ann", update).unwrap();
    let own_sync = run_as(&mut cluster, "ann", sync).unwrap_err().message;
    assert!(own_sync.contains("`jaco unlock shop` ends"), "{own_sync}");

    run_as(&mut cluster, "bob", unlock(true)).unwrap();
    run_as(&mut cluster, "bob", command("", SHOP)).unwrap();
}

#[test]
fn lock_stops_a_new_version_of_a_secret_in_use() {
    let mut cluster = with_tokens();
    let set = |name: &str, hash: &str| Command::FileSet {
        kind: FileKind::Secret,
        name: name.to_owned(),
        hash: hash.repeat(64),
        size: 1,
    };
    cluster.must(set("key", "a"));
    let compose = SHOP.replace("'web:1'", "'web:1', secrets: [key]");
    apply(
        &mut cluster,
        "",
        &format!("{compose}secrets: {{key: {{external: true}}}}"),
    )
    .unwrap();
    run_as(&mut cluster, "ann", lock()).unwrap();

    let refused = run_as(&mut cluster, "bob", set("key", "b")).unwrap_err();
    assert!(refused.message.contains("locked by ann"), "{refused}");
    run_as(&mut cluster, "bob", set("other", "b")).unwrap();
    run_as(&mut cluster, "ann", set("key", "b")).unwrap();
}

#[test]
fn lock_through_the_socket_stops_all_of_its_users() {
    let mut cluster = running("", SHOP);
    cluster.must(lock());
    assert!(refusal(&cluster, &command("", SHOP)).contains("locked by local"));

    cluster.must(unlock(false));
    assert_eq!(refusal(&cluster, &command("", SHOP)), "");
}

#[test]
fn deploy_of_one_service_keeps_the_stop_of_another() {
    let mut cluster = running("", SHOP);
    cluster.must(scale("worker", 0));
    cluster.settle();

    cluster.must(deploy_only(&["web"], &SHOP.replace("web:1", "web:2")));
    cluster.settle();
    let spec = cluster.state.deployments["shop"].spec();
    assert_eq!(spec.services["web"].container.image, "web:2");
    assert!(replicas(&cluster, "worker").is_empty());

    cluster.must(deploy_only(&["worker"], &SHOP.replace("web:1", "web:2")));
    cluster.settle();
    assert_eq!(replicas(&cluster, "worker").len(), 1);
}

#[test]
fn deploy_of_one_service_never_changes_another() {
    let cluster = running("", SHOP);

    for (compose, named) in [
        (SHOP.replace(":1", ":2"), "also change worker"),
        (
            SHOP.replace("worker:", "mailer:"),
            "also change mailer, worker",
        ),
        (SHOP.replace("web: ", "site: "), "no service \"web\""),
    ] {
        let message = refusal(&cluster, &deploy_only(&["web"], &compose));
        assert!(message.contains(named), "{message}");
    }
}

#[test]
fn operator_changes_no_data_and_reads_no_secret() {
    let mut cluster = with_tokens();
    apply(&mut cluster, "", &SHOP.replace("web:1", "web:2")).unwrap();
    cluster.settle();

    let mut with_old_values = rollback(RollbackScope::Release, None);
    if let Command::GoBack(order) = &mut with_old_values {
        order.terms.takes_old_values = true;
    }
    for refused in [
        with_old_values,
        rollback(RollbackScope::Data, None),
        command("", SHOP),
        Command::ShowSecrets {
            deployment: "shop".into(),
        },
        Command::Exec {
            deployment: "shop".into(),
            replica: replicas(&cluster, "web")[0].id.clone(),
            port: None,
        },
    ] {
        let error = run_as(&mut cluster, "ops", refused).unwrap_err();
        assert_eq!(error.code, ErrorCode::PermissionDenied, "{error}");
    }

    for allowed in [
        rollback(RollbackScope::Release, None),
        scale("web", 2),
        restart("worker"),
    ] {
        run_as(&mut cluster, "ops", allowed).unwrap();
        cluster.settle();
    }
}
