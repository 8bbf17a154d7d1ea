//! Runs a daemon on fake adapters inside this program, and deploys a service on it.

use jaco_core::access::Caller;
use jaco_core::cluster::deployment::ReplicaState;
use jaco_core::manifest::Bundle;
use jaco_core::ports::control_plane::DeployOptions;
use jaco_daemon::Daemon;
use jaco_testkit::fakes::{Behaviour, FakeMachine};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let machine = FakeMachine::default();
    machine.runtime.publish("web:1", Behaviour::Runs);

    let daemon = Daemon::start(machine.ports(), FakeMachine::config(directory.path())).await?;
    let api = daemon.control_plane();
    api.form("example".to_owned()).await?;

    let root = Caller::local(api.node(), 0, "root".to_owned());
    let bundle = Bundle {
        jaco: "deployment: shop".to_owned(),
        compose: "services: {web: {image: 'web:1'}}".to_owned(),
        ..Bundle::default()
    };
    api.deploy(&root, bundle, DeployOptions::default()).await?;

    loop {
        let state = api.state(false).await?;
        if let Some(replica) = state.replicas().next()
            && replica.observed.state == ReplicaState::Running
        {
            println!("{} runs on {}", replica.id, replica.node);
            break;
        }
        api.changed_after(state.index).await;
    }

    daemon.shut_down().await;
    Ok(())
}
