//! A first deploy whose name belongs to an existing deployment.

use std::collections::BTreeMap;

use jaco_core::ports::consensus::ConsensusStatus;
use jaco_core::view::deployment::detail;
use jaco_core::view::losses::check_takeover;
use jaco_core::view::status::report;

use crate::support::{Project, shop};

#[test]
fn project_with_other_domains_takes_no_deployment_over() {
    let compose = "services: {web: {image: web}}";
    let routes = |domain: &str| format!("routes: [{{domain: {domain}, service: web, port: 80}}]");

    for (old, new, is_allowed) in [
        ("shop.test", "shop.test", true),
        ("shop.test", "blog.test", false),
        ("shop.192-0-2-1.sslip.io", "shop.test", true),
    ] {
        let cluster = shop::running(&routes(old), compose);
        let existing = detail(&cluster.state, &"shop".into(), false, &BTreeMap::new()).unwrap();
        let shown = report(&cluster.state, &ConsensusStatus::default(), None, None).unwrap();
        let spec = Project::default().spec(&format!("deployment: shop\n{}", routes(new)), compose);

        let outcome = check_takeover(&existing, &shown.status, &spec);
        assert_eq!(outcome.is_ok(), is_allowed, "{old} to {new}");
    }
}
