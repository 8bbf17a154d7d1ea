//! Runs standby copies, moves and promotions against a model of the nodes' disks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::Phase;
use jaco_core::cluster::node::NodeCondition;
use jaco_core::cluster::volume_copies::{
    CopyEvent, CopyStep, StandbyCopy, TransferKind, TransferStage, VolumeSnapshot,
};
use jaco_core::id::{DeploymentName, NodeName, ReplicaId};
use jaco_core::status::verdict::verdict;
use jaco_core::volumes::presence::is_comparable;
use jaco_core::volumes::standby::{Outages, accepts_writes};
use jaco_core::volumes::tasks::{CopyWork, due};
use jaco_core::volumes::{Wanted, transfers};
use jaco_testkit::builders::Cluster;
use proptest::prelude::*;

use crate::support::Project;

const VOLUME: &str = "jaco_shop_db";
const PROMOTE_AFTER: Duration = Duration::from_secs(30);

fn shop() -> DeploymentName {
    DeploymentName::new("shop")
}

fn wanted() -> Wanted {
    Wanted {
        deployment: shop(),
        key: "db".to_owned(),
        node: None,
    }
}

/// A cluster whose volume holds a counter. A snapshot's id is the counter's value.
struct Model {
    cluster: Cluster,
    disks: BTreeMap<NodeName, u64>,
    outages: BTreeMap<NodeName, Outages>,
    /// The replicas that have had a container. `obey` also reports those that wait for a lock.
    started: BTreeSet<ReplicaId>,
    /// The value that the next writer must find.
    expected: u64,
}

impl Model {
    fn new() -> Self {
        let mut model = Self {
            cluster: Cluster::of(3),
            disks: BTreeMap::new(),
            outages: BTreeMap::new(),
            started: BTreeSet::new(),
            expected: 0,
        };
        model.apply(0);
        model.cluster.settle();
        model.write();
        model
    }

    fn apply(&mut self, version: u8) {
        let compose = format!(
            "services: {{db: {{image: 'db:{version}', volumes: ['db:/db']}}}}\nvolumes: {{db: \
             {{}}}}\n"
        );
        let jaco = "deployment: shop\nvolumes: {db: {standby: 10s, promote_after: 30s}}\n";
        self.cluster
            .deploy(Project::default().spec(jaco, &compose))
            .unwrap();
    }

    fn holder(&self) -> NodeName {
        let holders: Vec<_> = self.cluster.state.holders(&shop(), VOLUME).collect();
        assert_eq!(holders.len(), 1, "{holders:?}");
        holders[0].clone()
    }

    fn has_standby(&self) -> bool {
        let record = self.cluster.state.volume_copies.record(&shop(), VOLUME);
        record.is_some_and(|record| record.standby.is_some())
    }

    /// Lets every container that may run write once.
    fn write(&mut self) {
        let state = &self.cluster.state;
        let is_locked = state.volume_copies.is_locked(&shop(), VOLUME);
        let running = state.replicas().filter(|it| match it.phase {
            Phase::Active => !is_locked,
            _ => !it.is_stopped() && self.started.contains(&it.id),
        });
        for replica in Vec::from_iter(running.filter(|it| !state.is_lost(&it.node))) {
            self.started.insert(replica.id.clone());
            let disk = self.disks.entry(replica.node.clone()).or_default();
            assert_eq!(*disk, self.expected, "{} has other data", replica.id);
            self.expected += 1;
            *disk = self.expected;
        }
    }

    fn report(&mut self, node: &NodeName, event: CopyEvent) -> bool {
        let (node, deployment) = (node.clone(), shop());
        let step = CopyStep::Report {
            node,
            deployment,
            event,
        };
        self.cluster.apply(Command::VolumeCopies(step)).is_ok()
    }

    /// Lets a node do its next task, which fails if `fails` is set.
    fn work(&mut self, node: &NodeName, fails: bool) {
        let (state, now) = (self.cluster.state.clone(), self.cluster.now);
        if state.is_lost(node) {
            return;
        }
        let outages = self.outages.entry(node.clone()).or_default();
        for (_, event) in outages.due(&state, node, Duration::from_millis(now.0)) {
            let since = state.nodes[&self.holder()].unreachable_since.unwrap();
            assert!(now.since(since) >= PROMOTE_AFTER);
            assert!(self.report(node, event));
        }
        let Some(task) = due(&self.cluster.state, node, now).into_iter().next() else {
            return;
        };
        let own = self
            .disks
            .get(node)
            .copied()
            .unwrap_or_default()
            .to_string();
        let event = match &task.work {
            _ if fails => task.failure("it failed".to_owned()),
            CopyWork::Replicate {
                to, promote_after, ..
            } => {
                assert!(accepts_writes(&state, to, &shop(), VOLUME));
                let copy = StandbyCopy {
                    node: to.clone(),
                    from: node.clone(),
                    snapshot: VolumeSnapshot {
                        id: own,
                        at: now,
                        ..Default::default()
                    },
                    fenced_after: *promote_after,
                };
                Some(CopyEvent::Replicated([(VOLUME.to_owned(), copy)].into()))
            }
            CopyWork::Stage { id, transfer } => {
                let mut snapshots = BTreeMap::from([(VOLUME.to_owned(), own)]);
                if *node == transfer.to {
                    snapshots.clone_from(&transfer.snapshots);
                } else if self.has_standby() {
                    assert!(is_comparable(&state, node, &(shop(), VOLUME.to_owned())));
                }
                if transfer.stage == TransferStage::Finishing {
                    let loaded = snapshots[VOLUME].parse().unwrap();
                    assert_eq!(self.disks.insert(node.clone(), loaded), None, "overwritten");
                    if transfer.kind == TransferKind::Promotion {
                        self.expected = loaded;
                    }
                }
                let (transfer, stage, outcome) = (*id, transfer.stage, Ok(snapshots));
                Some(CopyEvent::StageEnded {
                    transfer,
                    stage,
                    outcome,
                })
            }
            CopyWork::RemoveMoved => {
                assert_ne!(*node, self.holder());
                self.disks.remove(node);
                Some(CopyEvent::MovedRemoved {
                    volume: VOLUME.to_owned(),
                })
            }
            CopyWork::Report(event) => Some(event.clone()),
            other => panic!("{other:?}"),
        };
        assert!(event.is_none_or(|event| self.report(node, event)));
    }

    fn reach(&mut self, node: NodeName, is_there: bool) {
        let condition = if is_there {
            NodeCondition::Reachable
        } else {
            NodeCondition::Unreachable
        };
        self.cluster
            .must(Command::NodeCondition { node, condition });
    }

    fn play(&mut self, (action, number): (u8, u8)) {
        let node = NodeName::new(format!("n{number}"));
        let (state, wanted) = (&self.cluster.state, wanted());
        let step = match action {
            0 | 1 => transfers::plan_move(state, &wanted).ok(),
            2 => transfers::plan_promotion(state, &wanted).ok(),
            3 => transfers::plan_cancel(state, &wanted).ok(),
            _ => None,
        };
        drop(step.map(|it| self.cluster.apply(Command::VolumeCopies(it))));
        match action {
            4 => self.apply(number),
            5 => self.reach(node, false),
            6 | 7 => self.reach(node, true),
            8 => self.work(&node, true),
            9..=12 => self.cluster.now.0 += 11_000,
            13..=18 => drop(self.cluster.schedule()),
            19..=24 => self.cluster.obey(),
            _ => self.work(&node, false),
        }
        self.write();
        self.check_advice();
    }

    /// Checks that a failing promotion counts against its service, and names the way out.
    fn check_advice(&self) {
        let state = &self.cluster.state;
        let transfer = state.volume_copies.transfer(&shop(), VOLUME);
        if transfer.is_none_or(|(_, transfer)| transfer.failure.is_none()) {
            return;
        }

        let verdict = verdict(state, &state.deployments["shop"]);
        let mut advice = verdict
            .conditions
            .iter()
            .flat_map(|condition| &condition.advice);
        assert!(advice.any(|text| text.contains("`jaco volume cancel shop/db`")));
        assert!(verdict.has_trouble_with(&"db".into()), "{verdict:?}");
    }

    /// Runs all nodes that are up for a while.
    fn run(&mut self) {
        for _ in 0..12 {
            [(9, 1), (13, 1), (19, 1), (25, 1), (25, 2), (25, 3)]
                .into_iter()
                .for_each(|it| self.play(it));
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn every_writer_finds_the_data_of_the_last(
        actions in prop::collection::vec((0..40u8, 1..4u8), 1..150),
    ) {
        let mut model = Model::new();
        for action in actions {
            model.play(action);
        }
        (1..4).for_each(|node| model.play((6, node)));
        model.run();
        let (state, holder) = (&model.cluster.state, model.holder());
        prop_assert!(state.volume_copies.transfers.is_empty());
        let nodes: Vec<_> = state.replicas().map(|it| &it.node).collect();
        prop_assert_eq!(nodes, [&holder]);
    }
}

#[test]
fn move_removes_the_old_volume_and_promotion_keeps_it() {
    let mut model = Model::new();
    let first = model.holder();
    model.play((0, 1));
    model.run();
    let second = model.holder();
    assert_ne!(first, second);
    assert_eq!(model.disks.keys().collect::<Vec<_>>(), [&second]);
    model.reach(second.clone(), false);
    model.run();
    assert_ne!(model.holder(), second);
    model.reach(second.clone(), true);
    model.run();
    assert!(model.holder() != second && model.disks.contains_key(&second));
}

#[test]
fn removal_of_a_lost_node_promotes_its_standby_copy() {
    let mut model = Model::new();
    model.run();
    let node = model.holder();
    model.cluster.must(Command::NodeRemove {
        node,
        force: true,
        is_compromised: false,
    });
    model.run();
    assert!(model.cluster.state.volume_copies.transfers.is_empty());
    assert!(model.disks[&model.holder()] > 12);
}

#[test]
fn failing_promotion_is_a_failure_of_its_service() {
    let mut model = Model::new();
    model.run();
    model.reach(model.holder(), false);
    model.play((2, 1));

    (1..4).for_each(|node| model.play((8, node)));
    let copies = &model.cluster.state.volume_copies;
    assert!(
        copies
            .transfer(&shop(), VOLUME)
            .unwrap()
            .1
            .failure
            .is_some()
    );
}
