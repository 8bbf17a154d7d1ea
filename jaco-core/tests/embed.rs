//! The embedded scheduler, driven by a program whose containers start and stop at once.

use jaco_core::cluster::deployment::{Phase, ReplicaState};
use jaco_core::embed::Scheduler;
use jaco_core::manifest::spec::Resources;
use jaco_core::time::Timestamp;

const MACHINE: Resources = Resources {
    cpu_millis: 2_000,
    memory_bytes: 4 << 30,
};

fn deploy(scheduler: &mut Scheduler, tag: u8) {
    let compose = format!(
        "services:
           web: {{image: 'web:{tag}', deploy: {{replicas: 2}}}}
           db: {{image: 'db:{tag}', volumes: ['data:/data']}}
volumes: {{data: }}"
    );
    scheduler.deploy("deployment: shop", &compose).unwrap();
}

fn run_minute(scheduler: &mut Scheduler, minute: u64) {
    for second in 0..60 {
        scheduler.set_time(Timestamp((minute * 60 + second) * 1_000));
        scheduler.schedule().unwrap();

        for replica in scheduler.state().clone().replicas() {
            let state = match replica.phase {
                Phase::Stopping => ReplicaState::Stopped,
                _ => ReplicaState::Running,
            };
            scheduler.report(&replica.id, state).unwrap();
        }
    }
}

#[test]
fn update_replaces_every_replica() {
    let mut scheduler = Scheduler::default();
    scheduler.add_node("oslo", MACHINE).unwrap();
    scheduler.add_node("lima", MACHINE).unwrap();

    for tag in [1, 2] {
        deploy(&mut scheduler, tag);
        run_minute(&mut scheduler, tag.into());
    }

    let replicas = scheduler.state().replicas();
    let revisions: Vec<u64> = replicas.map(|replica| replica.revision).collect();
    assert_eq!(revisions, [2, 2, 2]);
}

#[test]
fn regained_node_gets_replicas_again() {
    let mut scheduler = Scheduler::default();
    scheduler.add_node("oslo", MACHINE).unwrap();
    deploy(&mut scheduler, 1);

    scheduler.lose_node("oslo").unwrap();
    run_minute(&mut scheduler, 1);
    assert_eq!(scheduler.state().replicas().count(), 0);

    scheduler.regain_node("oslo").unwrap();
    run_minute(&mut scheduler, 2);
    assert_eq!(scheduler.state().replicas().count(), 3);
}

#[test]
fn taken_and_unknown_names_are_rejected() {
    let mut scheduler = Scheduler::default();
    scheduler.add_node("oslo", MACHINE).unwrap();

    assert!(scheduler.add_node("oslo", MACHINE).is_err());
    assert!(scheduler.lose_node("lima").is_err());
}

#[test]
fn bad_node_names_and_missing_nodes_are_rejected() {
    let mut scheduler = Scheduler::default();

    for name in ["", "a b/"] {
        let error = scheduler.add_node(name, Default::default()).unwrap_err();
        assert!(error.message.contains("is not a hostname"), "{error}");
    }

    let deployed = scheduler.deploy("deployment: shop", "services: {web: {image: web}}");
    assert!(deployed.unwrap_err().message.contains("add_node"));
}
