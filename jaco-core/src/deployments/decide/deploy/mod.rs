//! Applies deployment commands (apply, delete, rollback, scale) and enforces cluster-wide rules.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;

use super::{deleted, kept_containers, releases};
use crate::access::Rights;
use crate::access::decide::events::record;
use crate::access::entry::EntryCaller;
use crate::cluster::addresses::Scope;
use crate::cluster::audit::EventType;
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::deployment::{Deployment, Replica, Revision, RevisionCause, service_not_found};
use crate::cluster::files::bind;
use crate::cluster::image_updates::TagRecords;
use crate::cluster::migrations::MigratedData;
use crate::cluster::one_off::{OneOffRequest, RunKind};
use crate::cluster::queries::bind_kinds::check_bind_kinds;
use crate::cluster::queries::expected_revision;
use crate::cluster::releases::{ReleaseOverrides, ReleaseRecord};
use crate::cluster::state::ClusterState;
use crate::cluster::update::UpdateRecord;
use crate::deployments::named_services;
use crate::deployments::rollouts::{lifecycle as rollouts, updates};
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, Identity, ServiceName};
use crate::ingress::decide::{certs, page_checks};
use crate::manifest::Bundle;
use crate::manifest::annotations::ReleaseEdit;
use crate::manifest::host_access::Granted;
use crate::manifest::spec::{DeploymentSpec, ServiceKind};
use crate::network::decide::addresses;
use crate::volumes::decide::records::{prune_revisions, release_unused_subnets};
use crate::volumes::decide::{hooks, migrations, retries, update_data};

mod rules;

pub(crate) use rules::{check, check_conflicts, may_exec, may_run, may_use_files};

/// Checks whether the cluster would accept this deployment now, from a caller with these rights.
/// Changes nothing.
///
/// # Errors
/// The error that applying it would return.
pub fn admits(state: &ClusterState, spec: &DeploymentSpec, rights: &Rights) -> Result<(), Error> {
    let caller = EntryCaller::with(rights.clone());
    check(state, spec, &caller)?;
    may_use_files(state, &caller, spec)?;
    bind(&state.files, &Arc::new(spec.clone())).map(drop)
}

pub(crate) fn apply(
    state: &mut ClusterState,
    caller: &EntryCaller,
    bundle: &Arc<Bundle>,
    spec: &Arc<DeploymentSpec>,
) -> Applied {
    let bundle = &expected_revision::check(state, &spec.name, bundle)?;
    check(state, spec, caller)?;
    may_use_files(state, caller, spec)?;

    let mut resized = named_services::limit(state, bundle, &bind(&state.files, spec)?)?;
    let mut granted = caller.granted();
    if let Some(edit) = bundle.facts.edit
        && let Ok(running) = live(state, &spec.name)
    {
        resized = resized.with_sizes_of(running, |own, size| own.size() == size.declared);
        if edit != ReleaseEdit::Commit {
            granted = granted.and(running.revision().granted);
        }
    }
    let spec = &resized.spec;

    let existing = state.deployments.get(&spec.name);
    if let Some(existing) = existing.filter(|deployment| !deployment.deleting) {
        check_bind_kinds(existing, bundle)?;
    }

    let is_unchanged = |deployment: &&Arc<Deployment>| {
        let wants_retry = rollouts::wants_retry(deployment) || retries::has_failures(deployment);
        deployment.spec() == spec && !deployment.deleting && !wants_retry
    };
    if let Some(existing) = existing.filter(is_unchanged).cloned() {
        releases::confirm(state, &caller.identity, &spec.name, bundle);
        return Ok(Outcome::Revision {
            deployment: spec.name.clone(),
            revision: existing.current,
            changed: false,
        });
    }

    audit_privileged(state, &caller.identity, spec);

    // The snapshot of the kept volumes belongs to a revision from before the deletion.
    if !update_data::saved_volumes(state, spec).is_empty() {
        deleted::revive(state, &spec.name);
    }
    deleted::start_over(state, &spec.name);

    let sizes = Some(resized.sizes.clone());
    let applied = create_revision(
        state,
        caller,
        RevisionCause::Apply,
        bundle,
        spec,
        granted,
        sizes,
    )?;

    retries::restart_failed(state, &spec.name);
    Ok(applied)
}

/// Records an audit event if the deployment has privileged services.
pub(crate) fn audit_privileged(
    state: &mut ClusterState,
    identity: &Identity,
    spec: &DeploymentSpec,
) {
    if let Some(service) = spec.privileged_services().first() {
        let kind = EventType::PrivilegedWorkloadAdmitted;
        let payload: &[(&str, &dyn std::fmt::Display)] =
            &[("deployment", &spec.name), ("service", service)];
        record(state, identity, kind, payload);
    }
}

pub(crate) fn scale(
    state: &mut ClusterState,
    caller: &EntryCaller,
    name: &DeploymentName,
    service: &ServiceName,
    replicas: u32,
) -> Applied {
    let deployment = live(state, name)?;
    let revision = Arc::clone(deployment.revision());
    let mut spec = DeploymentSpec::clone(&revision.spec);
    let Some(scaled) = spec.services.get_mut(service) else {
        return Err(service_not_found(&revision.spec, service));
    };

    // A global service can only stop and start. Its spec has one replica while it runs.
    let is_global = scaled.is_declared_global();
    let is_stop_or_start = matches!((scaled.replicas, replicas), (_, 0) | (0, 1));
    if is_global && !is_stop_or_start {
        let message = format!("service \"{service}\" uses placement=global; it cannot be scaled");
        return Err(Error::new(ErrorCode::ValidationFailed, message).with("field", "replicas"));
    }
    let is_scheduled = scaled.schedule.is_some();
    if scaled.is_triggered() && !(is_scheduled && replicas <= 1) {
        let message =
            format!("service \"{service}\" has a schedule or a trigger; it cannot be scaled");
        return Err(Error::new(ErrorCode::ValidationFailed, message).with("field", "replicas"));
    }
    if scaled.size() == replicas {
        return Ok(Outcome::Revision {
            deployment: name.clone(),
            revision: revision.number,
            changed: false,
        });
    }
    if replicas == 0 {
        updates::require_no_canary(deployment, service)?;
    }
    scaled.set_replicas(replicas);
    check(state, &spec, caller)?;
    if is_scheduled && replicas == 0 {
        end_runs(Arc::make_mut(&mut state.deployments[name]), service);
    }

    let cause = RevisionCause::Scale {
        service: service.clone(),
        replicas,
    };
    let (bundle, spec) = (&revision.bundle, Arc::new(spec));
    // The caller has not written the manifests, so they must not gain its rights.
    let granted = caller.granted().and(revision.granted);
    create_revision(state, caller, cause, bundle, &spec, granted, None)
}

/// Ends the runs of a scheduled service that wait or run. Finished ones keep their logs.
fn end_runs(deployment: &mut Deployment, service: &ServiceName) {
    for mut run in Vec::from_iter(deployment.runs_of(service).cloned()) {
        let key = service.one_off(run.number);
        let replica = deployment.replicas.get(&run.replica);

        if !run.is_placed {
            deployment.one_offs.remove(&key);
        } else if replica.is_some_and(|replica| !replica.has_ended()) {
            Arc::make_mut(&mut run).is_over = true;
            deployment.one_offs.insert(key, run);
        }
    }
}

/// Scales several services, with one revision each. If one is refused, the entry has no effect.
pub(crate) fn scale_together(
    state: &mut ClusterState,
    caller: &EntryCaller,
    name: &DeploymentName,
    sizes: &[(ServiceName, u32)],
) -> Applied {
    let before = live(state, name)?.current;
    for (service, replicas) in sizes {
        scale(state, caller, name, service, *replicas)?;
    }

    let revision = live(state, name)?.current;
    Ok(Outcome::Revision {
        deployment: name.clone(),
        revision,
        changed: revision != before,
    })
}

pub(crate) fn restart(
    state: &mut ClusterState,
    caller: &EntryCaller,
    name: &DeploymentName,
    service: Option<&ServiceName>,
    recreate: bool,
) -> Applied {
    let revision = Arc::clone(live(state, name)?.revision());
    let spec = &revision.spec;
    if let Some(service) = service.filter(|service| !spec.services.contains_key(*service)) {
        return Err(service_not_found(spec, service));
    }
    let long_running = spec.services.iter().filter(|(name, spec)| {
        spec.kind == ServiceKind::Service && service.is_none_or(|one| one == *name)
    });
    let mut services: Vec<ServiceName> = long_running.map(|(name, _)| name.clone()).collect();
    let deployment = &Arc::clone(live(state, name)?);
    for service in &services {
        updates::require_restartable(deployment, service)?;
    }

    // An update replaces the old replicas too, and unlike a restart it is judged.
    services.retain(|service| {
        let is_updating = deployment.is_rolling_out(service)
            && deployment.rollouts[service].is_update()
            && deployment.previous_version(service).is_some();
        !is_updating
    });

    // So does the rollout that retries a failed step.
    let retried = hooks::awaiting_retry(deployment);
    services.retain(|service| !retried.contains(service));

    let cause = RevisionCause::Restart(service.cloned());
    let bundle = &revision.bundle;
    // A restart reuses the same spec and grants, so it requires only the right to deploy.
    let applied = create_revision(state, caller, cause, bundle, spec, revision.granted, None)?;

    let now = state.clock;
    if let Some(deployment) = state.deployments.get_mut(name) {
        rollouts::restart(Arc::make_mut(deployment), &services, now);
    }

    // Only a job that is named runs again, since it may be a migration.
    let job = service.filter(|service| spec.services[*service].kind == ServiceKind::Job);
    if let Some(job) = job {
        retries::rerun_job(state, name, job);
    }
    rollouts::restart_dependents(state, name, job);

    let deployment = Arc::make_mut(&mut state.deployments[name]);
    for rollout in deployment.rollouts.values_mut() {
        if rollout.restarts && rollout.started_at == now {
            rollout.keeps_containers = !recreate;
        }
    }
    kept_containers::update(state, name);
    Ok(applied)
}

/// Creates a revision that uses the latest versions of the cluster secrets and configs.
pub(super) fn renew(
    state: &mut ClusterState,
    caller: &EntryCaller,
    name: &DeploymentName,
    cause: RevisionCause,
) -> Applied {
    let revision = Arc::clone(live(state, name)?.revision());
    let spec = bind(&state.files, &revision.spec)?;
    create_revision(
        state,
        caller,
        cause,
        &revision.bundle,
        &spec,
        revision.granted,
        None,
    )
}

pub(crate) fn delete(
    state: &mut ClusterState,
    identity: &Identity,
    name: &DeploymentName,
) -> Applied {
    let mut deployment = Arc::clone(live(state, name)?);
    let changed = Arc::make_mut(&mut deployment);
    if name.is_ordinary() {
        rollouts::record_healthy_revision(changed);
        releases::conclude(changed);
    }

    changed.deleting = true;
    changed.lock = None;
    changed.ground = state.index;
    let superseded = rollouts::abort(changed);
    state.deployments.insert(name.clone(), deployment);
    kept_containers::update(state, name);
    rollouts::superseded(state, name, &superseded);
    addresses::release_kept(state, name);
    release_unused_subnets(state, name);
    certs::sync(state, name);
    record(state, identity, EventType::Delete, &[("deployment", name)]);
    Ok(Outcome::Done)
}

/// Looks up a deployment, treating it as missing if it is being deleted.
pub(crate) fn live<'a>(
    state: &'a ClusterState,
    name: &DeploymentName,
) -> Result<&'a Arc<Deployment>, Error> {
    let deployment = state.deployment(name)?;
    if deployment.deleting {
        let message = format!("deployment \"{name}\" is being deleted");
        return Err(Error::new(ErrorCode::DeploymentNotFound, message));
    }
    Ok(deployment)
}

/// Creates a revision and sets it as current. Without `sizes`, they follow from its cause.
pub(crate) fn create_revision(
    state: &mut ClusterState,
    caller: &EntryCaller,
    cause: RevisionCause,
    bundle: &Arc<Bundle>,
    spec: &Arc<DeploymentSpec>,
    granted: Granted,
    overrides: impl Into<ReleaseOverrides>,
) -> Applied {
    let (name, identity) = (&spec.name, &caller.identity);

    let previous = live(state, name).ok().cloned();
    let mut deployment = state.deployments.get(name).map_or_else(
        || {
            Arc::new(Deployment {
                name: name.clone(),
                current: 0,
                revisions: OrdMap::new(),
                deleting: false,
                counters: BTreeMap::new(),
                ran_whole: None,
                migrated: MigratedData::default(),
                rollouts: BTreeMap::new(),
                held: BTreeMap::new(),
                one_offs: OrdMap::new(),
                last_one_off: 0,
                scheduled: BTreeMap::new(),
                ground: 0,
                maintenance: None,
                lock: None,
                move_hold: None,
                page_check: None,
                failed_runs: Vec::new(),
                old_writers: BTreeMap::new(),
                replicas: OrdMap::new(),
                kept_containers: OrdMap::new(),
                sync_pairs: OrdMap::new(),
            })
        },
        Arc::clone,
    );
    let changed = Arc::make_mut(&mut deployment);
    if changed.current > 0 {
        rollouts::record_healthy_revision(changed);
        releases::conclude(changed);
    }

    let number = changed.current + 1;
    changed.current = number;
    changed.deleting = false;
    changed.ground = state.index;
    let event = cause.event();
    let described = cause.to_string();
    let is_operation = matches!(
        cause,
        RevisionCause::Scale { .. } | RevisionCause::Restart(_)
    );
    let revision = Revision {
        number,
        at: state.clock,
        identity: identity.clone(),
        cause,
        bundle: Arc::clone(bundle),
        spec: Arc::clone(spec),
        granted,
        trace: caller.trace.clone(),
        release: ReleaseRecord::default(),
        update: UpdateRecord::default(),
        tags: TagRecords::default(),
    };
    changed.reschedule(spec, state.clock);
    changed.revisions.insert(number, Arc::new(revision));
    releases::begin(state, changed, overrides.into());
    page_checks::after_revision(changed, state.index);
    renew_waiting_runs(changed);
    adopt_unchanged_replicas(changed);
    let mut superseded = rollouts::begin(changed, state.clock);
    if !changed.is_rolled_back() {
        rollouts::resume_restarts(changed, &mut superseded);
    }
    if is_operation {
        rollouts::resume_updates(changed, &mut superseded);
    }
    state.deployments.insert(name.clone(), deployment);
    rollouts::superseded(state, name, &superseded);
    rollouts::restart_dependents(state, name, None);
    updates::begin(state, name, previous.as_deref())?;
    prune_revisions(state, name);
    rollouts::settle_jobs(Arc::make_mut(&mut state.deployments[name]));
    if let Some(previous) = &previous {
        migrations::retire_misplaced_jobs(state, previous);
    }
    if !updates::awaits_restore(state, state.deployment(name)?) {
        migrations::catch_up(state, name);
    }
    kept_containers::update(state, name);

    for network in spec.networks.keys() {
        let scope = Scope::new(name, network);
        if addresses::ensure_subnet(state, &scope)? {
            let subnet = state
                .subnets
                .get(&scope)
                .map(ToString::to_string)
                .unwrap_or_default();
            let payload: &[(&str, &dyn std::fmt::Display)] =
                &[("network", &scope), ("subnet", &subnet)];
            record(state, identity, EventType::SubnetAllocated, payload);
        }
    }
    addresses::release_kept(state, name);
    release_unused_subnets(state, name);
    certs::sync(state, name);
    let payload: &[(&str, &dyn std::fmt::Display)] = &[
        ("deployment", name),
        ("revision", &number),
        ("cause", &described),
    ];
    record(state, identity, event, payload);
    Ok(Outcome::Revision {
        deployment: name.clone(),
        revision: number,
        changed: true,
    })
}

/// Moves replicas whose container is unchanged to the new revision. Their restart counts are reset,
/// on the assumption that the operator has fixed the cause of any failures.
fn adopt_unchanged_replicas(deployment: &mut Deployment) {
    let spec = Arc::clone(deployment.spec());
    let current = deployment.current;
    let replicas: Vec<Arc<Replica>> = deployment.replicas.values().cloned().collect();
    for mut replica in replicas {
        let wanted = spec.services.get(&replica.service);
        if wanted.is_some_and(|wanted| wanted.spec_hash == replica.spec_hash) {
            let changed = Arc::make_mut(&mut replica);
            changed.revision = current;
            changed.restarts.consecutive = 0;
            changed.fled_from = None;
            deployment.replicas.insert(replica.id.clone(), replica);
        }
    }
}

/// Gives the scheduled runs that still wait the current version. Theirs may have been rejected.
fn renew_waiting_runs(deployment: &mut Deployment) {
    let spec = Arc::clone(deployment.spec());

    for (key, mut run) in deployment.one_offs.clone() {
        if !run.is_placed
            && matches!(run.kind(&key), RunKind::Scheduled)
            && let Some(service) = spec.services.get(&key.base())
        {
            let renewed = Arc::make_mut(&mut run);
            renewed.revision = deployment.current;
            renewed.spec = OneOffRequest::default().spec(service);
            renewed.spec.container.stdin_open = false;
            renewed.timeout = service
                .schedule
                .as_ref()
                .and_then(|schedule| schedule.timeout);
            deployment.one_offs.insert(key, run);
        }
    }
}
