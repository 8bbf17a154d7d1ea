//! The image-related part of the `ContainerRuntime` contract.

use jaco_core::images::{Digest, LocalImage};
use jaco_core::manifest::spec::ContainerSpec;
use jaco_core::ports::{ContainerRuntime, RuntimeError};

use super::archives::{archive, read_to_end};
use super::container_world::{World, request};
use crate::sample_image::SampleImage;

/// Runs all checks after a pull, and removes the pulled image.
pub(super) async fn suite(runtime: &dyn ContainerRuntime, world: &World) {
    let fixed = tag_resolves_to_a_digest(runtime, world).await;
    a_fixed_image_is_pulled_and_run(runtime, world, &fixed).await;
    image_is_removed_with_its_last_name(runtime, world, &fixed).await;
    the_disk_has_a_size(runtime).await;
    archive_can_omit_only_a_base_that_the_engine_has(runtime).await;
}

async fn tag_resolves_to_a_digest(runtime: &dyn ContainerRuntime, world: &World) -> String {
    let digest = runtime.registry_digest(&world.pullable, None).await;
    let digest = digest.expect("the registry has it");
    let hex = digest.strip_prefix("sha256:").expect("it is a digest");
    assert!(hex.len() == 64, "{digest}");
    let again = runtime.registry_digest(&world.pullable, None).await;
    assert_eq!(again.as_ref(), Ok(&digest));
    let missing = runtime.registry_digest(&world.missing, None).await;
    missing.expect_err("the image does not exist");
    Digest::Index(digest).reference(&world.pullable)
}

async fn a_fixed_image_is_pulled_and_run(
    runtime: &dyn ContainerRuntime,
    world: &World,
    fixed: &str,
) {
    let pulled = runtime.pull(fixed, None, None, &|_| ()).await;
    assert_eq!(pulled, Ok(()));
    assert_eq!(runtime.has_image(fixed).await, Ok(true));
    let spec = ContainerSpec {
        image: fixed.to_owned(),
        ..world.running.clone()
    };
    let made = request(world, "contract-fixed", &spec);
    let id = runtime.start(&made).await.expect("it starts");
    let seen = called(runtime, fixed).await;
    assert_eq!(seen.used_by, ["contract-fixed"]);
    runtime.remove(&id).await.expect("it is removed");
}

async fn image_is_removed_with_its_last_name(
    runtime: &dyn ContainerRuntime,
    world: &World,
    fixed: &str,
) {
    let made = request(world, "contract-image", &world.running);
    let id = runtime.start(&made).await.expect("it starts");
    let used = called(runtime, &world.running.image).await;
    assert!(used.size > 0 && used.id.starts_with("sha256:"), "{used:?}");
    match runtime.remove_image(&used.id).await {
        Err(RuntimeError::Refused(reason)) => assert!(!reason.is_empty()),
        other => panic!("a container uses it: {other:?}"),
    }
    runtime.remove(&id).await.expect("it is removed");
    for name in [&world.pullable, fixed] {
        for _ in 0..2 {
            assert_eq!(runtime.remove_image(name).await, Ok(()), "{name}");
        }
        assert_eq!(runtime.has_image(name).await, Ok(false), "{name}");
    }
}

async fn archive_can_omit_only_a_base_that_the_engine_has(runtime: &dyn ContainerRuntime) {
    let first = SampleImage::new("jaco/contract/web:1", &["base", "one"]);
    let second = SampleImage::new("jaco/contract/web:2", &["base", "two", "two"]);
    let unrelated = SampleImage::new("jaco/contract/web:3", &["other", "one"]);
    let load = |image: &SampleImage, skipped| runtime.load(archive(&[Ok(image.archive(skipped))]));

    assert_eq!(load(&first, 0).await, Ok(()));
    assert_eq!(load(&second, 1).await, Ok(()));
    load(&unrelated, 1).await.expect_err("its base is missing");

    let name = &second.offer.name;
    let listed = runtime
        .image_layers(name)
        .await
        .expect("the engine answers");
    assert!(
        matches!(listed.as_deref(), Some([image]) if second.offer.is_loaded_as(image)),
        "{listed:?}"
    );

    let (contents, layers) = runtime.export_image(name, 1).await.expect("it is exported");
    assert_eq!(contents.config, second.contents.config);
    assert_eq!(contents.layers, second.contents.layers);
    assert_eq!(read_to_end(layers).await, Ok(second.layers[1..].concat()));

    for image in [first, second, unrelated] {
        assert_eq!(runtime.remove_image(&image.offer.name).await, Ok(()));
    }
}

async fn the_disk_has_a_size(runtime: &dyn ContainerRuntime) {
    let disk = runtime.disk().await.expect("the engine keeps images");
    assert!(disk.used > 0 && disk.used <= disk.size, "{disk:?}");
}

async fn called(runtime: &dyn ContainerRuntime, name: &str) -> LocalImage {
    let images = runtime.images().await.expect("the engine answers");
    let mut found = images.into_iter().filter(|image| image.has_name(name));
    found
        .next()
        .unwrap_or_else(|| panic!("{name} is not listed"))
}
