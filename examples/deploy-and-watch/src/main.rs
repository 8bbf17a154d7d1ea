//! Deploys a project to the cluster of a context, and follows its rollout.

use std::path::Path;

use anyhow::bail;
use jaco_client::{Client, Contexts, project};

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let arguments: Vec<String> = std::env::args().collect();
    let [_, context, jaco_yaml] = &arguments[..] else {
        bail!("usage: deploy-and-watch <context> <jaco.yaml>");
    };

    let client = Client::connect(&Contexts::of_user().read(context)?)?;
    let bundle = project::read(Path::new(jaco_yaml), &[])?.bundle()?;
    let applied = client.deploy(bundle).await?;

    let rollout = client.follow_rollout(&applied, |status| {
        for replica in &status.replicas {
            println!("{}: {}", replica.id, replica.state.as_str());
        }
    });
    rollout.await?;

    println!("{} runs revision {}", applied.deployment, applied.revision);
    Ok(())
}
