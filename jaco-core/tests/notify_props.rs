//! Tests notifications: each lasting incident is sent once when it opens and once when it resolves.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::{Cause, ReplicaState};
use jaco_core::cluster::incidents::{MAX_RECEIVERS, ReceiverKind, Topic};
use jaco_core::cluster::mail::RecipientRejection;
use jaco_core::cluster::node::{HostProblem, NodeCondition};
use jaco_core::cluster::rollout::{Rollout, RolloutStatus};
use jaco_core::cluster::volume_copies::{CopyEvent, CopyFinding, CopyStep};
use jaco_core::health::notify::{DeferredMail, OPEN_AFTER, RESOLVE_AFTER, Watch, due};
use jaco_core::id::{DeploymentName, NodeName, ReceiverName, ReplicaId, ServiceName};
use jaco_core::ports::consensus::ConsensusStatus;
use jaco_core::time::Timestamp;
use jaco_testkit::builders::{Cluster, capacity, deployment, node_report, service};
use proptest::prelude::*;
use serde_json::Value;

use crate::support::shop;

/// The interval between the leader's checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// A cluster, its leader and the messages sent to its receivers.
struct World {
    cluster: Cluster,
    watch: Watch,
    /// The message bodies that each receiver got.
    sent: BTreeMap<ReceiverName, Vec<Value>>,
    /// All incidents opened so far, by number.
    incidents: BTreeMap<u64, Topic>,
}

/// The outcome of a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DeliveryFate {
    Taken,
    Refused,
    /// The message reaches only some of its recipients.
    Partial,
    /// The message arrives, but the leader fails before recording the delivery.
    Unrecorded,
}

impl World {
    fn new() -> Self {
        let mut world = Self {
            cluster: Cluster::of(5),
            watch: Watch::default(),
            sent: BTreeMap::new(),
            incidents: BTreeMap::new(),
        };
        for name in ["chat", "pager"] {
            world.add(name);
        }
        world
    }

    fn add(&mut self, name: &str) {
        self.cluster.must(Command::ReceiverSet {
            name: ReceiverName::new(name),
            kind: ReceiverKind::Webhook,
            address_sealed: format!("sealed-{name}"),
        });
    }

    /// Runs one check of the leader and delivers the resulting messages.
    fn check(&mut self, fate: DeliveryFate) {
        self.check_after(CHECK_INTERVAL, fate);
    }

    fn check_after(&mut self, pause: Duration, fate: DeliveryFate) {
        self.cluster.now = self.cluster.now + pause;
        let now = self.cluster.now;
        // Simulate the unrelated writes of a live cluster.
        self.cluster.must(Command::Published {
            node: NodeName::new("n1"),
            index: 1,
            in_use: Default::default(),
        });
        let consensus = ConsensusStatus {
            leader: Some(1),
            voters: (1..=5).collect(),
            ..ConsensusStatus::default()
        };
        if let Some(news) = self.watch.check(&self.cluster.state, &consensus, now) {
            self.cluster.must(news);
        }
        for (id, incident) in &self.cluster.state.notifications.incidents {
            self.incidents.insert(*id, incident.topic.clone());
        }
        for delivery in due(&self.cluster.state, &BTreeSet::new(), now) {
            if fate != DeliveryFate::Refused {
                let body = serde_json::from_str(&delivery.body).unwrap();
                let sent = self.sent.entry(delivery.receiver.clone());
                sent.or_default().push(body);
            }
            match fate {
                DeliveryFate::Taken => self.cluster.must(delivery.outcome(Ok(()))),
                DeliveryFate::Refused => {
                    let outcome = delivery.outcome(Err("timed out".to_owned()));
                    self.cluster.must(outcome);
                }
                DeliveryFate::Partial => {
                    for command in delivery.partial_outcome("no such user") {
                        self.cluster.must(command);
                    }
                }
                DeliveryFate::Unrecorded => self.watch = Watch::default(),
            }
        }
    }

    fn pass(&mut self, time: Duration) {
        for _ in 0..time.as_secs().div_ceil(CHECK_INTERVAL.as_secs()) {
            self.check(DeliveryFate::Taken);
        }
    }

    fn turn(&mut self, node: usize, is_up: bool) {
        let condition = if is_up {
            NodeCondition::Reachable
        } else {
            NodeCondition::Unreachable
        };
        let node = NodeName::new(format!("n{node}"));
        self.cluster
            .must(Command::NodeCondition { node, condition });
    }

    fn fill_disk(&mut self, node: &str, is_full: bool) {
        let mut report = Box::new(node_report(node, capacity()));
        if is_full {
            let problem = HostProblem::new("it is full", "free it");
            report.host.insert("data_disk".to_owned(), problem);
        }
        let node = NodeName::new(node);
        self.cluster.must(Command::NodeReport { node, report });
    }

    /// Returns the incidents in the messages sent to `receiver`.
    fn rows(&self, receiver: &str) -> Vec<&Value> {
        let sent = self.sent.get(&ReceiverName::new(receiver));
        let sent = sent.into_iter().flatten();
        sent.flat_map(|it| it["incidents"].as_array().unwrap())
            .collect()
    }

    /// Returns the incidents sent to `receiver` as strings such as `begun node_lost n2`.
    fn notified(&self, receiver: &str) -> Vec<String> {
        let word = |row: &Value, key: &str| row[key].as_str().unwrap_or("").to_owned();
        let rows = self.rows(receiver).into_iter();
        rows.map(|row| {
            let about = word(row, "node") + &word(row, "subject");
            format!("{} {} {about}", word(row, "state"), word(row, "kind"))
        })
        .collect()
    }
}

#[derive(Clone, Debug)]
enum Step {
    Turn(usize, bool),
    NewLeader,
    Pass(u64, DeliveryFate),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let fate = prop_oneof![
        4 => Just(DeliveryFate::Taken),
        2 => Just(DeliveryFate::Refused),
        1 => Just(DeliveryFate::Unrecorded),
    ];
    let step = prop_oneof![
        4 => (2..=5usize, any::<bool>()).prop_map(|(node, is_up)| Step::Turn(node, is_up)),
        1 => Just(Step::NewLeader),
        4 => (1..25u64, fate).prop_map(|(looks, fate)| Step::Pass(looks, fate)),
    ];
    proptest::collection::vec(step, 1..20)
}

proptest! {
    #[test]
    fn every_receiver_is_notified_of_opening_and_resolution(steps in steps()) {
        let mut world = World::new();
        let mut is_repeated = false;
        for step in steps {
            match step {
                Step::Turn(node, is_up) => world.turn(node, is_up),
                Step::NewLeader => world.watch = Watch::default(),
                Step::Pass(looks, fate) => {
                    (0..looks).for_each(|_| world.check(fate));
                    is_repeated |= fate == DeliveryFate::Unrecorded;
                }
            }
        }
        (2..=5).for_each(|node| world.turn(node, true));
        for _ in 0..120 {
            world.check_after(Duration::from_secs(60), DeliveryFate::Taken);
        }
        prop_assert!(world.cluster.state.notifications.incidents.is_empty());
        for receiver in ["chat", "pager"] {
            let rows = world.rows(receiver);
            for (id, topic) in &world.incidents {
                let states = rows.iter().filter(|row| row["id"] == *id);
                let states = states.filter_map(|row| row["state"].as_str());
                let mut states: Vec<&str> = states.collect();
                if is_repeated {
                    states.dedup();
                }
                let is_own = topic.subject == receiver;
                let is_complete = match states.as_slice() {
                    [] => is_own,
                    // The incident was resolved before the first message arrived.
                    ["over"] | ["begun", "over"] => !is_own,
                    _ => false,
                };
                prop_assert!(is_complete, "{} was notified of {:?}: {:?}", receiver, topic, states);
            }
        }
    }

    #[test]
    fn incidents_open_and_resolve_after_their_delays(
        looks in proptest::collection::vec((1..30u32, 1..12u32), 1..8),
    ) {
        let mut world = World::new();
        let (mut begun, mut is_open) = (0, false);
        // The delay is measured from the first check.
        let has_lasted = |looks: u32, time| looks > 0 && CHECK_INTERVAL * (looks - 1) >= time;
        for (down, up) in looks {
            world.turn(2, false);
            (0..down).for_each(|_| world.check(DeliveryFate::Taken));
            if !is_open && has_lasted(down, OPEN_AFTER) {
                (begun, is_open) = (begun + 1, true);
            }
            world.turn(2, true);
            (0..up).for_each(|_| world.check(DeliveryFate::Taken));
            is_open &= !has_lasted(up, RESOLVE_AFTER);
            let incidents = world.incidents.len();
            let mut known = world.cluster.state.notifications.incidents.values();
            prop_assert_eq!((incidents, known.any(|it| it.over_at.is_none())), (begun, is_open));
        }
    }
}

#[test]
fn partial_delivery_is_visible_and_not_repeated() {
    let mut world = World::new();

    world.turn(2, false);
    for _ in 0..300 {
        world.check(DeliveryFate::Partial);
    }

    assert_eq!(
        world.notified("chat"),
        ["begun node_lost n2", "begun receiver_failing pager"]
    );
    let receiver = &world.cluster.state.notifications.receivers[&ReceiverName::new("chat")];
    assert_eq!(receiver.failure.as_ref().unwrap().reason, "no such user");
}

#[test]
fn successful_retry_clears_a_temporary_rejection() {
    let mut world = World::new();
    world.turn(2, false);
    for _ in 0..300 {
        world.check(DeliveryFate::Partial);
    }

    let chat = ReceiverName::new("chat");
    let now = world.cluster.now;
    let rejections = [RecipientRejection::new("a@b".into(), "451".into(), true)];
    let mut deferred = DeferredMail::new(
        chat.clone(),
        String::new(),
        &rejections,
        "no such user",
        now,
    )
    .unwrap();
    assert!(deferred.resolution(&world.cluster.state).is_none());

    assert!(!deferred.record_attempt(Some(&[]), now));
    let command = deferred.resolution(&world.cluster.state).unwrap();
    world.cluster.must(command);

    let receiver = &world.cluster.state.notifications.receivers[&chat];
    assert!(receiver.failure.is_none());
}

#[test]
fn short_outages_open_no_incident() {
    let mut world = World::new();
    for _ in 0..3 {
        world.turn(2, false);
        world.pass(OPEN_AFTER - CHECK_INTERVAL * 2);
        world.turn(2, true);
        world.pass(RESOLVE_AFTER);
    }
    assert!(world.sent.is_empty(), "{:?}", world.sent);
    world.turn(2, false);
    world.pass(OPEN_AFTER + CHECK_INTERVAL);
    assert_eq!(world.notified("chat"), ["begun node_lost n2"]);
    // A flapping node remains a single incident.
    for _ in 0..10 {
        world.turn(2, true);
        world.pass(RESOLVE_AFTER - CHECK_INTERVAL * 2);
        world.turn(2, false);
        world.pass(OPEN_AFTER);
    }
    world.watch = Watch::default();
    world.pass(OPEN_AFTER * 2);
    assert_eq!(world.notified("chat").len(), 1);
}

#[test]
fn simultaneous_incidents_share_a_message() {
    let mut world = World::new();
    world.turn(2, false);
    world.turn(3, false);
    world.pass(OPEN_AFTER + CHECK_INTERVAL);
    let messages = &world.sent[&ReceiverName::new("chat")];
    assert_eq!(messages.len(), 1, "{messages:?}");
    // With two of five voters lost, one more failure would break the quorum.
    let notified = [
        "begun no_spare_vote ",
        "begun node_lost n2",
        "begun node_lost n3",
    ];
    assert_eq!(world.notified("chat"), notified);
    let text = messages[0]["text"].as_str().unwrap();
    assert_eq!(text.lines().count(), 4, "{text}");

    world.add("late");
    world.turn(2, true);
    world.pass(RESOLVE_AFTER + CHECK_INTERVAL);
    assert_eq!(world.notified("late")[..3], notified);
    world.cluster.must(Command::ReceiverRemove {
        name: ReceiverName::new("late"),
    });
    for name in ["chat", "pager"] {
        let name = ReceiverName::new(name);
        world.cluster.must(Command::ReceiverRemove { name });
    }
    assert!(world.cluster.state.notifications.incidents.is_empty());
}

#[test]
fn failed_delivery_is_retried_and_reported_to_others() {
    let mut world = World::new();
    world.fill_disk("n2", true);
    for _ in 0..30 {
        world.check(DeliveryFate::Refused);
    }
    world.fill_disk("n2", false);
    for _ in 0..30 {
        world.check(DeliveryFate::Refused);
    }
    world.pass(Duration::from_secs(3_600));
    let about = |notified: Vec<String>, word: &str| -> Vec<String> {
        notified
            .into_iter()
            .filter(|it| it.contains(word))
            .collect()
    };
    let notified = world.notified("chat");
    assert_eq!(
        about(notified.clone(), "disk"),
        ["over disk_full n2data_disk"]
    );
    let others = about(notified, "receiver");
    assert!(others.iter().all(|it| it.ends_with("pager")), "{others:?}");
    assert!(!others.is_empty());
}

#[test]
fn losing_a_node_keeps_its_incidents_open() {
    let mut world = World::new();
    world.fill_disk("n2", true);
    world.pass(OPEN_AFTER + CHECK_INTERVAL);
    world.turn(2, false);
    world.pass(OPEN_AFTER * 2);
    let notified = ["begun disk_full n2data_disk", "begun node_lost n2"];
    assert_eq!(world.notified("chat"), notified);
    world.turn(2, true);
    world.pass(RESOLVE_AFTER * 2);
    assert_eq!(world.notified("chat")[2..], ["over node_lost n2"]);
}

#[test]
fn failed_rollout_and_exhausted_replica_are_notified() {
    let mut world = World::new();
    let mut limited = service(1, "1");
    limited.restart.max_attempts = 3;
    let spec = deployment("shop", [("web", limited)]);
    world.cluster.deploy(spec).unwrap();
    world.cluster.settle();
    let shop = DeploymentName::new("shop");
    let rollout = |status, at| Rollout {
        from: 1,
        status,
        started_at: Timestamp(at),
        restarts: false,
        keeps_containers: false,
        is_rollback: status == RolloutStatus::RolledBack,
        silent_ports: BTreeSet::new(),
        was_running: false,
        cause: Some(Cause {
            code: None,
            message: "it exits".to_owned(),
            details: BTreeMap::new(),
            kind: None,
        }),
    };
    let web = ServiceName::new("web");
    for (status, at) in [
        (RolloutStatus::RolledBack, 1),
        // The outcome of this rollout is not known yet.
        (RolloutStatus::InProgress, 2),
        (RolloutStatus::Paused, 2),
    ] {
        let held = world.cluster.state.deployments.get_mut(&shop).unwrap();
        let rollouts = &mut Arc::make_mut(held).rollouts;
        rollouts.insert(web.clone(), rollout(status, at));
        world.pass(OPEN_AFTER + CHECK_INTERVAL * 2);
    }
    let held = world.cluster.state.deployments.get_mut(&shop).unwrap();
    let held = Arc::make_mut(held);
    held.rollouts.clear();
    let replica = held.replicas.get_mut(&ReplicaId::new("shop-web-1"));
    let replica = Arc::make_mut(replica.unwrap());
    replica.observed.state = ReplicaState::Failed;
    replica.restarts.consecutive = 3;
    replica.restarts.total = 3;
    world.pass(OPEN_AFTER + CHECK_INTERVAL * 2);
    let notified = [
        "begun rollout_failed shop",
        "over rollout_failed shop",
        "begun rollout_failed shop",
        "over rollout_failed shop",
        "begun replica_given_up shop/web",
    ];
    assert_eq!(world.notified("chat"), notified);
    let text = world.sent[&ReceiverName::new("chat")].last().unwrap()["text"].to_string();
    assert!(
        text.contains("shop-web-1: gave up after 3 restarts"),
        "{text}"
    );
}

#[test]
fn lost_volume_is_notified_under_its_own_name() {
    let mut world = World::new();
    let compose = "services: {db: {image: db, volumes: ['data:/data']}}\nvolumes: {data: {}}";
    world.cluster = shop::running("", compose);
    world.add("chat");

    let missing = CopyEvent::Found {
        volume: "jaco_shop_data".to_owned(),
        finding: CopyFinding::VolumeMissing,
    };
    world.cluster.must(Command::VolumeCopies(CopyStep::Report {
        node: shop::only(&world.cluster, "db").node,
        deployment: "shop".into(),
        event: missing,
    }));
    world.pass(OPEN_AFTER + CHECK_INTERVAL * 2);

    let incidents = world.sent["chat"][0]["incidents"].as_array().unwrap();
    let lost = incidents
        .iter()
        .find(|incident| incident["kind"] == "volume_lost")
        .unwrap();
    assert_eq!(lost["subject"], "shop/jaco_shop_data");
}

#[test]
fn receiver_count_is_limited() {
    let mut cluster = Cluster::of(1);
    let set = |number| Command::ReceiverSet {
        name: ReceiverName::new(format!("r{number}")),
        kind: ReceiverKind::Slack,
        address_sealed: String::new(),
    };
    for number in 0..MAX_RECEIVERS {
        cluster.must(set(number));
    }
    assert!(cluster.apply(set(MAX_RECEIVERS)).is_err());
    cluster.must(set(0));
}
