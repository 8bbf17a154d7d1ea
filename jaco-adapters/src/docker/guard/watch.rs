//! The guard's own loop, which runs in its container.

use std::io;
use std::path::Path;
use std::time::Duration;

use jaco_core::volumes::OwnedVolume;
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, gethostname};

use super::{CGROUPS, ENGINE_SOCKET, FOLDER, cgroups};
use crate::docker::engine::DockerEngine;
use crate::docker::guard_folder::{GuardFolder, PauseOrder, uptime};

const PASS_INTERVAL: Duration = Duration::from_millis(200);
/// The time after the last deadline of a lease at which the guard exits. No container starts
/// without a lease.
const LEASE_LINGER: Duration = Duration::from_secs(600);
/// The time after its start or the last pause at which a guard without leases exits.
const IDLE_LINGER: Duration = Duration::from_secs(60);
/// Maximum time to wait for the engine to resume a container.
const RESUME_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs the guard, inside its container.
///
/// # Errors
///
/// Fails if it could not act on containers. The daemon then gets no lease.
pub async fn run_guard() -> io::Result<()> {
    check_own_group()?;

    let folder = GuardFolder(FOLDER.into());
    let started_at = uptime()?;
    let (mut leases, mut resumed) = (Vec::new(), PauseOrder::default());

    loop {
        // Read in this order, a deadline that is renewed in between does not appear to have passed.
        let now = uptime()?;
        leases = folder.leases().unwrap_or(leases);
        let pauses = folder.pauses().unwrap_or_default();

        let expired = leases.iter().filter(|(_, deadline)| *deadline <= now);
        let expired: Vec<OwnedVolume> = expired.map(|(volume, _)| volume.clone()).collect();
        let killed = kill_users(&folder, &expired);

        let lease_ends = leases.iter().map(|(_, deadline)| *deadline + LEASE_LINGER);
        let idle_end = started_at.max(pauses.resume_at) + IDLE_LINGER;
        let is_idle = now > lease_ends.fold(idle_end, Duration::max);

        if pauses.resume_at <= now && pauses != resumed {
            for id in &pauses.containers {
                tokio::spawn(resume(id.clone()));
            }
            resumed = pauses;
        }

        if is_idle && killed.is_ok() {
            return Ok(());
        }

        // Without this pass on record, the daemon gets no lease.
        if let Err(error) = killed.and_then(|()| folder.set_last_pass(now)) {
            eprintln!("failed to enforce leases: {error}");
        }
        tokio::time::sleep(PASS_INTERVAL).await;
    }
}

/// Fails unless the guard finds itself the way it would find a replica. Its hostname is the start
/// of its container's ID.
fn check_own_group() -> io::Result<()> {
    let id = gethostname()?.to_string_lossy().into_owned();
    let groups = cgroups::find(Path::new(CGROUPS), &[id])?;

    let own = Pid::this().as_raw();
    if groups.iter().any(|group| group.processes().contains(&own)) {
        return Ok(());
    }
    Err(io::Error::other(
        "the guard cannot find containers by their control groups",
    ))
}

fn kill_users(folder: &GuardFolder, volumes: &[OwnedVolume]) -> io::Result<()> {
    if volumes.is_empty() {
        return Ok(());
    }

    let mut outcome = Ok(());
    for group in cgroups::find(Path::new(CGROUPS), &folder.containers_on(volumes)?)? {
        // A process outside this namespace is listed as 0, which `kill` takes for the own group.
        let processes: Vec<i32> = group
            .processes()
            .into_iter()
            .filter(|pid| *pid > 0)
            .collect();
        if !processes.is_empty() && !folder.was_killed(&group.id) {
            eprintln!(
                "killing container {:.12}: the lease of its volume has expired",
                group.id
            );
            outcome = outcome.and(folder.mark_killed(&group.id));
        }

        for pid in processes {
            match kill(Pid::from_raw(pid), Signal::SIGKILL) {
                Ok(()) | Err(Errno::ESRCH) => {}
                Err(error) => outcome = Err(error.into()),
            }
        }
    }
    outcome
}

/// Resumes a container, preferably through the engine, which would otherwise show it as paused.
async fn resume(id: String) {
    eprintln!("resuming container {id:.12}: the daemon has not ended its pause");

    let engine = DockerEngine::new(&format!("unix://{ENGINE_SOCKET}"));
    let unpause = async {
        let docker = engine.client().await.ok()?.docker;
        docker.unpause_container(&id).await.ok()
    };
    if let Ok(Some(())) = tokio::time::timeout(RESUME_TIMEOUT, unpause).await {
        return;
    }

    let groups = cgroups::find(Path::new(CGROUPS), std::slice::from_ref(&id));
    let thawed =
        groups.and_then(|groups| groups.iter().try_for_each(cgroups::ContainerGroup::thaw));
    if let Err(error) = thawed {
        eprintln!("failed to resume container {id:.12}: {error}");
    }
}
