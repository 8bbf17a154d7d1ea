//! The layers that a push may leave out, and the rights for pushes and builds.

use std::assert_matches;

use jaco_core::access::{Caller, Rights, Role};
use jaco_core::cluster::Command;
use jaco_core::error::ErrorCode;
use jaco_core::hash::sha256_hex;
use jaco_core::id::NodeName;
use jaco_core::images::building::{BuildOptions, NodeBuild, check_for_node};
use jaco_core::images::contents::{digest_of, layers_of_config};
use jaco_core::images::layers::PushScope;
use jaco_core::images::view::image::{ImagePush, PushOutcome};
use jaco_core::images::view::image_transfer::PushPlan;
use jaco_core::manifest::Build;
use jaco_testkit::builders::Cluster;
use jaco_testkit::sample_image::SampleImage;

fn new_version() -> SampleImage {
    SampleImage::new("jaco/shop/web:2", &["a", "b", "x", "c"])
}

fn shop() -> PushScope {
    PushScope::Deployment("shop".into())
}

/// Plans the push of [`new_version`] to a node that has one image.
fn plan(scope: &PushScope, name: &str, layers: &[&str]) -> PushPlan {
    let held = vec![SampleImage::new(name, layers).offer.image];
    let held = [(NodeName::new("n1"), Ok(held))].into();
    PushPlan::new(&Cluster::of(1).state, &new_version().offer, scope, held)
}

fn token_for_shop(cluster: &mut Cluster) -> Caller {
    let hash = sha256_hex(b"ci");
    cluster.must(Command::TokenIssue {
        hash: hash.clone(),
        name: "ci".into(),
        rights: Rights {
            deployments: Some(["shop".into()].into()),
            ..Rights::of(Role::Deploy)
        },
        ttl: None,
    });
    Caller::of_token(&cluster.state, &hash, cluster.state.clock).unwrap()
}

#[test]
fn node_receives_the_layers_above_the_shared_base() {
    let skipped = |name, layers: &[&str]| plan(&shop(), name, layers).skipped();

    assert_eq!(skipped("jaco/shop/job:1", &["a", "b", "y", "c"]), Some(2));
    assert_eq!(skipped("jaco/shop/web:1", &["y", "b", "x", "c"]), Some(0));
    assert_eq!(skipped("jaco/shop/web:1", &["a", "b", "x", "c"]), Some(4));
    assert_eq!(skipped("jaco/shop/web:2", &["a", "b", "x", "c"]), None);
}

#[test]
fn layers_of_other_images_count_only_for_admins() {
    for name in ["jaco/shop2/web:1", "private:1"] {
        assert_eq!(plan(&PushScope::All, name, &["a"]).skipped(), Some(1));

        let claimed = plan(&shop(), name, &["a"]).without_base(1);
        assert!(claimed.reused.is_empty());
        assert_matches!(claimed.settled["n1"], PushOutcome::Failed(_));
    }
}

#[test]
fn only_a_partial_push_is_repeated_with_all_layers() {
    let offer = new_version().offer;
    let failed = ImagePush {
        image: offer.name.clone(),
        nodes: [("n1".into(), PushOutcome::Failed(String::new()))].into(),
    };
    let second = |base| plan(&shop(), "jaco/shop/web:1", &[base]).second_offer(&offer, &failed);

    assert!(second("a").unwrap().all_layers);
    assert_eq!(second("y"), None);
}

#[test]
fn token_pushes_only_under_its_deployments_names() {
    let mut cluster = Cluster::of(2);
    let caller = token_for_shop(&mut cluster);
    assert_eq!(
        PushScope::of(&cluster.state, &caller, "jaco/shop/web:1"),
        Ok(shop())
    );

    for name in [
        "web:1",
        "jaco/blog/web:1",
        "jaco/shop/../blog/web:1",
        "jaco/shop/web@sha256:0",
    ] {
        let error = PushScope::of(&cluster.state, &caller, name).unwrap_err();
        assert_eq!(error.code, ErrorCode::PermissionDenied, "{name}");
    }
}

#[test]
fn configuration_lists_exactly_the_offered_layers() {
    let SampleImage {
        offer, contents, ..
    } = new_version();
    contents.check(&offer.image.diff_ids).unwrap();
    contents.check(&vec![digest_of("y"); 4]).unwrap_err();

    for config in [
        r#"{"rootfs": {}, "rootfs": {}}"#,
        r#"{"rootfs": {}, "RootFS": {}}"#,
        r#"{"rootfs": {"diff_ids": [], "diff_id\u017f": []}}"#,
    ] {
        layers_of_config(config).unwrap_err();
    }
}

#[test]
fn manifest_is_kept_only_if_it_describes_the_image() {
    let manifest = |image: SampleImage| format!("{}\n", image.contents.documents("web")[1].1);
    let own = manifest(new_version());
    let other = manifest(SampleImage::new("web", &["y"]));
    let ambiguous = own.replacen('{', r#"{"Layers": [],"#, 1);

    for (manifest, is_kept) in [(own, true), (other, false), (ambiguous, false)] {
        let mut contents = new_version().contents;
        contents.manifest = Some(manifest.clone());
        contents.index = Some("index".to_owned());

        let documents = shop().admit(contents).documents("web");
        assert_eq!(documents.iter().any(|(_, text)| *text == manifest), is_kept);
        assert!(documents.iter().all(|(_, text)| text != "index"));
    }
}

#[test]
fn build_on_a_node_needs_host_access() {
    let mut cluster = Cluster::of(1);
    let mut caller = token_for_shop(&mut cluster);
    let mut build = NodeBuild {
        node: "n1".into(),
        deployment: "shop".into(),
        service: "web".into(),
        dockerfile: "Dockerfile".to_owned(),
        options: BuildOptions::default(),
    };
    let error = build.check(&cluster.state, &caller).unwrap_err();
    assert_eq!(error.code, ErrorCode::PermissionDenied);

    caller.rights.allow_host = true;
    build.check(&cluster.state, &caller).unwrap();

    build.dockerfile = "/srv/Dockerfile".to_owned();
    build.check(&cluster.state, &caller).unwrap_err();
}

#[test]
fn every_obstacle_to_a_build_on_a_node_is_named() {
    let build = Build {
        service: "web".to_owned(),
        image: Some("registry.example/web".to_owned()),
        context: "https://git.example/web.git".to_owned(),
        network: Some("container:db".to_owned()),
        cache_from: vec!["type=local,src=/srv".to_owned()],
        ..Build::default()
    };

    let error = check_for_node(&[build]).unwrap_err();
    assert_eq!(error.message.matches("services.web.").count(), 4, "{error}");
}
