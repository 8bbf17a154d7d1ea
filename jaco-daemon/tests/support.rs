//! A cluster of one fake machine that runs the deployment `shop`.

use std::time::Duration;

use jaco_core::access::Caller;
use jaco_core::cluster::deployment::ReplicaState;
use jaco_core::manifest::Bundle;
use jaco_core::ports::ContainerRuntime;
use jaco_core::ports::control_plane::DeployOptions;
use jaco_daemon::Daemon;
use jaco_testkit::fakes::{Behaviour, FakeMachine};
use tempfile::TempDir;

pub struct Shop {
    pub machine: FakeMachine,
    directory: TempDir,
}

impl Shop {
    /// Forms the cluster, and waits until one replica of `web:1` runs.
    pub async fn running() -> (Self, Daemon) {
        let shop = Self {
            machine: FakeMachine::default(),
            directory: tempfile::tempdir().unwrap(),
        };
        shop.machine.runtime.publish("web:1", Behaviour::Runs);

        let daemon = shop.start_daemon().await;
        daemon
            .control_plane()
            .form("test".to_owned())
            .await
            .unwrap();
        deploy(&daemon, "web:1").await;
        shop.wait_for_revision(1).await;

        (shop, daemon)
    }

    pub async fn start_daemon(&self) -> Daemon {
        let config = FakeMachine::config(self.directory.path());
        Daemon::start(self.machine.ports(), config).await.unwrap()
    }

    /// Injects a `panic` or a `hang` into the next pass of a loop.
    #[expect(clippy::disallowed_methods, reason = "the test plants the file")]
    pub fn inject_fault(&self, name: &str, fault: &str) {
        let data = FakeMachine::config(self.directory.path()).data_dir;
        std::fs::write(data.join("inject-fault"), format!("{name} {fault}")).unwrap();
    }

    /// Returns the IDs of the containers in the engine.
    pub async fn containers(&self) -> Vec<String> {
        let cluster = self.machine.state().cluster.clone().unwrap().id.clone();
        let containers = self.machine.runtime.observe(&cluster).await.unwrap();
        containers
            .into_iter()
            .map(|container| container.id)
            .collect()
    }

    /// Waits until the only replica runs this revision.
    pub async fn wait_for_revision(&self, revision: u64) {
        self.wait_until(async || {
            let state = self.machine.state();
            state
                .replicas()
                .map(|replica| (replica.revision, replica.observed.state))
                .eq([(revision, ReplicaState::Running)])
        })
        .await;
    }

    pub async fn wait_until(&self, condition: impl AsyncFn() -> bool) {
        for _ in 0..600 {
            if condition().await {
                return;
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }

        let state = self.machine.state();
        panic!("timed out: {:#?}", state.replicas().collect::<Vec<_>>());
    }
}

pub async fn deploy(daemon: &Daemon, image: &str) {
    let api = daemon.control_plane();
    let root = Caller::local(api.node(), 0, "root".to_owned());
    let bundle = Bundle {
        jaco: "deployment: shop\nroutes: [{domain: shop.test, service: web, port: 80, tls: off}]"
            .to_owned(),
        compose: format!("services: {{web: {{image: '{image}'}}}}"),
        ..Bundle::default()
    };

    api.deploy(&root, bundle, DeployOptions::default())
        .await
        .unwrap();
}

/// Gives every loop the time for several passes.
pub async fn pass_a_minute() {
    tokio::time::sleep(Duration::from_secs(60)).await;
}
