//! Backups that the cluster takes of itself, over simulated weeks in which members are off, disks
//! fill up and leaders have wrong clocks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::audit::EventType;
use jaco_core::cluster::backup::destination::{Bucket, Destination};
use jaco_core::cluster::backup::job::{PARTIAL, due};
use jaco_core::cluster::backup::restored;
use jaco_core::cluster::backup::schedule::{BackupPlan, BackupStep, Rhythm};
use jaco_core::id::NodeName;
use jaco_core::ports::consensus::ConsensusStatus;
use jaco_core::time::Timestamp;
use jaco_core::view::backup::scheduled;
use jaco_core::view::doctor::examine;
use jaco_testkit::builders::{Cluster, new_node};
use proptest::prelude::*;

const HOUR: Duration = Duration::from_secs(3_600);
/// How often members look in these tests.
const LOOK: Duration = Duration::from_secs(600);
const KEEP: usize = 3;
/// What others have in the same directory.
const FOREIGN: [&str; 4] = [
    "notes.txt",
    "jaco-cluster-n1-before-the-upgrade.backup",
    "jaco-another-n1-20261218T030000Z.backup",
    "jaco-cluster-n9-20261218T030000Z.backup",
];

fn plan(rhythm: Rhythm) -> BackupPlan {
    BackupPlan {
        destination: Destination::Directory("/var/backups/jaco".to_owned()),
        rhythm,
        keep: KEEP as u32,
    }
}

/// What is wrong for a while.
#[derive(Clone, Copy, Debug)]
enum Trouble {
    None,
    /// This member is off.
    Off(usize),
    /// The disk of this member is full.
    Full(usize),
    /// This member is killed whenever a backup is written and not tested yet.
    Killed(usize),
    /// The leader's clock is ahead by so many hours, and right again afterwards.
    Ahead(u64),
}

struct World {
    cluster: Cluster,
    /// The right time.
    time: Timestamp,
    /// What each member has in its directory.
    disks: BTreeMap<NodeName, BTreeSet<String>>,
    taken: BTreeMap<NodeName, u64>,
    /// Since when nothing is in the way of a member's backups.
    fine_since: BTreeMap<NodeName, Timestamp>,
    term: u64,
}

impl World {
    fn new(rhythm: Rhythm) -> Self {
        let mut cluster = Cluster::of(3);
        cluster.now = Timestamp(1_790_000_000_000);
        cluster.must(Command::Backups(BackupStep::Set(plan(rhythm))));
        let nodes = || cluster.state.nodes.keys().cloned();
        let foreign = BTreeSet::from(FOREIGN.map(str::to_owned));
        Self {
            time: cluster.now,
            disks: nodes().map(|node| (node, foreign.clone())).collect(),
            taken: BTreeMap::new(),
            fine_since: nodes().map(|node| (node, cluster.now)).collect(),
            term: 1,
            cluster,
        }
    }

    /// A leader with this clock presents itself.
    fn lead(&mut self, now: Timestamp) {
        self.cluster.now = now;
        self.term += 1;
        let cluster = self.cluster.state.cluster.as_ref().unwrap();
        let (ipam_pool, mesh_pool) = (cluster.ipam_pool, cluster.mesh_pool);
        self.cluster.must(Command::Lead {
            node: NodeName::new("n1"),
            term: self.term,
            ipam_pool,
            mesh_pool,
            audit_retention: 100,
        });
    }

    fn pass(&mut self, time: Duration, trouble: Trouble) {
        let ahead = match trouble {
            Trouble::Ahead(hours) => HOUR * u32::try_from(hours).unwrap(),
            _ => Duration::ZERO,
        };
        self.lead(self.time + ahead);
        let end = self.time + time;
        while self.time < end {
            self.time = self.time + LOOK;
            self.cluster.now = self.time + ahead;
            self.cluster.must(Command::Published {
                node: NodeName::new("n1"),
                index: 1,
                in_use: Default::default(),
            });
            for number in 1..=3 {
                self.look(number, trouble);
            }
        }
        self.lead(self.time);
    }

    fn look(&mut self, number: usize, trouble: Trouble) {
        let node = NodeName::new(format!("n{number}"));
        let is_off = matches!(trouble, Trouble::Off(off) if off == number);
        let is_full = matches!(trouble, Trouble::Full(full) if full == number);
        let is_killed = matches!(trouble, Trouble::Killed(killed) if killed == number);
        if is_off || is_full || is_killed || matches!(trouble, Trouble::Ahead(_)) {
            self.fine_since.insert(node.clone(), self.time);
        }
        if let Some(job) = due(&self.cluster.state, &node, false).filter(|_| !is_off) {
            let disk = self.disks.get_mut(&node).unwrap();
            let names: Vec<String> = disk.iter().cloned().collect();
            for name in job.leftovers(&names) {
                disk.remove(name);
            }
            if is_killed {
                disk.insert(format!("{}{PARTIAL}", job.name));
                return;
            }
            let taken = if is_full {
                disk.insert(format!("{}{PARTIAL}", job.name));
                Err("No space left on device".to_owned())
            } else {
                disk.insert(job.name.clone());
                let names: Vec<String> = disk.iter().cloned().collect();
                for name in job.surplus(&names) {
                    disk.remove(name);
                }
                *self.taken.entry(node.clone()).or_default() += 1;
                Ok((1, None))
            };
            self.cluster.must(job.outcome(taken));
        }
        self.check(&node, trouble);
    }

    fn check(&self, node: &NodeName, trouble: Trouble) {
        let schedule = self.cluster.state.backup_schedule.as_ref().unwrap();
        let disk = &self.disks[node];
        assert!(FOREIGN.iter().all(|name| disk.contains(*name)), "{disk:?}");
        let partial = disk.iter().filter(|name| name.ends_with(PARTIAL)).count();
        assert!(partial <= 1, "{disk:?}");
        assert!(disk.len() - partial <= FOREIGN.len() + KEEP, "{disk:?}");
        let last = schedule.members.get(node).and_then(|own| own.last.as_ref());
        assert!(
            last.is_none_or(|last| disk.contains(&last.name)),
            "{disk:?}"
        );
        let is_settled = self.time.since(self.fine_since[node]) > HOUR + LOOK;
        if is_settled && matches!(trouble, Trouble::None) {
            let age = self.time.since(last.unwrap().at);
            // A clock that was an hour ahead at the last backup delays the next one by that.
            assert!(
                age <= HOUR * 25 + LOOK,
                "the backup of {node} is {age:?} old"
            );
        }
    }
}

fn any_trouble() -> impl Strategy<Value = Trouble> {
    prop_oneof![
        Just(Trouble::None),
        (1..=3usize).prop_map(Trouble::Off),
        (1..=3usize).prop_map(Trouble::Full),
        (1..=3usize).prop_map(Trouble::Killed),
        (1..200u64).prop_map(Trouble::Ahead),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn whoever_can_write_has_a_backup_of_each_day_and_removes_only_its_own(
        troubles in prop::collection::vec((any_trouble(), 1..60u32), 1..8),
        is_cron in any::<bool>(),
    ) {
        let rhythm = if is_cron {
            Rhythm::Cron("30 3 * * *".to_owned())
        } else {
            Rhythm::Every(86_400)
        };
        let mut world = World::new(rhythm);
        let begun = world.time;
        for (trouble, hours) in &troubles {
            world.pass(HOUR * *hours, *trouble);
            world.pass(HOUR * 30, Trouble::None);
        }
        let days = world.time.since(begun).as_secs() / 86_400;
        // Besides one a day, there is the first one, and some for each change of the clock.
        let most = days + 2 + 3 * troubles.len() as u64;
        prop_assert!(world.taken.values().all(|taken| *taken <= most), "{:?}", world.taken);
    }
}

/// The findings of `jaco doctor` that are about backups.
fn findings(cluster: &Cluster) -> Vec<String> {
    let consensus = ConsensusStatus {
        leader: Some(1),
        voters: (1..=3).collect(),
        ..ConsensusStatus::default()
    };
    let findings = examine(&cluster.state, &consensus).findings.into_iter();
    let texts = findings.map(|it| it.problem);
    texts.filter(|text| text.contains("backup")).collect()
}

#[test]
fn a_backup_that_fails_is_told_and_tried_again_ever_more_rarely() {
    let mut world = World::new(Rhythm::Every(86_400));
    world.pass(HOUR, Trouble::None);
    assert_eq!(findings(&world.cluster), [""; 0]);
    let node = NodeName::new("n2");
    let before = world.disks[&node].clone();
    world.pass(HOUR * 47, Trouble::Full(2));
    let told = ["the scheduled backup fails: No space left on device"];
    assert_eq!(findings(&world.cluster), told);
    assert!(
        world.disks[&node].is_superset(&before),
        "what there was stays"
    );
    let schedule = world.cluster.state.backup_schedule.as_ref().unwrap();
    let attempts = schedule.members[&node].failure.as_ref().unwrap().attempts;
    assert!((20..40).contains(&attempts), "{attempts}");
    world.pass(HOUR * 2, Trouble::None);
    assert_eq!(findings(&world.cluster), [""; 0]);
    let shown = scheduled(&world.cluster.state);
    assert!(
        shown
            .members
            .iter()
            .all(|it| it.last_error.is_none() && it.file.is_some())
    );
    let taken = world.cluster.state.audit.iter();
    let taken = taken.filter(|event| event.kind == EventType::BackupTaken);
    assert_eq!(taken.count(), 0, "these entries have no author");
}

#[test]
fn a_backup_is_old_once_a_whole_one_was_left_out() {
    let mut world = World::new(Rhythm::Every(86_400));
    world.pass(HOUR, Trouble::None);
    for (hours, is_old) in [(23, false), (23, false), (2, true)] {
        let cluster = &mut world.cluster;
        cluster.now = cluster.now + HOUR * hours;
        cluster.must(Command::Published {
            node: NodeName::new("n1"),
            index: 1,
            in_use: Default::default(),
        });
        let found = findings(cluster);
        let is_told = found
            .iter()
            .any(|it| it.starts_with("the last backup is of "));
        assert_eq!(is_told, is_old, "{found:?}");
    }
    let other = world.cluster.state.backed_up_at;
    world.cluster.must(Command::BackupTaken);
    assert!(world.cluster.state.backed_up_at > other);
    assert_eq!(
        findings(&world.cluster),
        [""; 0],
        "one by hand counts as well"
    );
}

#[test]
fn a_restored_cluster_leaves_the_backups_of_the_former_one_alone() {
    let world = World::new(Rhythm::Every(86_400));
    let state = &world.cluster.state;
    let (restored, _) = restored(state, &new_node("n1"), state.clock).unwrap();
    let node = NodeName::new("n1");
    assert_eq!(due(&restored, &node, true), None);
    // Nor does it touch them once it has a schedule of its own.
    let mut drill = Cluster::of(1);
    drill.now = restored.clock;
    drill.state = restored;
    drill.must(Command::Backups(BackupStep::Set(BackupPlan {
        keep: 1,
        ..plan(Rhythm::Every(86_400))
    })));
    let job = due(&drill.state, &node, true).unwrap();
    let former = due(state, &node, true).unwrap();
    let names = [former.name.clone(), job.name.clone()];
    assert!(job.surplus(&names).is_empty() && former.surplus(&names).is_empty());
}

#[test]
fn what_came_of_an_earlier_schedule_does_not_count() {
    let mut world = World::new(Rhythm::Every(86_400));
    let node = NodeName::new("n1");
    let job = due(&world.cluster.state, &node, false).unwrap();
    world.cluster.now = world.cluster.now + LOOK;
    let again = BackupStep::Set(plan(Rhythm::Every(86_400)));
    world.cluster.must(Command::Backups(again));
    world.cluster.must(job.outcome(Ok((1, None))));
    assert!(due(&world.cluster.state, &node, false).is_some());
    world.cluster.must(Command::Backups(BackupStep::End));
    assert_eq!(due(&world.cluster.state, &node, false), None);
}

#[test]
fn a_plan_that_cannot_be_carried_out_is_refused() {
    let field = |plan: BackupPlan| plan.check().map_err(|error| error.details["field"].clone());
    let fine = || plan(Rhythm::Cron("30 3 * * *".to_owned()));
    assert_eq!(field(fine()), Ok(()));
    for path in [
        "",
        "/",
        "backups",
        "/a/../etc",
        "/a//b",
        "/a/",
        "/a\nb",
        "/tmp/a",
    ] {
        let destination = Destination::Directory(path.to_owned());
        let refused = field(BackupPlan {
            destination,
            ..fine()
        });
        assert_eq!(refused, Err("destination".to_owned()), "{path:?}");
    }
    for (rhythm, name) in [
        (Rhythm::Every(1), "every"),
        (Rhythm::Every(u64::MAX), "every"),
        (Rhythm::Cron("0 0 30 2 *".to_owned()), "cron"),
        (Rhythm::Cron("daily".to_owned()), "cron"),
        (Rhythm::Cron("* 3 * * *".to_owned()), "cron"),
        (Rhythm::Cron("0,59 0,23 * * *".to_owned()), "cron"),
    ] {
        assert_eq!(field(plan(rhythm)), Err(name.to_owned()));
    }
    let none = BackupPlan { keep: 0, ..fine() };
    assert_eq!(field(none), Err("keep".to_owned()));
}

fn bucket(name: &str, endpoint: &str) -> BackupPlan {
    let (name, folder) = Bucket::parse(name).unwrap();
    let destination = Destination::Bucket(Bucket {
        name,
        folder,
        region: "eu-central-1".to_owned(),
        endpoint: endpoint.to_owned(),
        is_virtual_host: true,
        access_key: "user".to_owned(),
        secret_key_sealed: String::new(),
    });
    BackupPlan {
        destination,
        ..plan(Rhythm::Every(86_400))
    }
}

#[test]
fn a_store_gets_one_backup_from_whoever_leads() {
    let mut cluster = Cluster::of(3);
    cluster.must(Command::Backups(BackupStep::Set(bucket("s3://b/shop", ""))));
    let [first, second] = ["n1", "n2"].map(NodeName::new);
    assert_eq!(due(&cluster.state, &first, false), None);
    let job = due(&cluster.state, &first, true).unwrap();
    cluster.must(job.outcome(Err("it answers 503, SlowDown".to_owned())));
    assert_eq!(due(&cluster.state, &first, true), None, "it waits");
    assert_eq!(findings(&cluster).len(), 1);
    // The next leader may have a better way there.
    let job = due(&cluster.state, &second, true).unwrap();
    cluster.must(job.outcome(Ok((1, None))));
    assert_eq!(findings(&cluster), [""; 0]);
    for node in [&first, &second] {
        assert_eq!(due(&cluster.state, node, true), None, "one is enough");
    }
    // Whoever made them, they are of one kind, and others are not. This clock is in 1970, so that
    // these names are of one that was wrong.
    let own = |day: u32| format!("jaco-cluster-202001{day:02}T000000Z.backup");
    let mut names: Vec<String> = (1..=5).map(own).collect();
    names.extend(FOREIGN.map(str::to_owned));
    names.push(job.name.clone());
    assert_eq!(job.surplus(&names), [1, 2, 3].map(own));
}

#[test]
fn a_store_is_named_by_its_bucket_and_folder_and_no_url_leads_elsewhere() {
    let check = |name: &str, endpoint: &str| bucket(name, endpoint).check().is_ok();
    for (name, endpoint) in [
        ("s3://backups", ""),
        ("s3://backups/shop/daily/", "http://10.0.0.1:9000"),
        ("s3://my.backups/a_b", "https://s3.example.com/path"),
    ] {
        assert!(check(name, endpoint), "{name} {endpoint}");
        let shown = bucket(name, endpoint).destination.to_string();
        assert_eq!(shown, name.trim_end_matches('/'));
    }
    for (name, endpoint) in [
        ("s3://", ""),
        ("s3://b/../c", ""),
        ("s3://b//c", ""),
        ("s3://b c", ""),
        ("s3://b", "ftp://host"),
        ("s3://b", "https://"),
        ("s3://b", "https://user:password@host"),
        ("s3://b", "https://host/?query"),
    ] {
        assert!(!check(name, endpoint), "{name} {endpoint}");
    }
    assert_eq!(Bucket::parse("/var/backups"), None);
}
