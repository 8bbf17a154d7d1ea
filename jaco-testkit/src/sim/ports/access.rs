//! One daemon's access to its host. The other modules implement their ports for it.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use jaco_core::ports::RuntimeError;
use tokio::time::{sleep, timeout};

use crate::fakes::FakeRuntime;
use crate::sim::cluster::SimCluster;
use crate::sim::world::clock::DaemonClock;
use crate::sim::world::host::{DurableStep, SimHost};
use crate::sim::world::process::SimProcess;

/// The timeouts of the Docker adapter.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);
const CHANGE_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Clone)]
pub(crate) struct HostAccess {
    pub(crate) cluster: Arc<SimCluster>,
    pub(crate) host: Arc<SimHost>,
    pub(crate) daemon: SimProcess,
    pub(crate) clock: Arc<DaemonClock>,
}

impl HostAccess {
    pub(crate) fn runtime(&self) -> &FakeRuntime {
        &self.host.machine.runtime
    }

    pub(crate) async fn delay(&self, millis: Range<usize>) {
        sleep(self.cluster.dice.millis(millis)).await;
    }

    pub(crate) async fn wait_for_disk(&self) {
        let slowness = self.host.faults.lock().disk_delay;
        sleep(self.cluster.dice.millis(1..4) + slowness).await;
    }

    /// Returns true for some operations of a flaky engine.
    pub(crate) fn fails(&self, one_in: usize) -> bool {
        self.host.faults.lock().is_flaky && self.cluster.dice.one_in(one_in)
    }

    /// Reads from the engine. The answer can be outdated when it arrives.
    pub(crate) async fn query<T>(
        &self,
        read: impl Future<Output = Result<T, RuntimeError>>,
    ) -> Result<T, RuntimeError> {
        let answer = timeout(QUERY_TIMEOUT, async {
            self.host
                .engine()
                .run(sleep(self.engine_latency(1..10)))
                .await?;
            let answer = read.await;
            sleep(self.engine_latency(1..30)).await;
            Some(answer)
        });
        answer.await.ok().flatten().ok_or_else(no_response)?
    }

    /// Changes the engine, which completes the call even if the daemon dies or stops waiting.
    pub(crate) async fn change<T: Send + 'static, F>(
        &self,
        work: impl FnOnce(Self) -> F,
    ) -> Result<T, RuntimeError>
    where
        F: Future<Output = Result<T, RuntimeError>> + Send + 'static,
    {
        // A daemon that has just been killed ends here.
        self.delay(1..3).await;

        let latency = sleep(self.engine_latency(5..120));
        let work = work(self.clone());
        let host = Arc::clone(&self.host);
        let call = async move {
            latency.await;
            let result = work.await;
            host.after(DurableStep::Engine);
            result
        };
        timeout(CHANGE_TIMEOUT, self.host.engine().run(call))
            .await
            .ok()
            .flatten()
            .ok_or_else(no_response)?
    }

    fn engine_latency(&self, millis: Range<usize>) -> Duration {
        let slowness = self.host.faults.lock().engine_delay.as_millis() as usize;
        self.cluster
            .dice
            .millis(millis.start..millis.end + slowness)
    }
}

fn no_response() -> RuntimeError {
    RuntimeError::Unreachable("no response".to_owned())
}
