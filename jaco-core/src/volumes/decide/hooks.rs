//! Creates the one-off containers of `pre_start` and `verify`, and records how they end.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::cluster::deployment::{Deployment, Replica, ReplicaState, RevisionCause};
use crate::cluster::one_off::{OneOff, OneOffRequest};
use crate::cluster::state::ClusterState;
use crate::cluster::update::{HookRun, OpenStage};
use crate::error::ErrorCode;
use crate::id::{HookKind, ServiceName};
use crate::manifest::spec::{Resources, ServiceSpec};

/// The time after which a hook fails if its image cannot be pulled.
const PULL_LIMIT: Duration = Duration::from_secs(60);

/// Returns the hooks of a new revision, and creates the containers of those that must run.
///
/// `earlier` are the hooks of the previous revision or, in a rollback, of the restored one.
pub(crate) fn begin(deployment: &mut Deployment, earlier: &[HookRun]) -> Vec<HookRun> {
    begin_with(deployment, earlier, known_run)
}

/// Does the same for a release from a backup. Its steps count as passed until its data has arrived,
/// when `migrations::catch_up` runs those that this data lacks.
pub(crate) fn begin_restored(deployment: &mut Deployment, earlier: &[HookRun]) -> Vec<HookRun> {
    begin_with(deployment, earlier, |deployment, earlier, new| {
        if new.kind == HookKind::PreStart {
            Some(passed(new))
        } else {
            known_run(deployment, earlier, new)
        }
    })
}

fn begin_with(
    deployment: &mut Deployment,
    earlier: &[HookRun],
    known_run: impl Fn(&Deployment, &[HookRun], &HookRun) -> Option<HookRun>,
) -> Vec<HookRun> {
    let spec = Arc::clone(deployment.spec());
    let mut runs = Vec::new();

    for (name, service) in &spec.services {
        let steps = service.pre_start.iter().enumerate();
        let steps =
            steps.map(|(index, step)| (HookKind::PreStart, index, spec.with_step(service, step)));
        let verify = service
            .with_verify()
            .map(|hook| (HookKind::Verify, 0, hook));

        for (kind, step, hook) in steps.chain(verify) {
            let is_outstanding = kind == HookKind::Verify
                && earlier.iter().any(|run| {
                    run.service == *name
                        && run.kind == kind
                        && run.is_outstanding
                        && !run.has_passed()
                });
            let run = HookRun {
                service: name.clone(),
                kind,
                step,
                spec_hash: hook.spec_hash.clone(),
                number: deployment.last_one_off + 1,
                outcome: None,
                millis: None,

                is_outstanding,
            };

            if let Some(known) = known_run(deployment, earlier, &run) {
                runs.push(known);
            } else if service.replicas > 0 {
                add_container(deployment, &run, &hook);
                runs.push(run);
            }
        }
    }

    let keys: BTreeSet<ServiceName> = runs.iter().map(HookRun::key).collect();
    for (key, one_off) in deployment.one_offs.clone() {
        if key.hook_kind().is_some() && !one_off.is_placed && !keys.contains(&key) {
            deployment.one_offs.remove(&key);
        }
    }

    runs
}

fn passed(run: &HookRun) -> HookRun {
    HookRun {
        number: 0,
        outcome: Some(Ok(())),
        is_outstanding: false,
        ..run.clone()
    }
}

/// Returns the record that makes `new` unnecessary: the hook has passed, is running, or has failed
/// and no operator has asked for a retry.
fn known_run(deployment: &Deployment, earlier: &[HookRun], new: &HookRun) -> Option<HookRun> {
    let is_rollback = deployment.is_rolled_back();

    // A rollback binds the newest secrets, which changes the hash but not the version.
    let same = earlier.iter().find(|run| {
        run.service == new.service
            && run.kind == new.kind
            && run.step == new.step
            && (is_rollback || run.spec_hash == new.spec_hash)
    });
    let has_passed = same.is_some_and(HookRun::has_passed);
    let is_unnecessary = match new.kind {
        HookKind::PreStart => {
            let mut replicas = deployment.replicas_of(&new.service);
            let is_in_use =
                replicas.any(|replica| replica.is_serving() && replica.spec_hash == new.spec_hash);

            // Otherwise a new secret or variable repeats a step that the data has.
            deployment.has_step(&new.service, new.step)
                && (has_passed || is_in_use || is_rollback || deployment.is_overtaken(&new.service))
        }
        HookKind::Verify => has_passed || is_rollback && !new.is_outstanding,
    };
    if is_unnecessary {
        return Some(passed(new));
    }

    let same = same?;
    let is_kept = match same.open_stage(deployment)? {
        OpenStage::Awaited(_) => deployment.one_offs[&same.key()].is_placed,
        OpenStage::Failed(_) => !is_rollback && !is_retry(deployment, same),
    };
    is_kept.then(|| same.clone())
}

/// Returns true if the new revision asks for a failed hook to run again.
fn is_retry(deployment: &Deployment, failed: &HookRun) -> bool {
    let owner = &failed.service;
    let needs_containers = match &deployment.revision().cause {
        RevisionCause::Apply => return true,
        RevisionCause::Restart(service) => service.as_ref().is_none_or(|service| service == owner),
        RevisionCause::Scale { service, replicas } => service == owner && *replicas > 0,
        RevisionCause::NewFile { .. } => true,
        _ => false,
    };

    let is_check_of_restore = failed.kind == HookKind::Verify && failed.is_outstanding;

    needs_containers && (is_retriable(deployment, failed) || is_check_of_restore)
}

/// Returns true for a failed step of the last healthy release, as after a new secret. That release
/// has nothing to go back to, so operations retry the step. New code needs another deploy.
fn is_retriable(deployment: &Deployment, run: &HookRun) -> bool {
    run.kind == HookKind::PreStart
        && matches!(run.outcome, Some(Err(_)))
        && deployment.ran_whole.is_some()
        && !deployment.is_between_releases()
}

/// Returns the services with a failed step that an operation would run again.
pub(crate) fn awaiting_retry(deployment: &Deployment) -> BTreeSet<ServiceName> {
    let runs = deployment.update().hooks.iter();

    runs.filter(|run| is_retriable(deployment, run))
        .map(|run| run.service.clone())
        .collect()
}

/// Runs `verify` after a data rollback to revision `to`, if a secret or variable has changed since.
/// A database may get its old password back, while its clients keep the new one.
pub(crate) fn verify_restored_data(deployment: &mut Deployment, to: u64) {
    let restored = &deployment.revisions[&to].spec;
    let spec = deployment.spec();
    if !spec
        .services
        .keys()
        .any(|name| spec.changes_service(restored, name))
    {
        return;
    }

    let mut earlier = deployment.update().hooks.clone();
    for run in earlier
        .iter_mut()
        .filter(|run| run.kind == HookKind::Verify)
    {
        run.outcome = Some(Err("its data was replaced".to_owned()));
        run.is_outstanding = true;
    }

    let runs = begin(deployment, &earlier);
    deployment.change_update(deployment.current, |record| record.hooks = runs);
}

fn add_container(deployment: &mut Deployment, run: &HookRun, hook: &ServiceSpec) {
    let mut spec = OneOffRequest::default().spec(hook);
    spec.container.stdin_open = false;
    // It uses the reservation of the replica that waits for it.
    spec.reservations = Resources::default();

    let one_off = OneOff {
        number: run.number,
        replica: run.replica(&deployment.name),
        revision: deployment.current,
        spec,
        terminal: None,
        attendant: None,
        is_detached: false,
        timeout: None,
        is_placed: false,
        is_over: false,
    };
    deployment.last_one_off = run.number;
    deployment.one_offs.insert(run.key(), Arc::new(one_off));
}

/// Records the end of a hook, if that is what the node of `replica` has reported. Returns true
/// if it did.
pub(crate) fn record_outcome(
    state: &mut ClusterState,
    deployment: &mut Deployment,
    replica: &Replica,
) -> bool {
    if replica.service.hook_kind().is_none() {
        return false;
    }

    let now = state.clock;
    let cause = replica.observed.cause.as_ref();
    let reason = cause.map_or("it failed", |cause| &cause.message).to_owned();
    let cannot_pull = cause.is_some_and(|cause| cause.code == Some(ErrorCode::ImagePullFailed));
    let is_overdue = deployment
        .hook_deadline(replica)
        .is_some_and(|at| at <= now);
    let outcome = match replica.state() {
        ReplicaState::Completed => Ok(()),
        ReplicaState::Failed => Err(reason),
        _ if cannot_pull && now >= replica.placed_at + PULL_LIMIT => Err(reason),
        ReplicaState::Stopped if is_overdue => {
            Err("it was stopped, because it exceeded `hook_timeout`".to_owned())
        }
        _ => return false,
    };
    let times = replica.observed.started_at.zip(replica.observed.since);
    let millis = times.map(|(start, end)| end.0.saturating_sub(start.0));

    for number in Vec::from_iter(deployment.revisions.keys().copied()) {
        deployment.change_update(number, |record| {
            if let Some(run) = record
                .hooks
                .iter_mut()
                .find(|run| run.key() == replica.service)
            {
                run.outcome.get_or_insert_with(|| outcome.clone());
                run.millis = run.millis.or(millis);
            }
        });
    }

    // The time limits of replicas begin now, even if they have waited for an earlier revision.
    deployment.change_update(deployment.current, |record| record.passed_at = now);
    true
}
