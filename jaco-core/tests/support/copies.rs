//! The copies of the volume `shop/db`, made on an in-memory cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use jaco_core::cluster::backup::destination::Destination;
use jaco_core::cluster::node::NodeReport;
use jaco_core::cluster::volume_copies::{
    CopyEvent, CopyFinding, CopyStep, SnapshotStore, StandbyCopy, Transfer, TransferStage,
    VolumeSnapshot,
};
use jaco_core::cluster::volumes::VolumeId;
use jaco_core::cluster::way_back::{RollbackOrder, RollbackTarget};
use jaco_core::cluster::{Applied, Command};
use jaco_core::id::NodeName;
use jaco_core::volumes::tasks::{CopyWork, due};
use jaco_core::volumes::transfers::plan_move;
use jaco_core::volumes::view::volume_copies::status;
use jaco_core::volumes::{OwnedVolume, Wanted};
use jaco_testkit::builders::{Cluster, capacity, node_report};

use super::shop::{only, running};

pub const VOLUME: &str = "jaco_shop_db";
pub const COMPOSE: &str = "services: {db: {image: db, volumes: ['db:/db']}}\nvolumes: {db: {}}\n";
pub const PROTECTED: &str =
    "backup: '0 0 1 1 *'\nvolumes: {db: {standby: 1m, promote_after: 30s}}\n";

pub fn volume() -> OwnedVolume {
    ("shop".into(), VOLUME.to_owned())
}

pub fn wanted(key: &str) -> Wanted {
    Wanted {
        deployment: "shop".into(),
        key: key.to_owned(),
        node: None,
    }
}

pub fn snapshot(id: &str, cluster: &Cluster) -> VolumeSnapshot {
    VolumeSnapshot {
        id: id.to_owned(),
        at: cluster.now,
        bytes: 1_000,
        migrations: cluster.state.migration_marks(&"shop".into(), VOLUME),
        ..VolumeSnapshot::default()
    }
}

/// Returns the command that restores volumes of `shop` under its current release.
pub fn restoring(transfers: Vec<Transfer>) -> Command {
    let target = RollbackTarget::Backup {
        transfers,
        release: None,
    };

    Command::go_back(RollbackOrder::of("shop".into(), target))
}

pub fn set_store(cluster: &mut Cluster) {
    cluster.must(Command::VolumeCopies(CopyStep::SetStore(SnapshotStore {
        destination: Destination::Directory("/backups".to_owned()),
        password_sealed: String::new(),
    })));
}

/// Returns a cluster with a store on which the manifests run, and the node of the service `db`.
pub fn with_store(settings: &str, compose: &str) -> (Cluster, NodeName) {
    let mut cluster = running(settings, compose);
    set_store(&mut cluster);

    let node = only(&cluster, "db").node;
    (cluster, node)
}

/// Returns a cluster with a standby copy, the volume's node and that of the copy.
pub fn with_standby() -> (Cluster, NodeName, NodeName) {
    let (mut cluster, node) = with_store(PROTECTED, COMPOSE);
    let work = due(&cluster.state, &node, cluster.now).remove(0).work;
    let CopyWork::Replicate {
        to, promote_after, ..
    } = work
    else {
        panic!("{work:?}");
    };

    let copy = StandbyCopy {
        node: to.clone(),
        from: node.clone(),
        snapshot: snapshot("standby", &cluster),
        fenced_after: promote_after,
    };
    let copies = BTreeMap::from([(VOLUME.to_owned(), copy)]);
    report(&mut cluster, &node, CopyEvent::Replicated(copies)).unwrap();
    (cluster, node, to)
}

pub fn report(cluster: &mut Cluster, node: &NodeName, event: CopyEvent) -> Applied {
    cluster.apply(Command::VolumeCopies(CopyStep::Report {
        node: node.clone(),
        deployment: "shop".into(),
        event,
    }))
}

pub fn find(cluster: &mut Cluster, node: &NodeName, finding: &CopyFinding) {
    let event = CopyEvent::Found {
        volume: VOLUME.to_owned(),
        finding: finding.clone(),
    };
    report(cluster, node, event).unwrap();
}

pub fn back_up(cluster: &mut Cluster, node: &NodeName) {
    let snapshots = BTreeMap::from([(VOLUME.to_owned(), snapshot("backup", cluster))]);
    report(
        cluster,
        node,
        CopyEvent::BackedUp {
            snapshots,
            index: 0,
        },
    )
    .unwrap();
}

pub fn transfer(cluster: &Cluster) -> Option<(u64, Transfer)> {
    let (id, transfer) = cluster.state.volume_copies.transfers.iter().next()?;
    Some((*id, transfer.clone()))
}

pub fn begin_move(cluster: &mut Cluster, key: &str) {
    let step = plan_move(&cluster.state, &wanted(key)).unwrap();
    cluster.must(Command::VolumeCopies(step));
}

/// Reports success for every stage of the running transfer, and lets the cluster settle.
pub fn complete(cluster: &mut Cluster) {
    succeed_until(cluster, None);
    cluster.settle();
}

/// Reports success for the stages of the running transfer that precede `stage`, or for all.
pub fn succeed_until(cluster: &mut Cluster, stage: Option<TransferStage>) {
    while let Some((id, transfer)) = transfer(cluster)
        && Some(transfer.stage) != stage
    {
        let event = CopyEvent::StageEnded {
            transfer: id,
            stage: transfer.stage,
            outcome: Ok(transfer.snapshots.clone()),
        };
        report(cluster, transfer.actor().unwrap(), event).unwrap();
    }
}

/// Removes `node`, and adopts `shop/db` on another node, which it returns.
pub fn adopt_elsewhere(cluster: &mut Cluster, node: &NodeName) -> NodeName {
    cluster.must(Command::NodeRemove {
        node: node.clone(),
        force: true,
        is_compromised: false,
    });

    let other = cluster.state.nodes.keys().next().unwrap().clone();
    cluster.must(adopt("db", &other));
    other
}

pub fn adopt(key: &str, node: &NodeName) -> Command {
    Command::AdoptVolume(VolumeId {
        deployment: "shop".into(),
        volume: format!("jaco_shop_{key}"),
        node: node.clone(),
    })
}

pub fn stop_docker(cluster: &mut Cluster, node: &NodeName) {
    let report = NodeReport {
        engine: None,
        ..node_report(node.as_str(), capacity())
    };
    cluster.must(Command::NodeReport {
        node: node.clone(),
        report: Box::new(report),
    });
}

pub fn wait(cluster: &mut Cluster, seconds: u64) {
    cluster.now = cluster.now + Duration::from_secs(seconds);
}

/// Returns the notices of `jaco volume status`.
pub fn notices(cluster: &Cluster) -> String {
    super::texts(&status(&cluster.state, None).notices).join("\n")
}
