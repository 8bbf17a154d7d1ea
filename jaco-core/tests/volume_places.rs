//! A disk that returns after a restore does not replace the restored data.

use std::collections::BTreeMap;

use jaco_core::cluster::copy_findings::CopyFinding;
use jaco_core::id::NodeName;
use jaco_core::view::replica::why_target;
use jaco_core::volumes::places::VolumePlace;
use jaco_core::volumes::presence::VolumeLedger;
use jaco_testkit::builders::Cluster;

use crate::support::copies::{COMPOSE, VOLUME, find, volume, with_store};
use crate::support::shop::{converge, only};

fn place(transfer: Option<&str>, has_own_disk: bool) -> VolumePlace {
    let label = transfer.map(|id| ("jaco.transfer".to_owned(), id.to_owned()));
    VolumePlace::of(&BTreeMap::from_iter(label), has_own_disk)
}

struct Node {
    cluster: Cluster,
    name: NodeName,
    ledger: VolumeLedger,
}

impl Node {
    fn with_volume_at(place: &VolumePlace) -> Self {
        let (cluster, name) = with_store("", COMPOSE);
        let ledger = VolumeLedger::default();
        let mut node = Self {
            cluster,
            name,
            ledger,
        };

        assert!(!node.is_hidden(Some(place)));
        node
    }

    fn is_hidden(&mut self, place: Option<&VolumePlace>) -> bool {
        self.ledger
            .is_hidden(&self.cluster.state, &self.name, &volume(), place)
    }

    fn lose(&mut self) {
        find(&mut self.cluster, &self.name, &CopyFinding::VolumeMissing);
        self.is_hidden(None);
    }

    /// Ends the loss as a restore does.
    fn restore_at(&mut self, place: &VolumePlace) {
        self.ledger.forget_contents(&volume());
        find(&mut self.cluster, &self.name, &CopyFinding::VolumeReturned);
        assert!(!self.is_hidden(Some(place)));
    }
}

#[test]
fn old_disk_hides_the_restored_volume_until_it_is_restored_onto() {
    let own_disk = (place(None, true), place(None, false));
    let dockers_disk = (place(None, false), place(Some("7"), false));

    for (old, new) in [own_disk, dockers_disk] {
        let mut node = Node::with_volume_at(&old);
        node.lose();
        node.restore_at(&new);
        assert!(node.is_hidden(Some(&old)));

        node.lose();
        assert!(node.is_hidden(Some(&old)));
        assert!(!node.is_hidden(Some(&new)));

        node.restore_at(&old);
        assert!(!node.is_hidden(Some(&old)));
        assert!(node.is_hidden(Some(&new)));
    }
}

#[test]
fn volume_that_was_never_lost_may_change_its_disk() {
    let (shared, own) = (place(None, false), place(None, true));
    let mut node = Node::with_volume_at(&shared);
    assert!(!node.ledger.lacks_disk(VOLUME, &shared));

    assert!(!node.is_hidden(Some(&own)));
    assert!(node.ledger.lacks_disk(VOLUME, &shared));
    assert!(!node.is_hidden(Some(&shared)));
}

#[test]
fn removed_volume_leaves_no_outdated_place() {
    let old = place(None, false);
    let mut node = Node::with_volume_at(&old);
    node.lose();
    node.restore_at(&place(Some("7"), false));

    node.ledger.forget(&volume());
    assert!(!node.is_hidden(Some(&old)));
}

#[test]
fn why_names_the_volume_for_which_a_service_waits() {
    let (mut cluster, node) = with_store("", COMPOSE);
    let id = only(&cluster, "db").id;
    assert_eq!(why_target(&cluster.state, "shop/db").unwrap(), id);

    find(&mut cluster, &node, &CopyFinding::VolumeMissing);
    converge(&mut cluster, |_| {});
    for target in ["shop/db", id.as_str()] {
        let error = why_target(&cluster.state, target).unwrap_err();
        assert!(error.message.contains("is missing on"), "{error}");
    }
}
