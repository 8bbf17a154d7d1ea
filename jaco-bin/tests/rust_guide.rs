//! Compiles the snippets of `docs/guides/rust.md`.

use std::path::Path;

use jaco_client::messages::ScaleRequest;
use jaco_client::{Client, Contexts, project};
use jaco_daemon::Daemon;

#[rustfmt::skip]
#[expect(dead_code, reason = "it only has to compile")]
async fn snippets(path: &Path, request: ScaleRequest) -> anyhow::Result<()> {
    let client = Client::connect(&Contexts::of_user().read("production")?)?;
    let bundle = project::read(Path::new("jaco.yaml"), &[])?.bundle()?;

    let applied = client.deploy(bundle).await?;
    client.follow_rollout(&applied, |status| println!("{} replicas", status.replicas.len())).await?;

    client.retry(async |client| client.scale(request.clone()).await).await?;

    let config = jaco_daemon::config::load(Some(path), &jaco_bin::daemon::environment())
        .expect("valid jacod.yaml");
    let daemon = Daemon::start(jaco_bin::daemon::ports(&config), config).await?;
    daemon.control_plane().form("example".to_owned()).await?;

    let reason = daemon.supervise(|| {}).await;
    daemon.shut_down().await;

    anyhow::bail!("{reason:?}")
}

#[test]
fn every_snippet_of_the_guide_is_compiled() {
    let without_spaces = |text: &str| String::from_iter(text.split_whitespace());
    let compiled = without_spaces(include_str!("rust_guide.rs"));
    let guide = include_str!("../../docs/guides/rust.md");

    let blocks = Vec::from_iter(guide.split("```rust\n").skip(1));
    assert!(!blocks.is_empty());
    for block in blocks {
        let (snippet, _) = block.split_once("```").unwrap();
        assert!(compiled.contains(&without_spaces(snippet)), "{snippet}");
    }
}
