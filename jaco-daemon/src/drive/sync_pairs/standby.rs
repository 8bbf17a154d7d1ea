//! Promotes a standby when the state asks for that, and keeps its configuration files current.

use std::convert::Infallible;
use std::time::Duration;

use jaco_core::cluster::ClusterState;
use jaco_core::cluster::sync_pair::SyncPhase;
use jaco_core::volumes::sync_pair::watch::{PairStep, READ_INTERVAL, StandbyWatch};
use tokio::time::sleep;

use super::agent::PairAgent;
use crate::services::copy_error::CopyError;

/// The interval at which a standby is read. The connection stays open for a promotion.
const IDLE_INTERVAL: Duration = Duration::from_secs(2);
/// The same while clients wait for it.
const URGENT_INTERVAL: Duration = Duration::from_millis(15);
/// The interval at which it copies the primary's configuration files.
const SETTINGS_INTERVAL: Duration = Duration::from_secs(10);

pub(super) async fn run(mut agent: PairAgent<'_>) -> Infallible {
    let member = &agent.services.member;
    let (own, server) = (agent.own, agent.server);
    let phase = |state: &ClusterState| state.sync_pair(&own.volume).map(|pair| pair.phase);
    let rest = |known, interval| async move {
        tokio::select! {
            biased;
            () = member.until(|state| phase(state) != known) => {}
            () = sleep(interval) => {}
        }
    };

    // A copy may hang on a primary that is lost, so it must not come before a promotion.
    let settings = async {
        loop {
            let known = phase(&member.state());
            if matches!(
                known,
                Some(SyncPhase::Synchronous | SyncPhase::Checkpointing)
            ) && let Err(error) = server.copy_settings().await
            {
                let replica = &own.replica;
                tracing::warn!(subsystem = "runtime", %replica, %error, "failed to copy settings");
            }
            rest(known, SETTINGS_INTERVAL).await;
        }
    };

    let promotion = async {
        let mut watch = StandbyWatch::default();
        loop {
            let known = phase(&member.state());
            let outcome = advance(&mut agent, &mut watch).await;
            agent.recover(outcome);

            let is_urgent = known >= Some(SyncPhase::SwitchingOver);
            let interval = match (is_urgent, &agent.session) {
                (true, Some(_)) => URGENT_INTERVAL,
                (true, None) => READ_INTERVAL,
                (false, _) => IDLE_INTERVAL,
            };
            rest(known, interval).await;
        }
    };
    tokio::select! {
        biased;
        never = promotion => never,
        never = settings => never,
    }
}

async fn advance(agent: &mut PairAgent<'_>, watch: &mut StandbyWatch) -> Result<(), CopyError> {
    let (services, own, started_at) = (agent.services, agent.own, agent.started_at);
    let Some(session) = agent.session().await? else {
        return Ok(());
    };
    let reading = session.read_standby().await?;

    let state = services.member.state();
    match watch.next(&state, own, reading, started_at.elapsed()) {
        PairStep::Promote => session.promote().await?,
        PairStep::Report(event) if let Some(pair) = state.sync_pair(&own.volume) => {
            agent.report(pair.attempt, event).await;
        }
        _ => {}
    }
    Ok(())
}
