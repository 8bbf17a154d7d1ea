//! The contract for volumes on a real engine. It is in this crate because the worker is `jaco`.

use std::fs;
use std::sync::Arc;

use jaco_adapters::backup::repositories::RepositoryDirectory;
use jaco_adapters::docker::{DockerHelpers, DockerRuntime};
use jaco_core::id::ClusterId;
use jaco_core::manifest::spec::ContainerSpec;
use jaco_testkit::contract;

use crate::support::{bed, binaries};

#[tokio::test]
async fn docker_volumes_meet_the_contract() {
    let bed = bed("volports", 1);
    let host = bed.host(1);
    host.load_image("sleep:1").unwrap();

    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    let socket = format!("unix://{}", host.engine().socket().display());
    let runtime = Arc::new(DockerRuntime::connect(&socket, path("files")));
    let program = binaries().join("jaco");
    let helpers = DockerHelpers::new(Arc::clone(&runtime), &socket, program, path("helpers"));

    let volumes = host.directory().join("docker/volumes");
    let file = |volume: &str| volumes.join(volume).join("_data/table");
    let world = contract::volumes::World {
        runtime: &*runtime,
        store: &*runtime,
        helpers: &helpers,
        repositories: &RepositoryDirectory(path("store")),
        containers: contract::container_runtime::World {
            cluster: ClusterId::from("6b1e5bd2-contract"),
            running: ContainerSpec {
                image: bed.image("sleep:1"),
                ..ContainerSpec::default()
            },
            ending: ContainerSpec::default(),
            unstartable: ContainerSpec::default(),
            pullable: String::new(),
            missing: String::new(),
        },
        set_data: &|volume, data| fs::write(file(volume), data).unwrap(),
        data: &|volume| fs::read_to_string(file(volume)).unwrap(),
    };
    contract::volumes::suite(&world).await;
}
