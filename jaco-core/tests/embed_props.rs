//! Holds the embedded scheduler to the properties of `scheduler/rollout_props.rs`, and runs its
//! canaries. The tests count the program's containers, not the scheduler's records.

use std::collections::BTreeMap;

use jaco_core::cluster::deployment::{Phase, ReplicaState};
use jaco_core::embed::Scheduler;
use jaco_core::id::ReplicaId;
use jaco_core::node::containers::gates::gates;
use jaco_core::time::Timestamp;
use jaco_testkit::builders::capacity;
use proptest::prelude::*;
use serde_json::{Value, json};

/// The image whose containers fail.
const BROKEN: &str = "broken";

struct Container {
    image: String,
    created_at: u64,
    gets_clients: bool,
}

/// A program that follows `docs/guides/rust.md`.
#[derive(Default)]
struct Program {
    scheduler: Scheduler,
    /// The containers by replica and generation.
    containers: BTreeMap<(ReplicaId, u64), Container>,
    second: u64,
    start_seconds: u64,
    service: Value,
    rollout: Value,
    fewest_serving: usize,
    most_containers: usize,
}

/// The number of nodes, and the seconds that a container takes to start.
#[derive(Clone, Copy, Debug)]
struct Machines(usize, u64);

fn machines() -> impl Strategy<Value = Machines> {
    (1..4usize, 0..6u64).prop_map(|(nodes, seconds)| Machines(nodes, seconds))
}

impl Program {
    /// Runs the image `old` with these keys of the compose file, and this `rollout`.
    fn running(machines: Machines, service: Value, rollout: Value) -> Self {
        let Machines(nodes, start_seconds) = machines;
        let mut program = Self {
            start_seconds,
            service,
            rollout,
            ..Self::default()
        };
        for number in 0..nodes {
            let name = format!("n{number}");
            program.scheduler.add_node(&name, capacity()).unwrap();
        }

        program.deploy("old");
        program.fewest_serving = usize::MAX;
        program
    }

    fn deploy(&mut self, image: &str) {
        self.service["image"] = image.into();
        let compose = json!({"services": {"web": self.service}, "volumes": {"data": {}}});
        let jaco = json!({
            "deployment": "shop",
            "services": [{"name": "web", "rollout": self.rollout}],
            "routes": [{"domain": "shop.test", "service": "web", "port": 80}],
        });

        let deployed = self
            .scheduler
            .deploy(&jaco.to_string(), &compose.to_string());
        deployed.unwrap();
        self.run();
    }

    /// Runs for three minutes.
    fn run(&mut self) {
        for _ in 0..180 {
            self.second += 1;
            self.scheduler.set_time(Timestamp(self.second * 1_000));
            self.scheduler.schedule().unwrap();

            self.follow_plan();
            self.fewest_serving = self.fewest_serving.min(self.serving().len());
        }
    }

    fn follow_plan(&mut self) {
        let deployment = self.scheduler.state().deployments["shop"].clone();
        let mut previous = std::mem::take(&mut self.containers);
        let mut stopped = 0;

        for (id, replica) in &deployment.replicas {
            let key = (id.clone(), replica.generation);
            let existing = previous.remove(&key);

            if replica.phase == Phase::Stopping {
                stopped += usize::from(existing.is_some());
                assert!(
                    existing.is_none_or(|container| !container.gets_clients),
                    "{id}"
                );
                self.scheduler.report(id, ReplicaState::Stopped).unwrap();
                continue;
            }
            if !gates(&deployment, replica)
                .iter()
                .all(|gate| gate.satisfied)
            {
                continue;
            }

            let spec = deployment.service_of(replica).unwrap();
            let mut container = existing.unwrap_or_else(|| Container {
                image: spec.container.image.clone(),
                created_at: self.second,
                gets_clients: false,
            });
            let state = self.state_of(&container);
            container.gets_clients = state == ReplicaState::Running && replica.is_serving();

            self.scheduler.report(id, state).unwrap();
            self.containers.insert(key, container);
        }

        // Containers that stop and start in the same second count as overlapping.
        self.most_containers = self.most_containers.max(self.containers.len() + stopped);
    }

    fn state_of(&self, container: &Container) -> ReplicaState {
        match self.second - container.created_at {
            age if age < self.start_seconds / 2 => ReplicaState::Pulling,
            age if age < self.start_seconds => ReplicaState::Starting,
            _ if container.image == BROKEN => ReplicaState::Failed,
            _ => ReplicaState::Running,
        }
    }

    /// Returns the images of the containers that get clients.
    fn serving(&self) -> Vec<&str> {
        let containers = self.containers.values();

        containers
            .filter(|container| container.gets_clients)
            .map(|container| container.image.as_str())
            .collect()
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn rollout_keeps_replica_count_within_bounds(
        machines in machines(),
        replicas in 1..7usize,
        parallelism in 1..4usize,
        stop_first in any::<bool>(),
    ) {
        let mut update = json!({"parallelism": parallelism});
        if stop_first {
            update["order"] = "stop-first".into();
        }
        let service = json!({"deploy": {"replicas": replicas, "update_config": update}});
        let mut program = Program::running(machines, service, json!({}));

        program.deploy("new");

        let (fewest, most) = if stop_first {
            (replicas.saturating_sub(parallelism), replicas)
        } else {
            (replicas, replicas + parallelism)
        };
        prop_assert!(program.fewest_serving >= fewest, "{}", program.fewest_serving);
        prop_assert!(program.most_containers <= most, "{}", program.most_containers);
        prop_assert_eq!(program.serving(), vec!["new"; replicas]);
    }

    #[test]
    fn failed_rollout_follows_its_policy_and_keeps_serving(
        machines in machines(),
        replicas in 1..5usize,
        pauses in any::<bool>(),
    ) {
        let update = json!({"failure_action": if pauses { "pause" } else { "rollback" }});
        let service = json!({"deploy": {"replicas": replicas, "update_config": update}});
        let mut program = Program::running(machines, service, json!({}));

        program.deploy(BROKEN);

        let revision = program.scheduler.state().deployments["shop"].current;
        prop_assert_eq!(revision, if pauses { 2 } else { 3 });
        prop_assert_eq!(program.fewest_serving, replicas);
        prop_assert_eq!(program.serving(), vec!["old"; replicas]);
    }

    #[test]
    fn volume_has_one_writer(machines in machines()) {
        let mut program = Program::running(machines, json!({"volumes": ["data:/data"]}), json!({}));

        program.deploy("new");

        prop_assert_eq!(program.most_containers, 1);
        prop_assert_eq!(program.serving(), ["new"]);
    }

    #[test]
    fn canary_holds_until_it_is_promoted_or_aborted(
        machines in machines(),
        replicas in 1..5usize,
        share in 1..100u8,
        is_promoted in any::<bool>(),
    ) {
        let service = json!({"deploy": {"replicas": replicas}});
        let mut program = Program::running(machines, service, json!({"canary": share}));

        program.deploy("new");

        let count = |image| program.serving().iter().filter(|other| **other == image).count();
        prop_assert_eq!(count("old"), replicas);
        prop_assert_eq!(count("new"), (replicas * usize::from(share)).div_ceil(100));
        for ((id, _), container) in &program.containers {
            let expected = (container.image == "new").then_some(share);
            prop_assert_eq!(program.scheduler.canary_share(id), expected);
        }

        let image = if is_promoted {
            program.scheduler.promote("shop").unwrap();
            "new"
        } else {
            program.scheduler.abort("shop").unwrap();
            "old"
        };
        program.run();

        prop_assert_eq!(program.fewest_serving, replicas);
        prop_assert_eq!(program.serving(), vec![image; replicas]);
        prop_assert!(program.scheduler.promote("shop").is_err());
        prop_assert!(program.scheduler.abort("shop").is_err());
    }

    #[test]
    fn timed_canary_is_promoted_unless_it_fails(machines in machines()) {
        let mut program = Program::running(machines, json!({}), json!({"canary": 10, "for": "4m"}));

        program.deploy(BROKEN);
        prop_assert_eq!(program.serving(), ["old"]);

        program.deploy("new");
        prop_assert_eq!(program.serving(), ["old", "new"]);

        program.run();
        prop_assert_eq!(program.serving(), ["new"]);
        prop_assert_eq!(program.fewest_serving, 1);
    }
}
