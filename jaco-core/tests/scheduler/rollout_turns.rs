//! Services that wait for each other: groups, `depends_on.restart`, and the order of a delete.

use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::Replica;
use jaco_core::status::overview::status;
use jaco_testkit::builders::Cluster;

use crate::support::shop::{
    apply, converge, lose, only, recreate, replicas, restart, running, scale,
};

const GROUP: &str =
    "services: [{name: m1, group: kv}, {name: m2, group: kv}, {name: m3, group: kv}]";
const MEMBERS: [&str; 3] = ["m1", "m2", "m3"];

fn members(version: u32) -> String {
    let member = |name| format!("  {name}: {{image: 'm:{version}', volumes: ['{name}:/d']}}\n");
    let members = MEMBERS.map(member).concat();
    format!("services:\n{members}volumes: {{m1: , m2: , m3: }}\n")
}

fn serving_members(cluster: &Cluster) -> usize {
    let all = MEMBERS.iter().flat_map(|name| replicas(cluster, name));
    all.filter(|replica| replica.is_serving()).count()
}

/// Updates the members, and returns the smallest number that served.
fn update_members(settings: &str) -> usize {
    let mut cluster = running(settings, &members(1));
    apply(&mut cluster, settings, &members(2)).unwrap();

    let mut fewest = usize::MAX;
    converge(&mut cluster, |cluster| {
        fewest = fewest.min(serving_members(cluster));
    });

    assert_eq!(MEMBERS.map(|name| only(&cluster, name).number), [2; 3]);
    fewest
}

#[test]
fn group_is_replaced_one_member_at_a_time() {
    assert_eq!(update_members(GROUP), 2);
    assert_eq!(update_members(""), 0);
}

#[test]
fn group_waits_while_a_member_is_down() {
    let mut cluster = running(GROUP, &members(1));
    let node = only(&cluster, "m3").node;
    lose(&mut cluster, &node);

    apply(&mut cluster, GROUP, &members(2)).unwrap();
    converge(&mut cluster, |_| {});

    assert_eq!(MEMBERS.map(|name| only(&cluster, name).number), [1; 3]);
    let status = status(&cluster.state, None, None).unwrap();
    let details = &status.deployments[0].status_details;
    assert_eq!(details["m1"], "its rollout waits for m3");
}

#[test]
fn group_waits_while_a_member_is_stopped() {
    let mut cluster = running(GROUP, &members(1));
    cluster.must(scale("m3", 0));
    converge(&mut cluster, |_| {});

    cluster.must(restart("m1"));
    converge(&mut cluster, |_| {});
    assert_eq!(only(&cluster, "m1").generation, 1);

    let status = status(&cluster.state, None, None).unwrap();
    assert!(status.deployments[0].status_details["m1"].contains("jaco start shop/m3"));

    cluster.must(scale("m3", 1));
    converge(&mut cluster, |cluster| {
        assert!(serving_members(cluster) >= 2);
    });
    assert_eq!(only(&cluster, "m1").generation, 2);
}

#[test]
fn joining_a_group_is_a_revision_that_replaces_nothing() {
    let mut cluster = running("", &members(1));

    apply(&mut cluster, GROUP, &members(1)).unwrap();
    converge(&mut cluster, |_| {});

    assert_eq!(cluster.state.deployments["shop"].current, 2);
    assert_eq!(MEMBERS.map(|name| only(&cluster, name).number), [1; 3]);
}

fn chain(version: u32) -> String {
    let after = |name| format!("{{{name}: {{condition: service_started, restart: true}}}}");
    format!(
        "services:\n  web: {{image: 'w:{version}'}}\n  \
         proxy: {{image: p, depends_on: {}}}\n  edge: {{image: e, depends_on: {}}}\n  \
         plain: {{image: p, depends_on: [web]}}\n",
        after("web"),
        after("proxy")
    )
}

#[test]
fn dependents_restart_after_their_dependency() {
    for is_update in [true, false] {
        let mut cluster = running("", &chain(1));
        if is_update {
            apply(&mut cluster, "", &chain(2)).unwrap();
        } else {
            cluster.must(recreate("web"));
        }
        converge(&mut cluster, |_| {});

        let [web, proxy, edge, plain] =
            ["web", "proxy", "edge", "plain"].map(|name| only(&cluster, name));
        assert!(web.placed_at < proxy.placed_at && proxy.placed_at < edge.placed_at);
        assert_eq!([web.number, proxy.number, edge.number], [2; 3]);
        assert_eq!(plain.number, 1);
    }
}

#[test]
fn restarts_follow_the_order_of_depends_on() {
    let mut cluster = running("", &chain(1));
    cluster.must(restart("plain"));
    cluster.must(restart("web"));
    converge(&mut cluster, |_| {});

    assert!(only(&cluster, "web").placed_at < only(&cluster, "plain").placed_at);
}

fn assert_dependents_stop_first(cluster: &Cluster) {
    let serves = |name| replicas(cluster, name).iter().any(Replica::is_serving);
    let has_stopped = |name| replicas(cluster, name).iter().all(Replica::is_stopped);

    assert!(serves("web") || has_stopped("proxy") && has_stopped("plain"));
    assert!(serves("proxy") || has_stopped("edge"));
}

#[test]
fn delete_stops_dependents_first() {
    let mut cluster = running("", &chain(1));
    cluster.must(Command::Delete {
        deployment: "shop".into(),
    });

    converge(&mut cluster, assert_dependents_stop_first);
    assert!(cluster.state.deployments.is_empty());
}

#[test]
fn stop_waits_until_dependents_have_exited() {
    let mut cluster = running("", &chain(1));
    for service in ["edge", "proxy", "plain", "web"] {
        cluster.must(scale(service, 0));
    }

    converge(&mut cluster, assert_dependents_stop_first);
    assert_eq!(cluster.state.replicas().count(), 0);
}

#[test]
fn restart_continues_after_another_revision() {
    let mut cluster = running("", &members(1));
    cluster.must(restart("m1"));
    cluster.must(restart("m2"));
    cluster.must(scale("m3", 0));
    converge(&mut cluster, |_| {});

    assert_eq!(
        ["m1", "m2"].map(|name| only(&cluster, name).generation),
        [2; 2]
    );
}
