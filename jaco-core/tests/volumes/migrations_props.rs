//! A release serves only on data that has its migration, whatever replaces that data.
//!
//! The test keeps the schema of each volume itself, and never reads it from the marks.

use std::collections::BTreeMap;
use std::sync::Arc;

use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::Replica;
use jaco_core::cluster::deployment::ReplicaState::{Completed, Failed};
use jaco_core::cluster::node::NodeCondition;
use jaco_core::cluster::volume_copies::{CopyEvent, CopyStep, StandbyCopy, VolumeSnapshot};
use jaco_core::cluster::volumes::VolumeId;
use jaco_core::id::NodeName;
use jaco_core::volumes::transfers::{plan_move, plan_promotion, plan_restore};
use jaco_testkit::builders::{Cluster, revert};
use proptest::prelude::*;

use crate::support::copies::{report, snapshot, succeed_until, wanted};
use crate::support::shop::{self, only};
use crate::support::updates::{run, serving};

const VOLUMES: [&str; 2] = ["jaco_shop_db", "jaco_shop_log"];
const DATABASE: &str = "
  db: {image: 'db:1', volumes: ['db:/db', 'log:/log']}
volumes: {db: {}, log: {}}";
const WITH_STEP: &str = "
  web: {image: 'app:TAG', pre_start: [{command: migrate}], depends_on: [db]}";
const WITH_JOB: &str = "
  job: {image: 'app:TAG', restart: 'no', depends_on: [db]}
  web: {image: 'app:TAG', depends_on: {job: {condition: service_completed_successfully}}}";

#[derive(Clone, Copy, Debug)]
enum Action {
    Deploy {
        fails: bool,
    },
    RollBack,
    Scale(u32),
    /// Takes a backup and a standby copy.
    Copy,
    Move,
    Promote,
    /// Restores the volumes whose bits are set, from one of the backups.
    Restore {
        backup: usize,
        volumes: u8,
    },
    /// Fills a volume from an archive that has no schema.
    Import(usize),
}

/// The snapshot of each volume, with its schema.
type Backup = [(VolumeSnapshot, u32); 2];

struct World {
    cluster: Cluster,
    services: &'static str,
    latest: u32,
    schemas: [u32; 2],
    backups: Vec<Backup>,
    standby: Option<Backup>,
}

fn action() -> impl Strategy<Value = Action> {
    prop_oneof![
        3 => prop::bool::weighted(0.3).prop_map(|fails| Action::Deploy { fails }),
        1 => Just(Action::RollBack),
        1 => (1..=2_u32).prop_map(Action::Scale),
        2 => Just(Action::Copy),
        1 => Just(Action::Move),
        2 => Just(Action::Promote),
        2 => (0..8_usize, 1..=3_u8)
            .prop_map(|(backup, volumes)| Action::Restore { backup, volumes }),
        1 => (0..2_usize).prop_map(Action::Import),
    ]
}

fn tag(image: &str) -> u32 {
    image.trim_start_matches("app:").parse().unwrap()
}

impl World {
    fn act(&mut self, action: Action) {
        let cluster = &mut self.cluster;

        match action {
            Action::Deploy { .. } => {
                self.latest += 1;
                let services = self.services.replace("TAG", &self.latest.to_string());
                shop::apply(cluster, "", &format!("services:{services}{DATABASE}")).unwrap();
            }
            // Either is refused or has no effect if it asks for what runs.
            Action::RollBack => drop(cluster.apply(revert("shop".into(), Some(1)))),
            Action::Scale(replicas) => drop(cluster.apply(shop::scale("web", replicas))),
            Action::Copy => self.copy(),
            Action::Move => {
                if let Ok(step) = plan_move(&cluster.state, &wanted("db")) {
                    self.transfer(step);
                    self.standby = None;
                }
            }
            Action::Promote => self.promote(),
            Action::Restore { backup, volumes } => {
                let backup = &self.backups[backup % self.backups.len()];
                let mut chosen = BTreeMap::new();
                for index in (0..2).filter(|index| volumes & (1 << index) > 0) {
                    chosen.insert(VOLUMES[index].to_owned(), backup[index].0.clone());
                    self.schemas[index] = backup[index].1;
                }

                let spec = cluster.state.deployments["shop"].spec();
                let transfers = plan_restore(&cluster.state, spec, &chosen, None).unwrap();
                self.transfer(CopyStep::Begin {
                    deployment: "shop".into(),
                    transfers,
                });
                self.standby = None;
            }
            Action::Import(index) => {
                let node = only(cluster, "db").node;
                let replicas = cluster.state.deployments["shop"].spec().services["web"].replicas;
                for service in ["web", "db"] {
                    cluster.must(shop::scale(service, 0));
                }
                run(cluster);

                let id = VolumeId::new(&"shop".into(), VOLUMES[index], &node);
                cluster.must(Command::VolumeHeld { id, is_held: true });
                cluster.must(shop::scale("db", 1));
                cluster.must(shop::scale("web", replicas));
                self.schemas[index] = 0;
                self.standby = None;
            }
        }
        self.migrate(matches!(action, Action::Deploy { fails: true }));
    }

    fn copy(&mut self) {
        let cluster = &mut self.cluster;
        let from = only(cluster, "db").node;
        let backup = [0, 1].map(|index| {
            let snapshot = VolumeSnapshot {
                migrations: cluster
                    .state
                    .migration_marks(&"shop".into(), VOLUMES[index]),
                ..snapshot(&format!("copy-{}", self.backups.len()), cluster)
            };
            (snapshot, self.schemas[index])
        });

        let mut others = cluster.state.nodes.keys();
        let is_unused = |node: &&NodeName| {
            cluster
                .state
                .instance(&"shop".into(), VOLUMES[0], node)
                .is_none()
        };
        let node = others.find(is_unused).unwrap().clone();
        let copies = VOLUMES.iter().zip(&backup).map(|(volume, (snapshot, _))| {
            let copy = StandbyCopy {
                node: node.clone(),
                from: from.clone(),
                snapshot: snapshot.clone(),
                fenced_after: None,
            };
            ((*volume).to_owned(), copy)
        });
        report(cluster, &from, CopyEvent::Replicated(copies.collect())).unwrap();

        self.standby = Some(backup.clone());
        self.backups.push(backup);
    }

    fn promote(&mut self) {
        let Some(standby) = self.standby.take() else {
            return;
        };
        let node = only(&self.cluster, "db").node;

        shop::lose(&mut self.cluster, &node);
        self.transfer(plan_promotion(&self.cluster.state, &wanted("db")).unwrap());
        self.schemas = standby.map(|(_, schema)| schema);
        self.cluster.must(Command::NodeCondition {
            node,
            condition: NodeCondition::Reachable,
        });
    }

    fn transfer(&mut self, step: CopyStep) {
        self.cluster.must(Command::VolumeCopies(step));
        succeed_until(&mut self.cluster, None);
    }

    fn running_migration(&self) -> Option<Arc<Replica>> {
        let mut running = self
            .cluster
            .state
            .replicas()
            .filter(|replica| replica.is_serving());

        running
            .find(|replica| replica.service.is_one_off() || replica.service.as_str() == "job")
            .cloned()
    }

    /// Ends each migration that starts, and checks the data of `web` in between.
    fn migrate(&mut self, mut fails: bool) {
        loop {
            run(&mut self.cluster);
            let oldest = self.schemas.into_iter().min().unwrap();
            for image in serving(&self.cluster, "web") {
                assert!(
                    tag(&image) <= oldest,
                    "{image} serves on {:?}",
                    self.schemas
                );
            }

            let Some(migration) = self.running_migration() else {
                return assert!(!serving(&self.cluster, "web").is_empty(), "web stays down");
            };
            let service = self.cluster.state.deployments["shop"].service_of(&migration);
            let version = tag(&service.unwrap().container.image);
            assert!(version > oldest, "{version} runs on {:?}", self.schemas);

            if std::mem::take(&mut fails) {
                shop::observe(&mut self.cluster, &migration, Failed);
            } else {
                self.schemas = self.schemas.map(|schema| schema.max(version));
                shop::observe(&mut self.cluster, &migration, Completed);
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn release_serves_only_on_data_with_its_migration(
        services in prop::sample::select(&[WITH_STEP, WITH_JOB][..]),
        actions in prop::collection::vec(action(), 3..7),
    ) {
        let mut world = World {
            cluster: Cluster::of(8),
            services,
            latest: 0,
            schemas: [0; 2],
            backups: Vec::new(),
            standby: None,
        };

        for action in [Action::Deploy { fails: false }, Action::Copy].into_iter().chain(actions) {
            world.act(action);
        }
    }
}
