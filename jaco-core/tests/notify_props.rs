//! Who is told of incidents: everything that lasts, once at its beginning and once at its end.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::{Cause, ReplicaState};
use jaco_core::cluster::incidents::{MAX_RECEIVERS, ReceiverKind, Topic};
use jaco_core::cluster::node::NodeCondition;
use jaco_core::cluster::rollout::{Rollout, RolloutStatus};
use jaco_core::id::{DeploymentName, NodeName, ReceiverName, ReplicaId, ServiceName};
use jaco_core::notify::{BEGINS_AFTER, ENDS_AFTER, Watch, due};
use jaco_core::ports::consensus::ConsensusStatus;
use jaco_core::time::Timestamp;
use jaco_testkit::builders::{Cluster, capacity, deployment, node_report, service};
use proptest::prelude::*;
use serde_json::Value;

/// How often the leader looks.
const LOOK: Duration = Duration::from_secs(2);

/// A cluster, its leader, and what its receivers were sent.
struct World {
    cluster: Cluster,
    watch: Watch,
    /// By receiver: the bodies that arrived.
    sent: BTreeMap<ReceiverName, Vec<Value>>,
    /// Everything that has ever begun, by number.
    incidents: BTreeMap<u64, Topic>,
}

/// What becomes of a message on its way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    Taken,
    Refused,
    /// It arrives, and the leader is lost before it says so.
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

    /// One look of the leader, and the messages that follow from it.
    fn look(&mut self, way: Way) {
        self.look_after(LOOK, way);
    }

    fn look_after(&mut self, pause: Duration, way: Way) {
        self.cluster.now = self.cluster.now + pause;
        let now = self.cluster.now;
        // Something is written all the time.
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
        if let Some(news) = self.watch.look(&self.cluster.state, &consensus, now) {
            self.cluster.must(news);
        }
        for (id, incident) in &self.cluster.state.notifications.incidents {
            self.incidents.insert(*id, incident.topic.clone());
        }
        for delivery in due(&self.cluster.state, &BTreeSet::new(), now) {
            if way != Way::Refused {
                let body = serde_json::from_str(&delivery.body).unwrap();
                let sent = self.sent.entry(delivery.receiver.clone());
                sent.or_default().push(body);
            }
            match way {
                Way::Taken => self.cluster.must(delivery.outcome(Ok(()))),
                Way::Refused => {
                    let outcome = delivery.outcome(Err("it is silent".to_owned()));
                    self.cluster.must(outcome);
                }
                Way::Unrecorded => self.watch = Watch::default(),
            }
        }
    }

    fn pass(&mut self, time: Duration) {
        for _ in 0..time.as_secs().div_ceil(LOOK.as_secs()) {
            self.look(Way::Taken);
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
            let text = "it is full; free it".to_owned();
            report.host.insert("data_disk".to_owned(), text);
        }
        let node = NodeName::new(node);
        self.cluster.must(Command::NodeReport { node, report });
    }

    /// The incidents in the messages that a receiver got.
    fn rows(&self, receiver: &str) -> Vec<&Value> {
        let sent = self.sent.get(&ReceiverName::new(receiver));
        let sent = sent.into_iter().flatten();
        sent.flat_map(|it| it["incidents"].as_array().unwrap())
            .collect()
    }

    /// The same as `begun node_lost n2`, ….
    fn told(&self, receiver: &str) -> Vec<String> {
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
    Pass(u64, Way),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let way = prop_oneof![
        4 => Just(Way::Taken),
        2 => Just(Way::Refused),
        1 => Just(Way::Unrecorded),
    ];
    let step = prop_oneof![
        4 => (2..=5usize, any::<bool>()).prop_map(|(node, is_up)| Step::Turn(node, is_up)),
        1 => Just(Step::NewLeader),
        4 => (1..25u64, way).prop_map(|(looks, way)| Step::Pass(looks, way)),
    ];
    proptest::collection::vec(step, 1..20)
}

proptest! {
    #[test]
    fn every_receiver_learns_of_each_beginning_and_each_end(steps in steps()) {
        let mut world = World::new();
        let mut is_repeated = false;
        for step in steps {
            match step {
                Step::Turn(node, is_up) => world.turn(node, is_up),
                Step::NewLeader => world.watch = Watch::default(),
                Step::Pass(looks, way) => {
                    (0..looks).for_each(|_| world.look(way));
                    is_repeated |= way == Way::Unrecorded;
                }
            }
        }
        (2..=5).for_each(|node| world.turn(node, true));
        for _ in 0..120 {
            world.look_after(Duration::from_secs(60), Way::Taken);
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
                let is_whole = match states.as_slice() {
                    [] => is_own,
                    // It was over before the first message arrived.
                    ["over"] | ["begun", "over"] => !is_own,
                    _ => false,
                };
                prop_assert!(is_whole, "{} was told of {:?}: {:?}", receiver, topic, states);
            }
        }
    }

    #[test]
    fn a_problem_is_an_incident_once_it_has_lasted_and_until_it_stays_away(
        looks in proptest::collection::vec((1..30u32, 1..12u32), 1..8),
    ) {
        let mut world = World::new();
        let (mut begun, mut is_open) = (0, false);
        // The first look begins to count.
        let has_lasted = |looks: u32, time| looks > 0 && LOOK * (looks - 1) >= time;
        for (down, up) in looks {
            world.turn(2, false);
            (0..down).for_each(|_| world.look(Way::Taken));
            if !is_open && has_lasted(down, BEGINS_AFTER) {
                (begun, is_open) = (begun + 1, true);
            }
            world.turn(2, true);
            (0..up).for_each(|_| world.look(Way::Taken));
            is_open &= !has_lasted(up, ENDS_AFTER);
            let incidents = world.incidents.len();
            let mut known = world.cluster.state.notifications.incidents.values();
            prop_assert_eq!((incidents, known.any(|it| it.over_at.is_none())), (begun, is_open));
        }
    }
}

#[test]
fn a_restart_and_a_change_of_leader_wake_nobody() {
    let mut world = World::new();
    for _ in 0..3 {
        world.turn(2, false);
        world.pass(BEGINS_AFTER - LOOK * 2);
        world.turn(2, true);
        world.pass(ENDS_AFTER);
    }
    assert!(world.sent.is_empty(), "{:?}", world.sent);
    world.turn(2, false);
    world.pass(BEGINS_AFTER + LOOK);
    assert_eq!(world.told("chat"), ["begun node_lost n2"]);
    // One that comes and goes stays one incident.
    for _ in 0..10 {
        world.turn(2, true);
        world.pass(ENDS_AFTER - LOOK * 2);
        world.turn(2, false);
        world.pass(BEGINS_AFTER);
    }
    world.watch = Watch::default();
    world.pass(BEGINS_AFTER * 2);
    assert_eq!(world.told("chat").len(), 1);
}

#[test]
fn what_begins_together_makes_one_message_and_who_comes_later_learns_of_it() {
    let mut world = World::new();
    world.turn(2, false);
    world.turn(3, false);
    world.pass(BEGINS_AFTER + LOOK);
    let messages = &world.sent[&ReceiverName::new("chat")];
    assert_eq!(messages.len(), 1, "{messages:?}");
    // With two of five lost there is no vote to spare.
    let told = [
        "begun no_spare_vote ",
        "begun node_lost n2",
        "begun node_lost n3",
    ];
    assert_eq!(world.told("chat"), told);
    let text = messages[0]["text"].as_str().unwrap();
    assert_eq!(text.lines().count(), 4, "{text}");

    world.add("late");
    world.turn(2, true);
    world.pass(ENDS_AFTER + LOOK);
    assert_eq!(world.told("late")[..3], told);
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
fn a_receiver_that_is_silent_is_told_later_and_the_others_learn_of_it() {
    let mut world = World::new();
    world.fill_disk("n2", true);
    for _ in 0..30 {
        world.look(Way::Refused);
    }
    world.fill_disk("n2", false);
    for _ in 0..30 {
        world.look(Way::Refused);
    }
    world.pass(Duration::from_secs(3_600));
    let about = |told: Vec<String>, word: &str| -> Vec<String> {
        told.into_iter().filter(|it| it.contains(word)).collect()
    };
    let told = world.told("chat");
    assert_eq!(about(told.clone(), "disk"), ["over disk_full n2data_disk"]);
    let others = about(told, "receiver");
    assert!(others.iter().all(|it| it.ends_with("pager")), "{others:?}");
    assert!(!others.is_empty());
}

#[test]
fn a_lost_node_clears_nothing_that_it_had() {
    let mut world = World::new();
    world.fill_disk("n2", true);
    world.pass(BEGINS_AFTER + LOOK);
    world.turn(2, false);
    world.pass(BEGINS_AFTER * 2);
    let told = ["begun disk_full n2data_disk", "begun node_lost n2"];
    assert_eq!(world.told("chat"), told);
    world.turn(2, true);
    world.pass(ENDS_AFTER * 2);
    assert_eq!(world.told("chat")[2..], ["over node_lost n2"]);
}

#[test]
fn a_failed_rollout_and_a_replica_that_is_given_up_are_told() {
    let mut world = World::new();
    let spec = |hash| deployment("shop", [("web", service(1, hash))]);
    world.cluster.deploy(spec("1")).unwrap();
    world.cluster.settle();
    let shop = DeploymentName::new("shop");
    let rollout = |status, at| Rollout {
        from: 1,
        status,
        started_at: Timestamp(at),
        restarts: false,
        is_rollback: status == RolloutStatus::RolledBack,
        silent_ports: BTreeSet::new(),
        cause: Some(Cause {
            code: None,
            message: "it exits".to_owned(),
            details: BTreeMap::new(),
        }),
    };
    let web = ServiceName::new("web");
    for (status, at) in [
        (RolloutStatus::RolledBack, 1),
        // Nobody knows yet whether this one works.
        (RolloutStatus::InProgress, 2),
        (RolloutStatus::Paused, 2),
    ] {
        let held = world.cluster.state.deployments.get_mut(&shop).unwrap();
        let rollouts = &mut Arc::make_mut(held).rollouts;
        rollouts.insert(web.clone(), rollout(status, at));
        world.pass(BEGINS_AFTER + LOOK * 2);
    }
    let held = world.cluster.state.deployments.get_mut(&shop).unwrap();
    let held = Arc::make_mut(held);
    held.rollouts.clear();
    let replica = held.replicas.get_mut(&ReplicaId::new("shop-web-1"));
    let replica = Arc::make_mut(replica.unwrap());
    replica.observed.state = ReplicaState::Failed;
    replica.restarts.consecutive = 3;
    replica.fled_from = Some(NodeName::new("n5"));
    world.pass(BEGINS_AFTER + LOOK * 2);
    let told = [
        "begun rollout_failed shop",
        "over rollout_failed shop",
        "begun rollout_failed shop",
        "over rollout_failed shop",
        "begun replica_given_up shop/web",
    ];
    assert_eq!(world.told("chat"), told);
    let text = world.sent[&ReceiverName::new("chat")].last().unwrap()["text"].to_string();
    assert!(
        text.contains("shop-web-1: given up after 3 restarts"),
        "{text}"
    );
}

#[test]
fn there_are_only_so_many_receivers() {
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
