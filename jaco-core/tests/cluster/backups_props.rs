//! Scheduled backups over simulated weeks in which members are down, disks fill up and leaders have
//! wrong clocks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::audit::EventType;
use jaco_core::cluster::backup::destination::{Bucket, Destination};
use jaco_core::cluster::backup::job::{PARTIAL, due};
use jaco_core::cluster::backup::schedule::{BackupPlan, BackupStep, Recurrence};
use jaco_core::health::doctor::diagnose;
use jaco_core::id::NodeName;
use jaco_core::members::restore::restored;
use jaco_core::ports::consensus::ConsensusStatus;
use jaco_core::time::Timestamp;
use jaco_core::volumes::view::backup::scheduled;
use jaco_testkit::builders::{Cluster, new_node};
use proptest::prelude::*;

const HOUR: Duration = Duration::from_secs(3_600);
/// Interval at which members check for due backups in these tests.
const CHECK_INTERVAL: Duration = Duration::from_secs(600);
const KEEP: usize = 3;
/// Unrelated files in the backup directory.
const FOREIGN: [&str; 4] = [
    "notes.txt",
    "jaco-cluster-n1-before-the-upgrade.backup",
    "jaco-another-n1-20261218T030000Z.backup",
    "jaco-cluster-n9-20261218T030000Z.backup",
];

fn plan(rhythm: Recurrence) -> BackupPlan {
    BackupPlan {
        destination: Destination::Directory("/var/backups/jaco".to_owned()),
        rhythm,
        keep: KEEP as u32,
    }
}

/// A temporary fault.
#[derive(Clone, Copy, Debug)]
enum Fault {
    None,
    /// This member is powered off.
    Off(usize),
    /// The disk of this member is full.
    Full(usize),
    /// This member is killed after writing each backup, before its test restore.
    Killed(usize),
    /// The leader's clock is ahead by this many hours, and is corrected afterwards.
    Ahead(u64),
}

struct World {
    cluster: Cluster,
    /// The actual time, without any clock skew.
    time: Timestamp,
    /// The files in each member's backup directory.
    disks: BTreeMap<NodeName, BTreeSet<String>>,
    taken: BTreeMap<NodeName, u64>,
    /// The time since which each member has been free of faults.
    fine_since: BTreeMap<NodeName, Timestamp>,
    term: u64,
}

impl World {
    fn new(rhythm: Recurrence) -> Self {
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

    /// Announces a leader whose clock shows `now`.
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

    fn pass(&mut self, time: Duration, fault: Fault) {
        let ahead = match fault {
            Fault::Ahead(hours) => HOUR * u32::try_from(hours).unwrap(),
            _ => Duration::ZERO,
        };
        self.lead(self.time + ahead);
        let end = self.time + time;
        while self.time < end {
            self.time = self.time + CHECK_INTERVAL;
            self.cluster.now = self.time + ahead;
            self.cluster.must(Command::Published {
                node: NodeName::new("n1"),
                index: 1,
                in_use: Default::default(),
            });
            for number in 1..=3 {
                self.look(number, fault);
            }
        }
        self.lead(self.time);
    }

    fn look(&mut self, number: usize, fault: Fault) {
        let node = NodeName::new(format!("n{number}"));
        let is_off = matches!(fault, Fault::Off(off) if off == number);
        let is_full = matches!(fault, Fault::Full(full) if full == number);
        let is_killed = matches!(fault, Fault::Killed(killed) if killed == number);
        if is_off || is_full || is_killed || matches!(fault, Fault::Ahead(_)) {
            self.fine_since.insert(node.clone(), self.time);
        }
        if let Some(job) = due(&self.cluster.state, &node, false).filter(|_| !is_off) {
            let disk = self.disks.get_mut(&node).unwrap();
            let names: Vec<String> = disk.iter().cloned().collect();
            for name in job.partial_files(&names) {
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
                for name in job.expired(&names) {
                    disk.remove(name);
                }
                *self.taken.entry(node.clone()).or_default() += 1;
                Ok((1, None))
            };
            self.cluster.must(job.outcome(taken));
        }
        self.check(&node, fault);
    }

    fn check(&self, node: &NodeName, fault: Fault) {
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
        let is_settled = self.time.since(self.fine_since[node]) > HOUR + CHECK_INTERVAL;
        if is_settled && matches!(fault, Fault::None) {
            let age = self.time.since(last.unwrap().at);
            // A clock that was an hour ahead at the last backup delays the next one by an hour.
            assert!(
                age <= HOUR * 25 + CHECK_INTERVAL,
                "the backup of {node} is {age:?} old"
            );
        }
    }
}

fn any_fault() -> impl Strategy<Value = Fault> {
    prop_oneof![
        Just(Fault::None),
        (1..=3usize).prop_map(Fault::Off),
        (1..=3usize).prop_map(Fault::Full),
        (1..=3usize).prop_map(Fault::Killed),
        (1..200u64).prop_map(Fault::Ahead),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn backup_schedule_keeps_daily_backups_per_node(
        faults in prop::collection::vec((any_fault(), 1..60u32), 1..8),
        is_cron in any::<bool>(),
    ) {
        let rhythm = if is_cron {
            Recurrence::Cron("30 3 * * *".to_owned())
        } else {
            Recurrence::Every(86_400)
        };
        let mut world = World::new(rhythm);
        let begun = world.time;
        for (fault, hours) in &faults {
            world.pass(HOUR * *hours, *fault);
            world.pass(HOUR * 30, Fault::None);
        }
        let days = world.time.since(begun).as_secs() / 86_400;
        // Allow one per day, the initial one, and a few for each clock change.
        let most = days + 2 + 3 * faults.len() as u64;
        prop_assert!(world.taken.values().all(|taken| *taken <= most), "{:?}", world.taken);
    }
}

/// Returns the `jaco doctor` findings about backups.
fn findings(cluster: &Cluster) -> Vec<String> {
    let consensus = ConsensusStatus {
        leader: Some(1),
        voters: (1..=3).collect(),
        ..ConsensusStatus::default()
    };
    let findings = diagnose(&cluster.state, &consensus, None)
        .findings
        .into_iter();
    let texts = findings.map(|it| it.problem);
    texts.filter(|text| text.contains("backup")).collect()
}

#[test]
fn failed_backup_is_reported_and_backs_off() {
    let mut world = World::new(Recurrence::Every(86_400));
    world.pass(HOUR, Fault::None);
    assert_eq!(findings(&world.cluster), [""; 0]);
    let node = NodeName::new("n2");
    let before = world.disks[&node].clone();
    world.pass(HOUR * 47, Fault::Full(2));
    let reported = ["the scheduled backup is failing: No space left on device"];
    assert_eq!(findings(&world.cluster), reported);
    assert!(
        world.disks[&node].is_superset(&before),
        "existing backups are kept"
    );
    let schedule = world.cluster.state.backup_schedule.as_ref().unwrap();
    let attempts = schedule.members[&node].failure.as_ref().unwrap().attempts;
    assert!((20..40).contains(&attempts), "{attempts}");
    world.pass(HOUR * 2, Fault::None);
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
    assert_eq!(taken.count(), 8);
}

#[test]
fn backup_is_overdue_after_one_is_missed() {
    let mut world = World::new(Recurrence::Every(86_400));
    world.pass(HOUR, Fault::None);
    for (hours, is_old) in [(23, false), (23, false), (2, true)] {
        let cluster = &mut world.cluster;
        cluster.now = cluster.now + HOUR * hours;
        cluster.must(Command::Published {
            node: NodeName::new("n1"),
            index: 1,
            in_use: Default::default(),
        });
        let found = findings(cluster);
        let is_reported = found.iter().any(|it| it.starts_with("last backup: "));
        assert_eq!(is_reported, is_old, "{found:?}");
    }
    let other = world.cluster.state.backed_up_at;
    world.cluster.must(Command::BackupTaken);
    assert!(world.cluster.state.backed_up_at > other);
    assert_eq!(
        findings(&world.cluster),
        [""; 0],
        "a manual backup counts too"
    );
}

#[test]
fn restored_cluster_keeps_original_clusters_backups() {
    let world = World::new(Recurrence::Every(86_400));
    let state = &world.cluster.state;
    let (restored, _) = restored(state, &new_node("n1"), state.clock).unwrap();
    let node = NodeName::new("n1");
    assert_eq!(due(&restored, &node, true), None);
    // It also leaves them alone once it has its own schedule.
    let mut drill = Cluster::of(1);
    drill.now = restored.clock;
    drill.state = restored;
    drill.must(Command::Backups(BackupStep::Set(BackupPlan {
        keep: 1,
        ..plan(Recurrence::Every(86_400))
    })));
    let job = due(&drill.state, &node, true).unwrap();
    let former = due(state, &node, true).unwrap();
    let names = [former.name.clone(), job.name.clone()];
    assert!(job.expired(&names).is_empty() && former.expired(&names).is_empty());
}

#[test]
fn results_of_replaced_schedules_are_ignored() {
    let mut world = World::new(Recurrence::Every(86_400));
    let node = NodeName::new("n1");
    let job = due(&world.cluster.state, &node, false).unwrap();
    world.cluster.now = world.cluster.now + CHECK_INTERVAL;
    let again = BackupStep::Set(plan(Recurrence::Every(86_400)));
    world.cluster.must(Command::Backups(again));
    world.cluster.must(job.outcome(Ok((1, None))));
    assert!(due(&world.cluster.state, &node, false).is_some());
    world.cluster.must(Command::Backups(BackupStep::End));
    assert_eq!(due(&world.cluster.state, &node, false), None);
}

#[test]
fn invalid_backup_plan_is_rejected() {
    let field = |plan: BackupPlan| plan.check().map_err(|error| error.details["field"].clone());
    let fine = || plan(Recurrence::Cron("30 3 * * *".to_owned()));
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
        (Recurrence::Every(1), "every"),
        (Recurrence::Every(u64::MAX), "every"),
        (Recurrence::Cron("0 0 30 2 *".to_owned()), "cron"),
        (Recurrence::Cron("daily".to_owned()), "cron"),
        (Recurrence::Cron("* 3 * * *".to_owned()), "cron"),
        (Recurrence::Cron("0,59 0,23 * * *".to_owned()), "cron"),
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
        ..plan(Recurrence::Every(86_400))
    }
}

#[test]
fn only_the_leader_backs_up_to_a_bucket() {
    let mut cluster = Cluster::of(3);
    cluster.must(Command::Backups(BackupStep::Set(bucket("s3://b/shop", ""))));
    let [first, second] = ["n1", "n2"].map(NodeName::new);
    assert_eq!(due(&cluster.state, &first, false), None);
    let job = due(&cluster.state, &first, true).unwrap();
    cluster.must(job.outcome(Err("server returned 503 (SlowDown)".to_owned())));
    assert_eq!(due(&cluster.state, &first, true), None, "it backs off");
    assert_eq!(findings(&cluster).len(), 1);
    // The next leader may be able to reach the bucket.
    let job = due(&cluster.state, &second, true).unwrap();
    cluster.must(job.outcome(Ok((1, None))));
    assert_eq!(findings(&cluster), [""; 0]);
    for node in [&first, &second] {
        assert_eq!(due(&cluster.state, node, true), None, "one is enough");
    }
    // Backups by any leader belong to the schedule, and other files do not. The test clock is in
    // 1970, so these names look like they came from a wrong clock.
    let own = |day: u32| format!("jaco-cluster-202001{day:02}T000000Z.backup");
    let mut names: Vec<String> = (1..=5).map(own).collect();
    names.extend(FOREIGN.map(str::to_owned));
    names.push(job.name.clone());
    assert_eq!(job.expired(&names), [1, 2, 3].map(own));
}

#[test]
fn bucket_url_is_parsed_and_validated() {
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
