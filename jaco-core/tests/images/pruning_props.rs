//! Tests that pruning never removes an image that is needed or that JACO did not pull.

use std::collections::BTreeSet;
use std::time::Duration;

use jaco_core::id::NodeName;
use jaco_core::images::pruning::{PruneSettings, Record, plan, wanted};
use jaco_core::images::{Digest, LocalImage};
use jaco_core::ports::container_runtime::Disk;
use jaco_core::time::Timestamp;
use jaco_testkit::builders::{Cluster, deployment, service};
use proptest::prelude::*;

const DAY: Duration = Duration::from_secs(86_400);

const SETTINGS: PruneSettings = PruneSettings {
    keep: Duration::from_secs(14 * 86_400),
    disk: 80,
};

const ROOMY: Disk = Disk { used: 0, size: 100 };

/// Returns a ten-byte image that was pulled by digest.
fn image(number: usize) -> LocalImage {
    LocalImage {
        id: format!("sha256:{number}"),
        tags: Vec::new(),
        digests: vec![format!("web@sha256:d{number}")],
        size: 10,
        used_by: Vec::new(),
    }
}

fn name(number: usize) -> String {
    format!("web:1@sha256:d{number}")
}

/// Returns the record and images of a node that pulled one image on each of the given days, in
/// order.
fn pulled(days: &[Option<u32>]) -> (Record, Vec<LocalImage>) {
    let mut record = Record::default();
    let images: Vec<LocalImage> = (0..days.len()).map(image).collect();
    for (number, day) in days.iter().enumerate() {
        if let Some(day) = day {
            let now = Timestamp(0) + DAY * *day;
            record.pulled(&name(number), &images[..number], &images[..=number], now);
        }
    }
    (record, images)
}

proptest! {
    #[test]
    fn only_unused_managed_images_are_pruned(
        days in prop::collection::vec(prop::option::of(0..30u32), 1..8),
        used in any::<[bool; 8]>(),
        named in any::<[bool; 8]>(),
        full in 0..100u64,
        today in 0..60u32,
    ) {
        let (mut record, mut images) = pulled(&days);
        for (image, _) in images.iter_mut().zip(used).filter(|(_, used)| *used) {
            image.used_by.push("other".to_owned());
        }
        let wanted = (0..days.len()).filter(|number| named[*number]).map(name).collect();
        let now = Timestamp(0) + DAY * today;
        let disk = Disk { used: full, size: 100 };
        record.observe(&images, &wanted, now);
        let going = plan(&record, &images, &wanted, disk, SETTINGS, now);
        let going: Vec<usize> = going
            .iter()
            .map(|removal| images.iter().position(|image| image.id == removal.id).unwrap())
            .collect();
        let may_go = |number: &usize| {
            days[*number].is_some() && !used[*number] && !named[*number]
        };
        prop_assert!(going.iter().all(may_go));
        let is_due = |number: &usize| today.saturating_sub(days[*number].unwrap()) >= 14;
        let idle: Vec<usize> = (0..days.len()).filter(may_go).collect();
        prop_assert!(idle.iter().filter(|it| is_due(it)).all(|it| going.contains(it)));
        // Early pruning frees no more space than needed, and removes the least recently used images
        // first.
        let early = going.iter().filter(|it| !is_due(it)).count() as u64;
        let excess = full.saturating_sub(80).div_ceil(10);
        prop_assert!(early <= excess);
        prop_assert!(going.len() as u64 >= excess.min(idle.len() as u64));
        let last = going.iter().map(|it| days[*it]).max().flatten();
        let stay = idle.iter().filter(|it| !going.contains(it));
        prop_assert!(stay.map(|it| days[*it]).all(|day| day >= last));
    }
}

#[test]
fn preexisting_images_are_not_managed() {
    let mut record = Record::default();
    let there = [image(1)];
    record.pulled(&name(1), &there, &there, Timestamp(0));
    assert_eq!(record, Record::default());
}

#[test]
fn manually_tagged_images_are_kept() {
    let (record, mut images) = pulled(&[Some(0)]);
    images[0].tags.push("mine:1".to_owned());
    let now = Timestamp(0) + DAY * 20;
    let going = plan(&record, &images, &BTreeSet::new(), ROOMY, SETTINGS, now);
    assert_eq!(going, []);
}

#[test]
fn image_is_kept_where_its_deployment_runs() {
    let mut cluster = Cluster::of(2);
    let mut web = service(1, "1");
    web.pin_image(Digest::Index("sha256:d1".to_owned()));
    cluster.deploy(deployment("shop", [("web", web)])).unwrap();
    cluster.settle();
    let next = deployment("shop", [("web", service(1, "2"))]);
    cluster.deploy(next).unwrap();
    cluster.settle();
    let nodes = ["n1", "n2"].map(|node| wanted(&cluster.state, &NodeName::new(node)));
    let both = BTreeSet::from(["image:1@sha256:d1".to_owned(), "image:2".to_owned()]);
    assert!(
        nodes.contains(&both) && nodes.contains(&BTreeSet::new()),
        "{nodes:?}"
    );
}
