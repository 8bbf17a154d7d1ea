//! No version of a service is reached by clients that it was not deployed for.

use jaco_core::cluster::deployment::ReplicaState;
use jaco_core::ingress::{RouteTable, table};
use jaco_core::manifest::spec::Protocol;
use jaco_testkit::builders::Cluster;

use crate::support::{shop, updates};

/// The routes and the published ports of `web`.
type Openings<'a> = (&'a [&'a str], &'a str);

fn settings(routes: &[&str]) -> String {
    let entries = routes
        .iter()
        .map(|keys| format!("{{service: web, port: 80, {keys}}}"));

    format!("routes: [{}]", Vec::from_iter(entries).join(", "))
}

fn compose(ports: &str) -> String {
    format!("services: {{web: {{image: 'w:TAG', ports: [{ports}]}}, auth: {{image: a}}}}")
}

fn deployed((routes, ports): Openings<'_>) -> Cluster {
    updates::deployed(&settings(routes), &compose(ports))
}

fn apply(cluster: &mut Cluster, (routes, ports): Openings<'_>, tag: &str) {
    let compose = compose(ports).replace("TAG", tag);

    shop::apply(cluster, &settings(routes), &compose).unwrap();
}

fn served(cluster: &Cluster) -> RouteTable {
    table(&cluster.state, cluster.state.nodes.keys().next().unwrap())
}

/// Returns true if `a.test` or port 8080 leads to a replica.
fn is_reached(cluster: &Cluster) -> bool {
    let table = served(cluster);
    let route = table.find("a.test", "/");
    let port = table.ports.get(&(8080, Protocol::Tcp));

    route.is_some_and(|route| !route.upstreams.is_empty())
        || port.is_some_and(|port| !port.upstreams.is_empty())
}

#[test]
fn route_opens_only_when_the_old_version_has_gone() {
    let compose = "services: {web: {image: 'w:TAG'}}";
    let rules = |cluster: &Cluster| {
        let table = served(cluster);
        let route = table.find("a.test", "/in/hook").unwrap();
        let rules = route.policy.as_ref().map(|policy| policy.rules.clone());
        let rules = rules.unwrap_or_default();

        (rules.allow.len(), rules.deny.len())
    };
    let (open, inner) = (
        "domain: a.test",
        "domain: a.test, path: /in, allow: [10.0.0.1]",
    );
    let hook = "domain: a.test, path: /in/hook, public: true";

    let edits: [(&[&str], &[&str], _, _); 6] = [
        (
            &["domain: a.test, allow: [10.0.0.1]"],
            &[open],
            (1, 0),
            (0, 0),
        ),
        (&[open, inner], &[open], (1, 0), (0, 0)),
        (&[inner], &[inner, hook], (1, 0), (0, 0)),
        (&[inner, hook], &[inner, hook], (0, 0), (0, 0)),
        (
            &[inner],
            &["domain: a.test, allow: [10.0.0.0/8, 11.0.0.1]"],
            (1, 0),
            (2, 0),
        ),
        (
            &["domain: a.test, deny: [9.0.0.1]"],
            &["domain: a.test, deny: [8.0.0.1]"],
            (0, 2),
            (0, 1),
        ),
    ];
    for (old, new, during, after) in edits {
        for (tag, expected) in [("1", after), ("2", during)] {
            let mut cluster = updates::deployed(&settings(old), compose);

            shop::apply(&mut cluster, &settings(new), &compose.replace("TAG", tag)).unwrap();
            assert_eq!(rules(&cluster), expected, "{old:?} {new:?} {tag}");

            updates::run(&mut cluster);
            assert_eq!(rules(&cluster), after, "{old:?} {new:?} {tag}");
        }
    }
}

#[test]
fn new_clients_wait_for_the_new_version() {
    let open = "domain: a.test";
    let (one, other) = (
        "domain: a.test, allow: [10.0.0.1]",
        "domain: a.test, allow: [10.0.0.2]",
    );
    let (staff, users) = (
        "domain: a.test, forward_auth: 'http://auth:80/staff'",
        "domain: a.test, forward_auth: 'http://auth:80/users'",
    );

    let edits: [(Openings, Openings, bool); 11] = [
        ((&[], ""), (&[], "'8080:80'"), false),
        ((&[], "'127.0.0.1:8080:80'"), (&[], "'8080:80'"), false),
        ((&[], ""), (&[open], ""), false),
        ((&["domain: b.test"], ""), (&[open], ""), false),
        ((&[one], ""), (&[other], ""), false),
        ((&[staff], ""), (&[users], ""), false),
        ((&[], "'8080:81'"), (&[], "'8080:80'"), true),
        ((&[], "'8080:80'"), (&[], "'127.0.0.1:8080:80'"), true),
        ((&[open], ""), (&[one], ""), true),
        ((&[one], ""), (&[open], ""), true),
        ((&[staff], ""), (&[staff], ""), true),
    ];
    for (old, new, reaches_old_version) in edits {
        let mut cluster = deployed(old);
        apply(&mut cluster, new, "2");
        assert_eq!(is_reached(&cluster), reaches_old_version, "{old:?} {new:?}");

        updates::run(&mut cluster);
        assert!(is_reached(&cluster), "{old:?} {new:?}");

        // A version that was opened by itself keeps its clients during its next update.
        let mut cluster = deployed(old);
        for tag in ["1", "2"] {
            apply(&mut cluster, new, tag);
            assert!(is_reached(&cluster), "{old:?} {new:?} {tag}");
        }
    }
}

#[test]
fn failed_update_never_reopens_what_it_closed() {
    let open = "domain: a.test";
    let private = "domain: a.test, allow: private";
    let admin = "domain: a.test, path: /admin, allow: private";
    let (api, moved) = ("domain: a.test, path: /api", "domain: a.test, path: /v2");

    let edits: [(Openings, Openings, &str); 13] = [
        ((&[open], ""), (&[private], ""), "a.test"),
        ((&[open], ""), (&[open, admin], ""), "a.test/admin"),
        ((&[open], ""), (&[], ""), "a.test"),
        ((&[open], ""), (&[api], ""), "a.test"),
        ((&[], "'81:81'"), (&[], "'127.0.0.1:81:81'"), "port 81"),
        ((&[], "'81:81', '82:82'"), (&[], "'82:82'"), "port 81"),
        ((&[], "'81:80'"), (&[private], ""), "port 81"),
        ((&[private], ""), (&[open], ""), ""),
        ((&[open], ""), (&["domain: b.test"], ""), ""),
        ((&[api], ""), (&[moved], ""), ""),
        ((&[], "'81:80'"), (&[], "'82:80'"), ""),
        ((&[], "'81:80'"), (&[open], ""), ""),
        ((&[open], ""), (&[], "'81:80'"), ""),
    ];
    for (old, new, closed) in edits {
        let mut cluster = deployed(old);
        apply(&mut cluster, new, "2");

        let replica = loop {
            cluster.schedule();
            let mut replicas = shop::replicas(&cluster, "web").into_iter();
            match replicas.find(|replica| replica.revision == 2) {
                Some(replica) => break replica,
                None => updates::run_nodes(&mut cluster),
            }
        };
        shop::observe(&mut cluster, &replica, ReplicaState::Failed);
        cluster.schedule();

        let deployment = &cluster.state.deployments["shop"];

        assert!(deployment.is_rolled_back(), "{old:?} {new:?}");

        let spec = |revision: u64| &deployment.revisions[&revision].spec;
        let open_in = |revision| {
            spec(2)
                .closed_since(spec(revision))
                .map(|opening| opening.to_string())
                .unwrap_or_default()
        };
        assert_eq!(open_in(1), closed, "{old:?} {new:?}");
        assert_eq!(open_in(3), "", "{old:?} {new:?}");
    }
}
