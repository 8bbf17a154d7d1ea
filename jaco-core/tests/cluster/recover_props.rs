//! Tests recovery and restore, which leave a single member with the full cluster state.

use jaco_core::cluster::audit::EventType;
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::error::ErrorCode;
use jaco_core::members::recover::Recovery;
use jaco_core::members::restore::restored;
use jaco_testkit::builders::{Cluster, capacity, data_mount, deployment, new_node, service};
use proptest::prelude::*;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn recovery_keeps_all_deployments_on_a_single_member(
        members in 2..7usize,
        survivor in 1..7u64,
        counts in prop::array::uniform3(0..6u32),
    ) {
        let mut cluster = Cluster::of(members);
        let survivor = survivor.min(members as u64);
        let mut store = service(counts[0], "store");
        store.container.mounts = vec![data_mount()];
        let web = service(counts[1], "web");
        cluster.deploy(deployment("a", [("store", store), ("web", web)])).unwrap();
        cluster.deploy(deployment("b", [("web", service(counts[2], "web"))])).unwrap();
        cluster.settle();
        // The next entry records that the releases have served.
        cluster.must(Command::BackupBegun);
        let before = cluster.state.clone();
        let recovery = Recovery::of(&before, survivor).unwrap();
        prop_assert_eq!(recovery.last_index, before.index);
        prop_assert_eq!(recovery.lost.len(), members - 1);
        for command in recovery.commands() {
            cluster.must(command);
        }
        let state = &cluster.state;
        let left: Vec<_> = state.nodes.values().map(|node| node.member).collect();
        prop_assert_eq!(left, vec![survivor]);
        for node in before.nodes.values() {
            let revoked = state.revoked_serials.contains_key(&node.serial);
            prop_assert_eq!(revoked, node.member != survivor);
        }
        for (name, deployment) in &before.deployments {
            prop_assert_eq!(&state.deployments[name].revisions, &deployment.revisions);
        }
        let here = &recovery.node;
        prop_assert!(state.replicas().all(|replica| replica.node == *here));
        let kept = before.replicas().filter(|replica| replica.node == *here);
        prop_assert!(kept.eq(state.replicas()), "replicas on the survivor keep running");
        prop_assert_eq!(&state.tokens, &before.tokens);
        // All replicas end up on the remaining node.
        cluster.settle();
        prop_assert_eq!(cluster.state.replicas().count() as u32, counts.iter().sum::<u32>());
        let alone = Recovery::of(&cluster.state, survivor).unwrap_err();
        prop_assert_eq!(alone.code, ErrorCode::ValidationFailed);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn restore_keeps_all_deployments_on_a_new_member(
        members in 1..6usize,
        counts in prop::array::uniform2(0..6u32),
        is_same_host in any::<bool>(),
    ) {
        let mut cluster = Cluster::of(members);
        let mut store = service(counts[0], "store");
        store.container.mounts = vec![data_mount()];
        let web = service(counts[1], "web");
        cluster.deploy(deployment("a", [("store", store), ("web", web)])).unwrap();
        cluster.settle();
        cluster.must(Command::BackupBegun);
        let before = cluster.state.clone();
        let name = if is_same_host { "n1" } else { "spare" };
        let mut node = new_node(name);
        node.serial = "new".to_owned();
        node.key_hash = "new".to_owned();
        let (state, member) = restored(&before, &node, before.clock).unwrap();
        let left = state.nodes.values().map(|node| (node.member, node.name.as_str()));
        prop_assert!(left.eq([(member, name)]));
        prop_assert!(before.member(member).is_none(), "the member ID must be new");
        for node in before.nodes.values() {
            prop_assert!(state.refuses(&node.key_hash, &node.serial));
        }
        prop_assert!(!state.refuses("new", "new"));
        for (name, deployment) in &before.deployments {
            prop_assert_eq!(&state.deployments[name].revisions, &deployment.revisions);
        }
        prop_assert_eq!(&state.tokens, &before.tokens);
        prop_assert_eq!(state.replicas().count(), 0);
        let last = state.audit.last().unwrap();
        prop_assert_eq!(last.kind, EventType::RestoreCompleted);
        // All replicas end up on the new node.
        cluster.state = state;
        cluster.report(name, capacity());
        cluster.settle();
        prop_assert_eq!(cluster.state.replicas().count() as u32, counts.iter().sum::<u32>());
    }
}

#[test]
fn recovery_requires_the_displayed_index() {
    let cluster = Cluster::of(3);
    let recovery = Recovery::of(&cluster.state, 1).unwrap();
    let index = cluster.state.index;
    for wrong in ["", "yes", &(index + 1).to_string(), "-1"] {
        let error = recovery.confirm(wrong).unwrap_err();
        assert_eq!(error.code, ErrorCode::ValidationFailed, "{wrong:?}");
    }
    recovery.confirm(&format!(" {index}\n")).unwrap();
}

#[test]
fn recovery_rejects_non_members_and_empty_states() {
    let state = ClusterState::default();
    let error = Recovery::of(&state, 1).unwrap_err();
    assert_eq!(error.code, ErrorCode::ClusterUninitialized);
    let error = Recovery::of(&Cluster::of(3).state, 9).unwrap_err();
    assert_eq!(error.code, ErrorCode::NodeNotFound);
}
