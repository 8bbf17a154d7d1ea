//! Keys that only newer Docker Engines support.

use std::sync::Arc;
use std::time::Duration;

use jaco_core::deployments::view::engine_features::notices;
use jaco_testkit::builders::{Cluster, deployment, service};

use crate::support::texts;

#[test]
fn notice_names_the_nodes_that_ignore_a_key() {
    let mut state = Cluster::of(3).state;
    for (name, version) in [("n2", "1.43"), ("n3", "1.44")] {
        let node = Arc::make_mut(state.nodes.get_mut(name).unwrap());
        let engine = node.report.as_mut().unwrap().engine.as_mut().unwrap();
        engine.api_version = version.to_owned();
    }
    let mut web = service(1, "a");
    web.container.start_interval = Some(Duration::from_secs(2));
    web.container.annotations = [("a".to_owned(), "b".to_owned())].into();
    let spec = deployment("shop", [("web", web), ("plain", service(1, "b"))]);
    let expected = [
        "annotations has no effect on n1",
        "healthcheck.start_interval has no effect on n1, n2",
    ];
    let expected = expected.map(|it| format!("services.web.{it}: Docker is too old there"));
    assert_eq!(texts(&notices(&state, &spec)), expected);
}
