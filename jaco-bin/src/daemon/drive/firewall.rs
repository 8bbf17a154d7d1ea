//! Firewall: keeps the packet filter's table what the state asks for, and says whether it is.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::node::Isolation;
use jaco_core::node::firewall::{self, Ruleset, Step};
use jaco_core::node::intervals::{FIREWALL_DEBOUNCE, FIREWALL_RETRY_AFTER, RESYNC_INTERVAL};
use jaco_core::ports::HostError;

use super::resync::Resync;
use crate::daemon::member::Member;

/// How long the table of an earlier run stays while no leader is known.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs for as long as the daemon is a member.
pub(crate) async fn run(member: Arc<Member>) {
    let mut recovered = pin!(member.caught_up());
    if tokio::time::timeout(LEADER_TIMEOUT, &mut recovered)
        .await
        .is_err()
    {
        open_to_leaders(&member).await;
        recovered.await;
    }
    let mut verified: Option<Ruleset> = None;
    let mut look = true;
    let mut resync = Resync::new();
    loop {
        let state = member.state();
        let local = member.local_rules();
        let hosts = member.hosts.addresses(&state).await;
        let Some(wanted) = firewall::desired(&state, &local, |host| hosts.get(host).copied())
        else {
            member.changed_after(state.index, RESYNC_INTERVAL).await;
            continue;
        };
        let mut limit = resync.left();
        // Ports that are open for an unknown leader must close soon after it is known, even if the
        // state does not change.
        if local != member.config.local_rules() {
            limit = limit.min(FIREWALL_RETRY_AFTER);
        }
        if look || verified.as_ref() != Some(&wanted) {
            let outcome = reconcile(&member, &wanted, verified.as_ref()).await;
            let isolation = firewall::isolation(&outcome);
            if isolation == Isolation::Verified {
                verified = Some(wanted);
            } else {
                verified = None;
                limit = limit.min(FIREWALL_RETRY_AFTER);
            }
            member.set_isolation(isolation);
        }
        let index = verified.is_some().then_some(state.index);
        member.isolated_at.send_replace(index);
        look = tokio::select! {
            () = member.consensus.applied_after(state.index) => false,
            () = member.firewall.changed() => {
                tokio::time::sleep(FIREWALL_DEBOUNCE).await;
                true
            }
            () = tokio::time::sleep(limit) => true,
        };
        if resync.is_due() {
            member.hosts.refresh();
            look = true;
        }
    }
}

/// Loads the table of the last known state without what closes the control plane. Who leads by now
/// may have joined while this node was away, and must reach it to tell.
async fn open_to_leaders(member: &Member) {
    let state = member.state();
    let hosts = member.hosts.addresses(&state).await;
    let resolve = |host: &str| hosts.get(host).copied();
    let local = member.config.local_rules().without_known_leader();
    // Without a network there is nothing to filter, yet an earlier run's table may be there.
    let open = firewall::desired(&state, &local, resolve).unwrap_or_default();
    if let Err(error) = member.firewall.replace(&open).await {
        tracing::warn!(subsystem = "firewall", %error, "the control plane stays closed");
    }
}

/// Brings the table to what is wanted; the differences that are left.
async fn reconcile(
    member: &Member,
    wanted: &Ruleset,
    verified: Option<&Ruleset>,
) -> Result<Vec<String>, HostError> {
    let found = member.firewall.observe().await?;
    let step = firewall::step(wanted, verified, &found);
    if step == Step::Nothing {
        return Ok(Vec::new());
    }
    member.firewall.replace(wanted).await?;
    let left = wanted.differences(&member.firewall.observe().await?);
    if let Step::Repair(diff) = step
        && left.is_empty()
    {
        tracing::warn!(
            subsystem = "firewall",
            ?diff,
            "the table was changed by others; repaired"
        );
        let node = member.name.clone();
        member
            .write(Command::IsolationRepaired { node, diff })
            .await;
    }
    Ok(left)
}
