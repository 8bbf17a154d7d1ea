//! Sends every reserved label through compose files and images.

use std::collections::BTreeMap;
use std::sync::Arc;

use jaco_core::access::Caller;
use jaco_core::cluster::Command;
use jaco_core::cluster::command::ApplyOrigin;
use jaco_core::manifest::{Bundle, parse};
use jaco_core::network::bridges;
use jaco_core::node::containers::labels::{
    ContainerRole, HELPER_LABEL, RESERVED_LABELS, blank_labels, helper_name,
};
use jaco_core::node::containers::unnamed_volumes::UnnamedVolumes;
use jaco_core::node::containers::workloads::Workloads;
use jaco_core::node::containers::{desired, request};
use jaco_core::ports::container_runtime::ContainerRequest;
use jaco_testkit::builders::{Cluster, revert, try_command};

use crate::support::{JACO, Project, shop, updates};

/// The value of each forged label.
const FORGED: &str = "bank-web-1";

fn requests(cluster: &Cluster) -> Vec<ContainerRequest> {
    let id = "cluster".into();
    let desired = desired(&cluster.state, &"n1".into());

    desired
        .keys()
        .map(|replica| {
            let mut request = request(&id, &desired, replica, &Workloads::default()).unwrap();
            UnnamedVolumes::default().mount(&id, &mut request);
            request
        })
        .collect()
}

#[test]
fn compose_file_cannot_set_a_reserved_label() {
    assert!(RESERVED_LABELS.contains(&"jaco.replica_id"));

    for label in RESERVED_LABELS
        .iter()
        .chain(&["jaco.team", "jaco.io/allow-privileged"])
    {
        let project = Project::default().file("labels", &format!("{label}=x"));

        for place in [
            "services: {web: {image: web, labels: %}}",
            "services: {web: {image: web, build: {context: ., labels: %}}}",
            "services: {web: {image: web, label_file: labels}}",
            "services: {web: {image: web, volumes: ['v:/v']}}\nvolumes: {v: {labels: %}}",
            "services: {web: {image: web}}\nnetworks: {default: {labels: %}}",
        ] {
            for form in ["{%: x}", "['%=x']", "['%']", "['${UNSET:-%}=x']"] {
                let compose = place.replace('%', form).replace('%', label);
                let report = project.refused(JACO, &compose);

                assert_eq!(
                    report.contains(&format!("{label} is reserved")),
                    RESERVED_LABELS.contains(label),
                    "{compose}: {report}"
                );
            }
        }
    }
}

#[test]
fn stored_label_has_no_effect_and_blocks_no_command() {
    let root = Caller::local("n1".into(), 0, "root".to_owned());
    let compose = "services: {web: {image: web, labels: %, volumes: ['v:/v']}}\n\
                   volumes: {v: {labels: %}}\nnetworks: {default: {labels: %}}";

    for label in RESERVED_LABELS {
        let bundle = Bundle {
            jaco: JACO.to_owned(),
            compose: compose.replace('%', &format!("{{{label}: {FORGED}, team: sales}}")),
            ..Bundle::default()
        };
        let apply = Command::Apply {
            spec: Arc::new(parse(&bundle).unwrap()),
            bundle: Arc::new(bundle),
            origin: ApplyOrigin::Files,
        };
        let rollback = revert("shop".into(), Some(1));

        let mut cluster = Cluster::of(1);
        for command in [apply, shop::scale("web", 2), rollback] {
            try_command(&cluster.state, &root.author, &command).unwrap();
            cluster.must(command);
        }
        cluster.settle();

        let container = requests(&cluster).remove(0);
        let (_, bridge) = bridges::desired(&cluster.state, &"n1".into())
            .pop_first()
            .unwrap();
        for labels in [
            &container.labels,
            &container.volumes["v"].labels,
            &bridge.labels,
        ] {
            assert_eq!(labels["team"], "sales");
            for (key, value) in labels.iter().filter(|(key, _)| *key != "team") {
                assert!(RESERVED_LABELS.contains(&key.as_str()), "{key}");
                assert_ne!(value, FORGED, "{key}");
            }
        }
    }
}

#[test]
fn label_of_an_image_changes_the_role_of_no_container() {
    let compose = "services: {web: {image: web}, job: {image: job, restart: 'no'}, \
                   app: {image: app, pre_start: [{command: [migrate]}]}}";
    let mut cluster = Cluster::of(1);
    shop::apply(&mut cluster, "", compose).unwrap();
    updates::run(&mut cluster);
    assert!(!updates::hooks(&cluster).is_empty());

    let helper = Some(ContainerRole::Helper);
    let random = "0123456789abcdef";
    let marked = BTreeMap::from([(HELPER_LABEL.to_owned(), String::new())]);
    let mut containers = vec![
        (helper_name("check", random), "web", blank_labels(), helper),
        // A check that an earlier version left behind.
        (helper_name("check", random), "web", marked.clone(), helper),
        (
            helper_name("worker", random),
            "jaco-volume:1",
            marked.clone(),
            helper,
        ),
        (
            "named_by_docker".to_owned(),
            "jaco-volume:1",
            marked,
            helper,
        ),
        ("started_by_hand".to_owned(), "web", BTreeMap::new(), None),
        ("jaco-web-1".to_owned(), "web", BTreeMap::new(), None),
    ];
    for request in requests(&cluster) {
        let role = Some(ContainerRole::Replica);
        containers.push((request.name.to_string(), "web", request.labels, role));
    }

    for of_image in RESERVED_LABELS.chunks(1).chain([RESERVED_LABELS]) {
        for (name, image, own, role) in &containers {
            let label = |key: &str| {
                let inherited = of_image.contains(&key).then_some(FORGED);
                own.get(key).map(String::as_str).or(inherited)
            };

            assert_eq!(
                ContainerRole::of(name, image, label),
                *role,
                "{name} with {of_image:?}"
            );
        }
    }
}
