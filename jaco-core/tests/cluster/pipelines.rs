//! Expected revisions, concurrent changes of variables and promoted images.

use std::sync::Arc;

use jaco_core::cluster::Command;
use jaco_core::deployments::view::promotion::running_images;
use jaco_core::error::Error;
use jaco_core::images::{Digest, digests};
use jaco_core::manifest::spec::{DeploymentSpec, FileKind};
use jaco_testkit::builders::Cluster;

use crate::support::shop::{command, converge, running};
use crate::support::{JACO, Project};

fn compose(image: &str) -> String {
    format!("services: {{web: {{image: '{image}'}}}}")
}

fn expecting(revision: u64, image: &str) -> Command {
    let mut command = command("", &compose(image));
    if let Command::Apply { bundle, .. } = &mut command {
        Arc::make_mut(bundle).facts.expected_revision = Some(revision);
    }
    command
}

fn replace_variables(basis: &str, hash: &str) -> Command {
    let basis =
        serde_json::json!({"deployment": "shop", "hash": (!basis.is_empty()).then_some(basis)});

    Command::SetVariables {
        basis: serde_json::from_value(basis).unwrap(),
        hash: hash.to_owned(),
        size: 10,
    }
}

/// Returns the spec of a deployment with `image` that takes its images from `shop`.
fn promote(cluster: &Cluster, image: &str) -> Result<DeploymentSpec, Error> {
    let resolved = Project::default().resolve("deployment: live", &compose(image));
    let mut bundle = resolved.bundle.unwrap();
    let mut spec = resolved.spec.unwrap();

    running_images(&cluster.state, &"shop".into())?.promote(&spec, &mut bundle)?;
    assert!(bundle.has_conditions());
    digests::pin_promoted(&bundle, &mut spec)?;
    Ok(spec)
}

#[test]
fn only_the_first_of_two_applies_is_accepted() {
    let mut cluster = Cluster::of(1);
    assert!(cluster.apply(expecting(1, "a")).is_err());
    cluster.must(expecting(0, "a"));
    cluster.must(expecting(1, "b"));

    for late in [expecting(1, "c"), expecting(1, "b"), expecting(0, "c")] {
        assert_eq!(
            cluster.apply(late).unwrap_err().details["current_revision"],
            "2"
        );
    }
    let stored = &cluster.state.deployments["shop"].revision().bundle;
    assert_eq!(stored.facts.expected_revision, None);
}

#[test]
fn write_of_outdated_variables_is_rejected() {
    let mut cluster = Cluster::of(1);
    cluster.must(replace_variables("", "a"));

    assert!(cluster.apply(replace_variables("", "b")).is_err());
    cluster.must(replace_variables("a", "b"));
}

#[test]
fn variables_are_no_cluster_secret() {
    let mut cluster = Cluster::of(1);
    cluster.must(replace_variables("", "a"));
    let mounting = "services: {web: {image: a, secrets: [all]}}\n\
                    secrets: {all: {external: true, name: variables/shop}}";

    assert!(cluster.apply(command("", mounting)).is_err());
    assert_eq!(
        jaco_core::deployments::view::file::list(&cluster.state, FileKind::Secret).files,
        []
    );
}

#[test]
fn promotion_takes_the_digest_once_it_runs() {
    let hash = format!("sha256:{}", "a".repeat(64));

    for digest in [Digest::Index(hash.clone()), Digest::Loaded(hash)] {
        let mut staged = Project::default().spec(JACO, &compose("web:1"));
        staged
            .services
            .get_mut("web")
            .unwrap()
            .pin_image(digest.clone());
        let mut cluster = Cluster::of(1);
        cluster.deploy(staged).unwrap();
        assert!(
            promote(&cluster, "web:1")
                .unwrap_err()
                .message
                .contains("not running")
        );

        converge(&mut cluster, |_| {});
        let spec = promote(&cluster, "web:1").unwrap();
        assert_eq!(spec.services["web"].container.digest, Some(digest));
        assert!(digests::images_to_look_up(None, &spec, true).is_empty());
    }
}

#[test]
fn promotion_rejects_images_that_did_not_run() {
    let cluster = running("", &compose("web:1"));

    for (image, reason) in [
        ("web:1", "not pinned"),
        ("web:2", "same tag"),
        ("other:1", "runs no image"),
    ] {
        let error = promote(&cluster, image).unwrap_err();
        assert!(error.message.contains(reason), "{error}");
    }
}

#[test]
fn pull_keeps_an_image_built_for_another_deployment() {
    let digest = Digest::Loaded(format!("sha256:{}", "a".repeat(64)));

    for (image, lookups) in [("jaco/test/web:1", 0), ("jaco/shop/web:1", 1)] {
        let spec = Project::default().spec(JACO, &compose(image));
        let mut pinned = spec.clone();
        pinned
            .services
            .get_mut("web")
            .unwrap()
            .pin_image(digest.clone());
        let mut cluster = Cluster::of(1);
        cluster.deploy(pinned).unwrap();

        let old = cluster.state.deployment(&spec.name).unwrap();
        assert_eq!(
            digests::images_to_look_up(Some(old), &spec, true).len(),
            lookups
        );
    }
}
