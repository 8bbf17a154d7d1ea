//! A disk that returns after a restore does not replace the restored data.

use std::collections::BTreeMap;

use jaco_core::access::Caller;
use jaco_core::cluster::Command;
use jaco_core::cluster::volume_copies::CopyFinding;
use jaco_core::id::NodeName;
use jaco_core::status::replica::why_target;
use jaco_core::volumes::places::VolumePlace;
use jaco_core::volumes::presence::{Presence, VolumeLedger};
use jaco_testkit::builders::{Cluster, try_command};

use crate::support::copies::{COMPOSE, VOLUME, find, volume, with_standby, with_store};
use crate::support::shop::{converge, only};

fn place(transfer: Option<&str>, own_disk: Option<&str>) -> VolumePlace {
    let label = transfer.map(|id| ("jaco.transfer".to_owned(), id.to_owned()));
    VolumePlace::of(&BTreeMap::from_iter(label), own_disk.map(str::to_owned))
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
    let own_disk = (place(None, Some("old")), place(None, None));
    let dockers_disk = (place(None, None), place(Some("7"), None));

    for (old, new) in [own_disk, dockers_disk] {
        let mut node = Node::with_volume_at(&old);
        node.lose();
        node.restore_at(&new);
        assert!(!node.is_hidden(Some(&place(None, Some("replacement")))));
        assert!(!node.is_hidden(Some(&new)));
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
    let (shared, own) = (place(None, None), place(None, Some("old")));
    let mut node = Node::with_volume_at(&shared);
    assert!(!node.ledger.lacks_disk(VOLUME, &shared));

    assert!(!node.is_hidden(Some(&own)));
    assert!(node.ledger.lacks_disk(VOLUME, &shared));
    assert!(
        node.ledger
            .lacks_disk(VOLUME, &place(None, Some("replacement")))
    );
    assert!(!node.is_hidden(Some(&shared)));
}

#[test]
fn removed_volume_leaves_no_outdated_place() {
    let old = place(None, None);
    let mut node = Node::with_volume_at(&old);
    node.lose();
    node.restore_at(&place(Some("7"), None));

    node.ledger.forget(&volume());
    assert!(!node.is_hidden(Some(&old)));
}

#[test]
fn removal_by_another_deployment_keeps_the_place() {
    let mut node = Node::with_volume_at(&place(None, Some("own")));
    node.ledger.observe(
        &node.cluster.state,
        &node.name,
        &volume(),
        Presence::Labelled,
    );

    node.ledger.forget(&("other".into(), VOLUME.to_owned()));
    assert!(node.ledger.lacks_disk(VOLUME, &place(None, None)));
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

#[test]
fn node_with_the_last_copy_is_removed_only_by_force() {
    let (mut cluster, node, standby) = with_standby();
    let remove = Command::NodeRemove {
        node: standby,
        force: false,
        is_compromised: false,
    };
    let caller = Caller::local(node.clone(), 0, "root".to_owned());
    let check = |cluster: &Cluster| try_command(&cluster.state, &caller.author, &remove);
    check(&cluster).unwrap();

    find(&mut cluster, &node, &CopyFinding::VolumeMissing);
    let error = check(&cluster).unwrap_err();
    assert!(error.details["volumes"].contains("standby copy"), "{error}");
}
