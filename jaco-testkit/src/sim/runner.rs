//! Runs a script next to the tasks of a cluster, on one thread with a paused clock.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use tokio::time::sleep;

use super::checks::rule::Broken;
use super::cluster::SimCluster;
use super::manifests;
use super::ports::init;

/// Boots the hosts, and runs a script until it ends or a check fails.
///
/// `prepare` creates the cluster and the script. It is called once the simulated clock exists.
pub(crate) fn run<T: Send + 'static, F>(
    prepare: impl FnOnce() -> (Arc<SimCluster>, F),
) -> Result<T, Broken>
where
    F: Future<Output = Result<T, Broken>> + Send + 'static,
{
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build();

    runtime.map_err(|error| error.to_string())?.block_on(async {
        let (cluster, script) = prepare();
        let script = cluster
            .outside
            .run(boot(Arc::clone(&cluster)).then(|()| script));
        let tasks = AssertUnwindSafe(cluster.queue.run_until_livelock(&cluster.dice));

        let result = tokio::select! {
            biased;
            broken = cluster.checks.failure.wait() => Err(broken.clone()),
            result = script => result.unwrap_or_else(|| Err("the script died".to_owned())),
            _ = tasks.catch_unwind() => Err("a task spins or has panicked".to_owned()),
        };

        cluster.dismantle();
        result
    })
}

async fn boot(cluster: Arc<SimCluster>) {
    cluster.outside.start(Arc::clone(&cluster).replicate());
    for host in &cluster.hosts {
        manifests::install(&host.machine.runtime);
        cluster
            .outside
            .start(init::manage(Arc::clone(&cluster), Arc::clone(host)));
    }

    sleep(Duration::from_secs(1)).await;
}
