//! Decides the effect of each command. It runs on the leader only, and the [log](crate::log) has
//! the result. `decide` takes these steps on a copy of the state:
//!
//! 1. It advances the index and the clock. Only a `Lead` command can set the clock back.
//! 2. It authorizes the author.
//! 3. If the command repeats a completed write, it returns the stored outcome.
//! 4. It records the releases that have served by now, checks the rules that span commands, and
//!    runs the command's handler.
//! 5. If that succeeds, it completes the audit events and replaces the state by the copy.
//!
//! A handler can therefore return an error halfway through its changes, without undoing them.
//!
//! The handlers are in the `decide` folder of each feature.
//!
//! # Invariants
//!
//! - A rejected command changes nothing.
//! - Nothing here reads a clock or uses randomness, so the proposer must supply such values.
//!
//! `tests/cluster/cluster_props.rs` checks these rules.
//!
//! # Example: a retry and a stale plan
//!
//! A client scales a service, loses the reply, and retries with the same write ID. Meanwhile a node
//! becomes unreachable, just after the scheduler has planned the new replicas.
//!
//! | index | command | result |
//! |---|---|---|
//! | 40 | `Once` around `Scale` | the service is scaled, and the outcome is stored by its ID |
//! | 40 | the same `Once` | the stored outcome is returned; `Scale` does not run again |
//! | 41 | `NodeCondition` | the node is marked unreachable, which invalidates earlier plans |
//! | 41 | `Schedule`, planned at 40 | rejected as stale: it might use that node |
//! | 42 | `Schedule`, planned at 41 | the replicas are placed |

use std::sync::Arc;

use super::completed_writes;
use crate::access::Author;
use crate::access::decide::{console_logins, events, tokens};
use crate::access::entry::{EntryCaller, authorize};
use crate::cluster::command::{Applied, ApplyOrigin, Command, Observed, Outcome, Proposal};
use crate::cluster::deployment::Observation;
use crate::cluster::sources::GitSource;
use crate::cluster::state::ClusterState;
use crate::cluster::volumes::VolumeAccess;
use crate::deployments::decide::{
    crashes, deleted, deploy, failed_runs, files, forges, image_updates, locks, maintenance,
    move_holds, one_offs, previews, releases, schedule, settings, sources, usage, variables,
};
use crate::deployments::rollouts::{job_reruns, lifecycle, update_actions, updates};
use crate::deployments::{rules, way_back};
use crate::error::{Error, ErrorCode};
use crate::health::decide::incidents;
use crate::id::{DeploymentKind, DeploymentName, Identity, NodeName};
use crate::images::decide::registries;
use crate::ingress::decide::{certs, dns_zones, page_checks};
use crate::manifest::Bundle;
use crate::manifest::spec::DeploymentSpec;
use crate::members::decide::{imports, keys, membership, node_findings};
use crate::network::decide::networks;
use crate::time::Timestamp;
use crate::volumes::decide::{
    compose_origin, hooks, host_data, losses, migrations, mounts, names, records, sync_pairs,
    sync_reports, update_data, volume_copies, volumes,
};

/// Changes the state as a proposal asks. A rejected or repeated one changes nothing.
///
/// # Errors
///
/// The reason why the author or the state does not allow the command.
pub fn decide(state: &mut ClusterState, proposal: &Proposal) -> Applied {
    decide_with(state, proposal, locks::check)
}

/// Changes a copy of the state as the command would if its author had every right and lock.
pub(crate) fn decide_trusted(state: &mut ClusterState, at: Timestamp, command: Command) -> Applied {
    let proposal = Proposal::trusted(state, at, command);

    decide_with(state, &proposal, |_, _, _| Ok(()))
}

fn decide_with(
    state: &mut ClusterState,
    proposal: &Proposal,
    check_locks: fn(&ClusterState, &Identity, &Command) -> Result<(), Error>,
) -> Applied {
    let command = proposal.command.plain();
    if state.cluster.is_none() && !matches!(command, Command::ClusterInit(_)) {
        let message = "this node is not part of a cluster yet";
        return Err(Error::new(ErrorCode::ClusterUninitialized, message));
    }

    // The state uses persistent data structures, so running the command on a copy is cheap.
    let mut next = state.clone();
    next.index += 1;
    next.clock = match command {
        Command::Lead { .. } => proposal.at,
        _ => state.clock.max(proposal.at),
    };

    let caller = authorize(&next, proposal)?;
    if let Command::Once { id, shown, .. } = &proposal.command {
        if let Some(written) = next.written.get(id) {
            return Ok(written.outcome.clone());
        }
        shown.iter().try_for_each(|shown| shown.check(state))?;
    }

    releases::record_served(&mut next, &caller.rights);
    check_locks(&next, &caller.identity, command)?;
    rules::check(&next, &caller, command)?;
    let outcome = run(&mut next, &caller, command)?;
    sync_pairs::update(&mut next);
    move_holds::update(&mut next);

    events::record_command(&mut next, &caller.identity, command);
    if let Command::Once { id, .. } = &proposal.command {
        completed_writes::store(&mut next, &caller.identity, id, &outcome);
    }
    if let Author::Local { uid, user, .. } = &proposal.author {
        add_local_user(&mut next, *uid, user);
    }
    events::drop_repeated(&mut next, command);
    if command.invalidates_plans() {
        next.ground = next.index;
    }

    *state = next;
    Ok(outcome)
}

/// Adds the local user's uid and name to the audit events of the current entry.
fn add_local_user(state: &mut ClusterState, uid: u32, user: &str) {
    state.audit.change_since(state.index, |event| {
        if event.identity.is_local() {
            event.payload.insert("uid".to_owned(), uid.to_string());
            event.payload.insert("user".to_owned(), user.to_owned());
        }
    });
}

fn apply_files(
    state: &mut ClusterState,
    caller: &EntryCaller,
    bundle: &Arc<Bundle>,
    spec: &Arc<DeploymentSpec>,
    origin: &ApplyOrigin,
) -> Applied {
    let name = &spec.name;

    match origin {
        ApplyOrigin::Preview(opening) if name.is_preview() => {
            previews::apply(state, caller, bundle, spec, opening)
        }
        ApplyOrigin::Source(poll) if caller.identity == Identity::of_source(name) => {
            sources::apply(state, caller, bundle, spec, poll)
        }
        ApplyOrigin::Files | ApplyOrigin::UnsavedFiles if !name.is_preview() => {
            let before = state
                .deployments
                .get(name)
                .map(|found| Arc::clone(found.spec()));
            let outcome = deploy::apply(state, caller, bundle, spec)?;
            compose_origin::record(state, bundle, spec, before.as_deref());
            if *origin == ApplyOrigin::UnsavedFiles {
                update_data::skip_snapshot(state, &caller.identity, name);
            }
            Ok(outcome)
        }
        ApplyOrigin::Files | ApplyOrigin::UnsavedFiles => Err(Error::invalid(
            "preview",
            format!("{name} is a preview; use `jaco preview up`"),
        )),
        ApplyOrigin::Preview(_) | ApplyOrigin::Source(_) => Err(Error::internal(format!(
            "the origin of the apply does not fit {name}"
        ))),
    }
}

fn delete(state: &mut ClusterState, by: &Identity, name: &DeploymentName) -> Applied {
    match name.kind() {
        DeploymentKind::Preview | DeploymentKind::Rehearsal => previews::close(state, by, name),
        DeploymentKind::Ordinary | DeploymentKind::Api => {
            sources::after_delete(state, name);
            incidents::after_delete(state, name);
            let outcome = deploy::delete(state, by, name)?;
            previews::end_with_parent(state, name)?;
            Ok(outcome)
        }
    }
}

fn run(state: &mut ClusterState, caller: &EntryCaller, command: &Command) -> Applied {
    let identity = &caller.identity;
    match command {
        Command::ClusterInit(init) => membership::init(state, identity, init),
        Command::Lead {
            node,
            term,
            ipam_pool,
            mesh_pool,
            audit_retention,
        } => {
            state.audit_retention = *audit_retention;
            membership::lead(state, node, *term, *ipam_pool, *mesh_pool)
        }
        Command::JoinTokenIssue {
            hash,
            node,
            sans,
            ttl,
        } => tokens::issue_join(state, hash, node.as_ref(), sans, *ttl),
        Command::NetworkCreate { name } => networks::create(state, identity, name),
        Command::NetworkRemove { name } => networks::remove(state, identity, name),
        Command::NodeJoin { token_hash, node } => {
            membership::join(state, identity, token_hash, node)
        }
        Command::NodeReport { node, report } => membership::report(state, node, report),
        Command::NodeUsage {
            node,
            used,
            interval,
            replicas,
            traffic,
        } => {
            deleted::expire(state);
            usage::serve(state, node, traffic)?;
            usage::report(state, node, *used, *interval, replicas)
        }
        Command::IsolationRepaired { node, diff } => membership::repaired(state, node, diff),
        Command::NodeCondition { node, condition } => {
            membership::condition(state, node, *condition)
        }
        Command::Swept { node, index } => records::update_node(state, node, |node| {
            node.returned = node.returned.filter(|returned| returned > index);
        }),
        Command::NodeDrain { node, drain } => membership::drain(state, node, *drain),
        Command::NodeLabel { node, set, remove } => {
            membership::label(state, identity, node, set, remove)
        }
        Command::NodeRemove {
            node,
            force,
            is_compromised,
        } => membership::remove(state, identity, node, *force, *is_compromised),
        Command::BackupBegun => Ok(Outcome::Done),
        Command::BackupTaken => {
            state.backed_up_at = Some(state.clock);
            Ok(Outcome::Done)
        }

        Command::RotateKeys { ca, state_key } => {
            keys::request(state, identity, *ca, *state_key, false)
        }
        Command::KeyStep(step) => keys::step(state, step),
        Command::TokenIssue {
            hash,
            name,
            rights,
            ttl,
        } => tokens::issue(state, caller, hash, name, rights, *ttl),
        Command::TokenRevoke { name, force } => tokens::revoke(state, caller, name, *force),
        Command::Apply {
            bundle,
            spec,
            origin,
        } => apply_files(state, caller, bundle, spec, origin),
        Command::ShowSecrets { deployment } => {
            if !state.variables.contains_key(deployment) {
                state.deployment(deployment)?;
            }
            Ok(Outcome::Done)
        }
        Command::FileSet {
            kind,
            name,
            hash,
            size,
        } => files::set(state, caller, (*kind, name), hash, *size),
        Command::FileRemove { kind, name } => files::remove(state, caller, *kind, name),
        Command::RegistryLogin {
            registry,
            username,
            password_sealed,
        } => registries::log_in(state, identity, registry, username, password_sealed),
        Command::RegistryLogout { registry } => registries::log_out(state, registry),
        Command::ReceiverSet {
            name,
            kind,
            address_sealed,
        } => incidents::set_receiver(state, identity, name, *kind, address_sealed),
        Command::ReceiverRemove { name } => incidents::remove_receiver(state, name),
        Command::Incidents { begun, over } => incidents::update(state, begun, over),
        Command::Notified {
            receiver,
            of,
            told,
            refusal,
        } => incidents::record_delivery(state, receiver, *of, told, refusal.as_deref()),
        Command::Volume { id, access } => {
            let volume = id.recorded(state).volume;

            // An import that fails removes its volume too.
            if matches!(access, VolumeAccess::Remove | VolumeAccess::Restore)
                && let Some(deployment) = state.deployments.get_mut(&id.deployment)
            {
                Arc::make_mut(deployment).drop_kept_users(&volume, |node| *node == id.node);
            }
            volumes::admit(state, identity, id, *access)
        }
        Command::VolumeCopies(step) => volume_copies::step(state, identity, step),
        Command::VolumeHeld { id, is_held } => volumes::hold(state, id, *is_held),
        Command::Exec {
            deployment,
            replica,
            ..
        } => {
            let replicas = &state.deployment(deployment)?.replicas;
            let found = replicas.get(replica).cloned();
            let replica = found.ok_or_else(|| {
                let message = format!("no replica \"{replica}\" in \"{deployment}\"");
                Error::new(ErrorCode::ReplicaNotFound, message)
            })?;
            deploy::may_exec(state, &replica, &caller.rights)?;
            Ok(Outcome::Done)
        }
        Command::OneOff {
            deployment,
            service,
            wanted,
            attendant,
        } => one_offs::begin(
            state,
            caller,
            (deployment, service),
            wanted,
            attendant.as_ref(),
        ),
        Command::CancelRun(name, replica) => one_offs::cancel(state, identity, name, replica),
        Command::Lock(name, message) => locks::lock(state, identity, name, message),
        Command::Unlock { deployment, force } => locks::unlock(state, identity, deployment, *force),
        Command::RunNow {
            deployment,
            service,
        } => one_offs::run_now(state, caller, deployment, service),
        Command::OneOffEnd {
            deployment,
            replica,
        } => one_offs::end(state, deployment, replica),
        Command::LoginFailed { .. } => events::check_login_share(state).map(|()| Outcome::Done),
        Command::ImagePush { .. } | Command::ImagePrune => Ok(Outcome::Done),
        Command::Delete { deployment } => delete(state, identity, deployment),
        Command::GoBack(order) => way_back::decide::run(state, caller, order),
        Command::Scale {
            deployment,
            service,
            replicas,
        } => deploy::scale(state, caller, deployment, service, *replicas),
        Command::Restart {
            deployment,
            service,
            recreate,
        } => deploy::restart(state, caller, deployment, service.as_ref(), *recreate),
        Command::Maintenance { deployment, mode } => {
            maintenance::set(state, &caller.identity, deployment, mode.as_ref())
        }
        Command::Schedule { after, steps } => schedule::run_plan(state, *after, steps),
        Command::Published {
            node,
            index,
            in_use,
        } => records::update_node(state, node, |node| {
            // Ignore a report that arrives after a newer one.
            if *index >= node.published {
                node.published = *index;
                node.in_use.clone_from(in_use);
            }
        }),
        Command::Certificate {
            domain,
            after,
            step,
        } => certs::step(state, domain, *after, step),
        Command::CertificateRenew { domain } => certs::renew(state, domain),
        Command::CertificateImport(imported) => certs::import(state, &caller.identity, imported),
        Command::CertificateDemand { host } => certs::demand(state, host),
        Command::CertificateRemove { name } => certs::remove(state, &caller.identity, name),
        Command::AcmeAccount {
            account,
            credentials_sealed,
        } => certs::account(state, account, credentials_sealed),
        Command::AcmeAccountGone {
            account,
            credentials_sealed,
        } => certs::account_gone(state, account, credentials_sealed),
        Command::Observe { node, observations } => observe(state, node, observations),
        Command::AdoptVolume(id) => losses::adopt(state, identity, id),
        Command::ForgetHostData(name, path) => host_data::forget(state, identity, name, path),
        Command::SteerUpdate(name, action) => update_actions::run(state, caller, name, *action),
        Command::DoubtCanaries {
            deployment,
            revision,
            doubted,
            untried,
        } => updates::record_doubts(state, deployment, *revision, doubted, untried),
        Command::CheckedPages {
            deployment,
            basis,
            failures,
        } => page_checks::record(state, deployment, *basis, failures),
        Command::FollowTags(name, command) => {
            image_updates::run(state, caller, name, command.clone())
        }
        Command::ScaleTogether(name, sizes) => deploy::scale_together(state, caller, name, sizes),
        Command::SetVariables { basis, hash, size } => {
            variables::replace(state, caller, basis, hash, *size)
        }
        Command::ExpirePreviews => previews::expire(state),
        Command::AddSource {
            deployment,
            source,
            credential,
        } => sources::add(
            state,
            identity,
            deployment,
            GitSource::clone(source),
            credential.clone(),
        ),
        Command::SteerSource(name, action) => sources::steer(state, identity, name, *action),
        Command::Forge(name, event) => forges::apply(state, identity, name, event.clone()),
        Command::ReportCommit(name, report) => {
            sources::record_progress(state, name, report.clone())
        }
        Command::SourcePolled {
            deployment,
            step,
            outcome,
        } => sources::record_poll(state, deployment, *step, outcome.clone()),
        Command::ApproveCommit(name, id) => sources::approve(state, identity, name, id),
        Command::SubscribeToDeploys(name) => incidents::subscribe_to_deploys(state, name),
        Command::DeploysNotified(name, releases) => {
            incidents::record_deploys(state, name, releases.clone())
        }
        Command::Expose(Some(exposure)) => settings::expose(state, caller, exposure),
        Command::Expose(None) => settings::hide(state, identity),
        Command::IssueLink { hash, person, role } => {
            console_logins::issue_link(state, caller, hash, person.as_deref(), *role)
        }
        Command::LogIn {
            proof,
            cookie_hash,
            session,
        } => console_logins::log_in(state, proof.clone(), cookie_hash, session.clone()),
        Command::LogOut { cookie_hash } => console_logins::log_out(state, cookie_hash),
        Command::RecordRefusal(call) => tokens::record_refusal(state, call),
        Command::KeepHistory(is_on) => settings::keep_history(state, identity, *is_on),
        Command::SteerDns(action) => dns_zones::steer(state, identity, action),
        Command::ReportDns(report) => dns_zones::report(state, report.clone()),
        Command::ReportOfNode(node, finding) => node_findings::apply(state, node, finding.clone()),
        Command::LimitStore { is_read_only } => imports::limit_store(state, *is_read_only),
        Command::Import { saved, id } => imports::import(state, identity, saved, id.as_ref()),
        Command::Once { command, .. } => run(state, caller, command),
    }
}

/// Returns true if the replica's state, generation or container changed, not just the details.
fn is_state_change(before: &Observation, after: &Observation) -> bool {
    let what = |seen: &Observation| (seen.state, seen.generation, seen.container_id.clone());
    what(before) != what(after)
}

/// Stores a node's observations. Observations of replicas on other nodes are ignored.
fn observe(state: &mut ClusterState, node: &NodeName, observations: &[Observed]) -> Applied {
    failed_runs::record(state, node, observations);
    for seen in observations {
        let Some(deployment) = state.deployments.get(&seen.deployment) else {
            continue;
        };
        let Some(replica) = deployment.replicas.get(&seen.replica) else {
            sync_reports::observe(state, node, seen);
            continue;
        };
        let is_late = seen.observation.generation < replica.observed.generation;
        if replica.node != *node || is_late || replica.observed == seen.observation {
            continue;
        }
        let before = Arc::clone(replica);
        let mut replica = Arc::clone(replica);
        let changed = Arc::make_mut(&mut replica);
        if is_state_change(&changed.observed, &seen.observation) {
            changed.seen_at = state.clock;
        }
        changed.observed = seen.observation.clone();
        let mut deployment = Arc::clone(deployment);
        let changed = Arc::make_mut(&mut deployment);
        changed
            .replicas
            .insert(seen.replica.clone(), Arc::clone(&replica));
        changed.ground = state.index;
        if hooks::record_outcome(state, changed, &replica) {
            updates::fail_late_stages(state, changed);
        }
        let is_migration = migrations::record_progress(changed, &before, &replica);
        lifecycle::settle_jobs(changed);
        releases::record_upgrade(state, changed, &replica);

        state
            .deployments
            .insert(seen.deployment.clone(), deployment);
        // It may have passed on volumes that a later revision has left.
        if is_migration {
            migrations::catch_up(state, &seen.deployment);
        }
        names::record_unnamed(state, &replica);
        mounts::record_mounts(state, &before, &replica);
        host_data::after_observation(state, &before, &replica);
        job_reruns::after_observation(state, &before.observed, &replica);
        if seen.is_crash {
            crashes::record(state, &replica);
        }
        sync_reports::after_observation(state, &replica);
    }
    Ok(Outcome::Done)
}
