//! The images that a token for some deployments may run.

use std::sync::Arc;

use jaco_core::access::{Author, Rights};
use jaco_core::cluster::Command;
use jaco_core::cluster::command::ApplyOrigin;
use jaco_core::deployments::rules;
use jaco_core::deployments::view::promotion::RunningImages;
use jaco_core::error::ErrorCode;
use jaco_core::images::Digest;
use jaco_core::images::digests::pin_promoted;
use jaco_core::manifest::{Bundle, parse};
use jaco_testkit::builders::{Cluster, try_command};
use serde_json::json;

const OF_SHOP: &str = "jaco/shop/web:1";

fn id(digits: &str) -> Digest {
    Digest::Loaded(format!("sha256:{}", digits.repeat(32)))
}

fn files(deployment: &str, keys: &str) -> Bundle {
    Bundle {
        jaco: format!("deployment: {deployment}"),
        compose: format!("services: {{web: {{{keys}}}}}"),
        ..Bundle::default()
    }
}

/// Returns an apply whose lookup has found `digest`.
fn apply(bundle: Bundle, digest: Option<Digest>) -> Command {
    let mut spec = parse(&bundle).unwrap();
    spec.services.get_mut("web").unwrap().container.digest = digest;
    pin_promoted(&bundle, &mut spec).unwrap();

    Command::Apply {
        bundle: Arc::new(bundle),
        spec: Arc::new(spec),
        origin: ApplyOrigin::Files,
    }
}

fn running(deployment: &str, image: &str, digits: &str) -> Command {
    apply(
        files(deployment, &format!("image: '{image}'")),
        Some(id(digits)),
    )
}

fn with_shop() -> Cluster {
    let mut cluster = Cluster::of(1);
    cluster.must(running("shop", OF_SHOP, "32"));
    cluster
}

fn allows(cluster: &Cluster, entries: &str, command: &Command) -> bool {
    let mut cluster = cluster.clone();
    cluster.must(Command::TokenIssue {
        hash: "ci".to_owned(),
        name: "ci".into(),
        rights: Rights {
            deployments: Some(entries.split(',').map(Into::into).collect()),
            ..Rights::default()
        },
        ttl: None,
    });

    try_command(&cluster.state, &Author::Token("ci".to_owned()), command)
        .inspect_err(|error| assert_eq!(error.code, ErrorCode::PermissionDenied, "{error}"))
        .is_ok()
}

#[test]
fn no_spelling_reaches_the_image_of_another_deployment() {
    let cluster = with_shop();
    let id = id("32");
    let id = id.as_str();

    for image in [
        OF_SHOP,
        "jaco/shop/web",
        "docker.io/jaco/shop/web:1",
        "index.docker.io/jaco/shop/web:1",
        "library/jaco/shop/web:1",
        &format!("jaco/shop/web@{id}"),
        &format!("other@{id}"),
        &format!("jaco/blog/web@{id}"),
        id,
        &id[7..],
        "sha256:32",
        "32",
    ] {
        for keys in [
            "image: '%'",
            "image: web, pre_start: [{image: '%', command: [ls]}]",
        ] {
            for (deployment, entry) in [
                ("blog", "blog"),
                ("blog.rehearsal-1", "blog"),
                ("shop.pr-1", "previews:shop"),
            ] {
                let command = apply(files(deployment, &keys.replace('%', image)), None);
                assert!(!allows(&cluster, entry, &command), "{deployment}: {image}");
            }
        }
    }
    assert!(!allows(&cluster, "blog", &running("blog", "alias:1", "32")));
}

#[test]
fn own_and_shared_images_are_allowed() {
    let cluster = with_shop();

    // Equal sources give equal IDs, and a name can consist of hex digits.
    for (image, digits) in [
        ("jaco/blog/web:1", "32"),
        ("postgres:17", "aa"),
        ("db", "aa"),
    ] {
        assert!(
            allows(&cluster, "blog", &running("blog", image, digits)),
            "{image}"
        );
    }
    assert!(allows(
        &cluster,
        "blog,shop",
        &running("blog", OF_SHOP, "32")
    ));
}

#[test]
fn deployment_keeps_a_foreign_image_but_gets_no_newer_one() {
    let mut cluster = with_shop();
    cluster.must(running("blog", OF_SHOP, "32"));

    assert!(allows(&cluster, "blog", &running("blog", OF_SHOP, "32")));
    assert!(!allows(&cluster, "blog", &running("blog", OF_SHOP, "33")));
}

#[test]
fn promotion_takes_only_an_image_of_the_tokens_deployments() {
    let cluster = with_shop();
    let promotion = |image: &str, digits| {
        let images = json!({"web": {"image": image, "digest": id(digits)}});
        let source = json!({"deployment": "shop", "revision": 1, "images": images});
        let source: RunningImages = serde_json::from_value(source).unwrap();

        let mut bundle = files("blog", &format!("image: '{image}'"));
        source
            .promote(&parse(&bundle).unwrap(), &mut bundle)
            .unwrap();
        apply(bundle, None)
    };

    assert!(allows(&cluster, "blog,shop", &promotion(OF_SHOP, "32")));
    for (image, digits) in [(OF_SHOP, "32"), ("jaco/blog/web:1", "32"), ("web:1", "aa")] {
        assert!(
            !allows(&cluster, "blog", &promotion(image, digits)),
            "{image}"
        );
    }
}

#[test]
fn hex_name_that_no_lookup_found_is_refused() {
    let state = with_shop().state;
    let bundle = files("blog", "image: ab");
    let spec = parse(&bundle).unwrap();
    let mut rights = Rights::default();
    rules::check_inputs(&state, &bundle, &spec, &rights).unwrap();

    rights.deployments = Some(["blog".into()].into());
    rules::check_inputs(&state, &bundle, &spec, &rights).unwrap_err();
}
