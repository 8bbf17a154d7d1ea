//! Carries calls between daemons. Each message has its own delay, so calls overtake each other.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::dice::Dice;
use super::host::SimHost;
use super::process::SimProcess;

/// The time for which TCP retransmits a message before the connection's keep-alive ends it.
const KEEP_ALIVE: Duration = Duration::from_secs(15);
const RETRANSMIT_INTERVAL: Duration = Duration::from_millis(400);

pub(crate) struct SimNetwork {
    dice: Dice,
    /// Messages travel in this process, so that they arrive even if their sender has died.
    wire: SimProcess,
    /// The blocked directions, each with the time at which it heals.
    blocked: Mutex<BTreeMap<(Ipv4Addr, Ipv4Addr), Instant>>,
    /// The time until which messages are late, lost and duplicated.
    erratic_until: Mutex<Instant>,
}

#[derive(Debug)]
pub(crate) enum CallFailure {
    /// The request was not handled.
    Refused,
    /// The request or its response was lost.
    Lost,
}

impl SimNetwork {
    pub(crate) fn new(dice: Dice, wire: SimProcess) -> Self {
        Self {
            dice,
            wire,
            blocked: Mutex::default(),
            erratic_until: Mutex::new(Instant::now()),
        }
    }

    pub(crate) fn block(&self, from: &SimHost, to: &SimHost, duration: Duration) {
        self.blocked
            .lock()
            .insert((from.address, to.address), Instant::now() + duration);
    }

    pub(crate) fn make_erratic(&self, duration: Duration) {
        *self.erratic_until.lock() = Instant::now() + duration;
    }

    /// Returns true for some messages of an erratic network.
    pub(crate) fn misbehaves(&self) -> bool {
        Instant::now() < *self.erratic_until.lock() && self.dice.one_in(6)
    }

    pub(crate) fn passes(&self, from: &SimHost, to: &SimHost) -> bool {
        let heals_at = self
            .blocked
            .lock()
            .get(&(from.address, to.address))
            .copied();
        heals_at.is_none_or(|at| at <= Instant::now()) && !to.state.lock().kernel.is_dead()
    }

    pub(crate) fn latency(&self) -> Duration {
        self.dice
            .millis(if self.misbehaves() { 50..1_500 } else { 1..5 })
    }

    /// Runs `handler` in the daemon of `to`. It returns `None` to refuse the call.
    pub(crate) async fn call<T: Send + 'static>(
        self: &Arc<Self>,
        from: &Arc<SimHost>,
        to: &Arc<SimHost>,
        handler: impl Future<Output = Option<T>> + Send + 'static,
    ) -> Result<T, CallFailure> {
        // A sender that has just been killed ends here.
        sleep(Duration::from_millis(1)).await;

        let network = Arc::clone(self);
        let from = Arc::clone(from);
        let to = Arc::clone(to);
        let exchange = self.wire.run(async move {
            // A connection does not outlive the process that has accepted it.
            let daemon = to.daemon();
            network.travel(&from, &to).await?;
            let answer = if daemon.is_dead() {
                None
            } else {
                daemon.run(handler).await.ok_or(CallFailure::Lost)?
            };
            network.travel(&to, &from).await?;
            answer.ok_or(CallFailure::Refused)
        });
        exchange.await.unwrap_or(Err(CallFailure::Lost))
    }

    async fn travel(&self, from: &SimHost, to: &SimHost) -> Result<(), CallFailure> {
        let sent_at = Instant::now();
        sleep(self.latency()).await;
        while !self.passes(from, to) && sent_at.elapsed() < KEEP_ALIVE {
            sleep(RETRANSMIT_INTERVAL).await;
        }

        let is_reset = self.misbehaves() && self.dice.one_in(3);
        (self.passes(from, to) && !is_reset)
            .then_some(())
            .ok_or(CallFailure::Lost)
    }
}
