//! Tests of a route while two versions serve.

use std::assert_matches;
use std::time::Duration;

use jaco_core::cluster::command::Step;
use jaco_core::ingress::table;
use jaco_core::manifest::{Bundle, parse};
use jaco_core::ports::IngressProxy;
use jaco_core::scheduler::judge::ResponseJudge;
use jaco_testkit::builders::Cluster;

use super::support::{Rig, Upstream, addresses, ok, post, route};

/// Creates an upstream that has only the file `/<name>`.
fn with_file(name: &'static str) -> Upstream {
    Upstream::answering(move |request| {
        Some(if request.first().contains(name) {
            ok(name)
        } else {
            "HTTP/1.1 404 Not Found\r\nContent-Length: 4\r\n\r\nnone".to_owned()
        })
    })
}

/// Returns a cluster in the middle of a rollout, and an ingress with its route.
fn updating(old: &Upstream, new: &Upstream) -> (Cluster, Rig) {
    let mut cluster = Cluster::of(1);
    for tag in [1, 2] {
        let bundle = Bundle {
            jaco: "deployment: shop\nroutes: [{domain: a.test, service: web, port: 80}]".to_owned(),
            compose: format!("services: {{web: {{image: 'app:{tag}'}}}}"),
            ..Bundle::default()
        };
        cluster.deploy(parse(&bundle).unwrap()).unwrap();
        cluster.schedule();
        cluster.obey();
    }

    let mut local = route("", false, &addresses(&[old, new]));
    local
        .policy
        .clone_from(&table(&cluster.state, &"n1".into()).domains["a.test"][0].policy);
    let rig = Rig::new();
    rig.add("a.test", local);
    (cluster, rig)
}

#[test]
fn file_of_either_version_is_found() {
    let [old, new] = ["old.js", "new.js"].map(with_file);
    let (_, rig) = updating(&old, &new);

    assert_eq!(rig.ask(&post("once")).text(), "none");
    assert_eq!(old.requests().len() + new.requests().len(), 1);

    for _ in 0..30 {
        assert_eq!(rig.get("/old.js").text(), "old.js");
        assert_eq!(rig.get("/new.js").text(), "new.js");
        assert_eq!(rig.get("/other.js").text(), "none");
    }
}

#[test]
fn retries_do_not_hide_a_version_that_drops_requests() {
    let (cluster, rig) = updating(&Upstream::text("old"), &Upstream::answering(|_| None));
    let mut judge = ResponseJudge::default();

    for second in 0..2 {
        for _ in 0..60 {
            assert_eq!(rig.get("/").text(), "old");
        }
        let now = cluster.now + Duration::from_secs(second);
        judge.record(&cluster.state, &[rig.ingress.take_response_samples()], now);
    }

    let steps = judge.review(&cluster.state, Vec::new(), cluster.now);
    assert_matches!(steps[..], [Step::RollBack { .. }]);
}
