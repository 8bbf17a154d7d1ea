pub(crate) mod addresses;
pub(crate) mod adoption;
pub(crate) mod backups;
pub(crate) mod certs;
pub(crate) mod commit_log;
pub(crate) mod completed_writes;
pub(crate) mod compose_origin;
pub(crate) mod console_logins;
pub(crate) mod copy_findings;
pub(crate) mod copy_records;
pub(crate) mod crashes;
pub(crate) mod deleted;
pub(crate) mod deploy;
pub(crate) mod dns_zones;
pub(crate) mod events;
pub(crate) mod failed_runs;
pub(crate) mod files;
pub(crate) mod floating;
pub(crate) mod hooks;
pub(crate) mod host_data;
pub(crate) mod image_updates;
pub(crate) mod imports;
pub(crate) mod incidents;
pub(crate) mod keys;
pub(crate) mod lineage;
pub(crate) mod lost_volumes;
pub(crate) mod maintenance;
pub(crate) mod membership;
pub(crate) mod migration;
pub(crate) mod networks;
pub(crate) mod node_findings;
pub(crate) mod one_offs;
pub(crate) mod previews;
pub(crate) mod records;
pub(crate) mod registries;
pub(crate) mod releases;
pub(crate) mod replaced_data;
pub(crate) mod retries;
pub(crate) mod reverts;
pub(crate) mod rollbacks;
pub(crate) mod rollouts;
pub(crate) mod schedule;
pub(crate) mod settings;
pub(crate) mod source_drift;
pub(crate) mod sources;
pub(crate) mod tag_records;
pub(crate) mod tokens;
pub(crate) mod transfers;
pub(crate) mod update_actions;
pub(crate) mod update_data;
pub(crate) mod updates;
pub(crate) mod usage;
pub(crate) mod variables;
pub(crate) mod volume_copies;
pub(crate) mod volumes;

use std::collections::BTreeSet;
use std::sync::Arc;

use super::command::{Applied, Command, Entry, Observed, Outcome};
use super::deployment::Observation;
use super::operation::Operation;
use super::state::ClusterState;
use super::variables::stored as stored_variables;
use super::volumes::VolumeId;
use crate::v3::access::Author;
use crate::v3::access::entry::{EntryCaller, authorize};
use crate::v3::error::{Error, ErrorCode};
use crate::v3::id::{DeploymentKind, DeploymentName, Identity, NodeName};
use crate::v3::manifest::Bundle;
use crate::v3::manifest::spec::DeploymentSpec;

pub fn apply(state: &mut ClusterState, entry: &Entry) -> Applied {
    state.index = entry.index;
    let at = entry.proposal.at;
    let is_first_of_a_leader = matches!(entry.proposal.command, Command::Lead { .. });
    state.clock = if is_first_of_a_leader {
        at
    } else {
        state.clock.max(at)
    };
    // The state uses persistent data structures, so running the command on a copy is cheap.
    let mut next = state.clone();
    if next.cluster.is_none() && !matches!(entry.proposal.command, Command::ClusterInit(_)) {
        let message = "this node is not part of a cluster yet";
        return Err(Error::new(ErrorCode::ClusterUninitialized, message));
    }

    let command = entry.proposal.command.plain();
    let operation = Operation::of(command);
    let caller = authorize(&next, &entry.proposal, &operation)?;
    if let Command::Once { id, .. } = &entry.proposal.command
        && let Some(written) = next.written.get(id)
    {
        return Ok(written.outcome.clone());
    }

    migration::migrate_before(&mut next, &operation);
    let outcome = if next.has_format_2() {
        run(&mut next, &caller, operation)?
    } else {
        // Format 1 has only the basic operations.
        run_basic(&mut next, &caller, command)?
    };

    if caller.is_named {
        events::record_command(&mut next, &caller.identity, command);
    }
    if let Command::Once { id, .. } = &entry.proposal.command {
        completed_writes::store(&mut next, &caller.identity, id, &outcome);
    }
    if let Some(Author::Local { uid, user, .. }) = &entry.proposal.author {
        add_local_user(&mut next, *uid, user);
    }
    events::drop_repeated(&mut next, command);
    if entry.proposal.command.invalidates_plans() {
        next.ground = entry.index;
    }
    *state = next;
    Ok(outcome)
}

fn add_local_user(state: &mut ClusterState, uid: u32, user: &str) {
    let index = state.index;
    let events = state.audit.iter_mut().rev();
    for event in events.take_while(|event| event.index == index) {
        if event.identity.as_str() == "local" {
            event.payload.insert("uid".to_owned(), uid.to_string());
            event.payload.insert("user".to_owned(), user.to_owned());
        }
    }
}

fn run(state: &mut ClusterState, caller: &EntryCaller, operation: Operation<'_>) -> Applied {
    let by = &caller.identity;

    match operation {
        Operation::Basic(Command::Apply { bundle, spec, .. }) => {
            apply_files(state, caller, bundle, spec)
        }
        Operation::Basic(Command::Delete { deployment }) => delete(state, by, deployment),
        Operation::Basic(command) => run_basic(state, caller, command),
        Operation::SteerUpdate(name, action) => update_actions::run(state, caller, name, action),
        Operation::DoubtCanaries {
            deployment,
            revision,
            services,
        } => updates::record_doubts(state, deployment, revision, services),
        Operation::FollowTags(name, command) => image_updates::run(state, caller, name, command),
        Operation::SetVariables { basis, hash, size } => {
            variables::replace(state, caller, &basis, hash, size)
        }
        Operation::ReportFinding {
            node,
            deployment,
            volumes,
            finding,
        } => {
            for volume in volumes {
                let id = VolumeId {
                    deployment: deployment.clone(),
                    volume: volume.clone(),
                    node: node.clone(),
                };
                copy_findings::apply(state, &id, &finding)?;
            }
            Ok(Outcome::Done)
        }
        Operation::ExpirePreviews => previews::expire(state),
        Operation::AddSource {
            deployment,
            source,
            credential,
        } => sources::add(state, by, deployment, *source, credential),
        Operation::SteerSource(name, action) => sources::steer(state, by, name, action),
        Operation::SourcePolled {
            deployment,
            step,
            outcome,
        } => sources::record_poll(state, deployment, step, outcome),
        Operation::ReportCommit(name, report) => sources::record_progress(state, name, report),
        Operation::ApproveCommit(name, id) => sources::approve(state, by, name, &id),
        Operation::SubscribeToDeploys(name) => incidents::subscribe_to_deploys(state, name),
        Operation::DeploysNotified(name, releases) => {
            incidents::record_deploys(state, &name, releases)
        }
        Operation::Expose(Some(exposure)) => settings::expose(state, caller, &exposure),
        Operation::Expose(None) => settings::hide(state, by),
        Operation::IssueLink { hash, person, role } => {
            console_logins::issue_link(state, caller, &hash, person.as_deref(), role)
        }
        Operation::LogIn {
            proof,
            cookie_hash,
            session,
        } => console_logins::log_in(state, proof, &cookie_hash, session),
        Operation::LogOut { cookie_hash } => console_logins::log_out(state, &cookie_hash),
        Operation::ForgetHostData(name, path) => host_data::forget(state, by, name, &path),
        Operation::RestartInPlace(name, service) => {
            let outcome = deploy::restart(state, caller, name, service.as_ref())?;
            retries::keep_containers(state, name);
            Ok(outcome)
        }
        Operation::ScaleTogether(name, sizes) => {
            deploy::scale_together(state, caller, name, &sizes)
        }
        Operation::SteerDns(action) => dns_zones::steer(state, by, &action),
        Operation::ReportDns(report) => dns_zones::report(state, report),
        Operation::Undelete(name) => rollbacks::undelete(state, caller, name),
        Operation::ReportOfNode(node, finding) => node_findings::apply(state, &node, finding),
        Operation::UseStore(step) => imports::step(state, by, step),
        Operation::AdoptVolume(name, volume, node) => {
            let id = VolumeId {
                deployment: name.clone(),
                volume,
                node,
            };
            adoption::adopt(state, by, &id)
        }
        Operation::RecordRefusal(call) => tokens::record_refusal(state, &call),
        Operation::KeepHistory(is_on) => settings::keep_history(state, by, is_on),
    }
}

fn apply_files(
    state: &mut ClusterState,
    caller: &EntryCaller,
    bundle: &Arc<Bundle>,
    spec: &Arc<DeploymentSpec>,
) -> Applied {
    if let Some(target) = bundle.rollback_target().filter(|_| state.has_format_3()) {
        return update_actions::roll_back_renewed(state, caller, bundle, spec, target);
    }

    match spec.name.kind() {
        DeploymentKind::Preview | DeploymentKind::Rehearsal => {
            previews::apply(state, caller, bundle, spec)
        }
        DeploymentKind::Ordinary if caller.identity == Identity::of_source(&spec.name) => {
            sources::apply(state, caller, bundle, spec)
        }
        DeploymentKind::Ordinary | DeploymentKind::Api => {
            let before = state
                .deployments
                .get(&spec.name)
                .map(|deployment| Arc::clone(deployment.spec()));
            let outcome = deploy::apply(state, caller, bundle, spec)?;
            compose_origin::record(state, bundle, spec, before.as_deref());
            Ok(outcome)
        }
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

fn run_basic(state: &mut ClusterState, caller: &EntryCaller, command: &Command) -> Applied {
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
        Command::Backup | Command::BackupTaken => {
            state.backed_up_at = Some(state.clock);
            Ok(Outcome::Done)
        }
        Command::Backups(step) => backups::step(state, identity, step),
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
        Command::Apply { bundle, spec, .. } => deploy::apply(state, caller, bundle, spec),
        Command::ShowSecrets { deployment } => {
            if stored_variables(&state.files, deployment).is_none() {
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
        Command::Volume { id, access } => volumes::admit(state, identity, id, *access),
        Command::VolumeCopies(step) => volume_copies::step(state, identity, step),
        Command::VolumeHeld { id, is_held: false } if lost_volumes::is_bystander(state, id) => {
            volumes::hold(state, id, false)
        }
        Command::VolumeHeld { id, is_held } => {
            let held = volumes::hold(state, id, *is_held);
            adoption::after_hold(state, id);
            lost_volumes::end_per_node(state, id);
            replaced_data::after_hold(state, id, *is_held);
            volume_copies::after_replacement(state, id);
            held
        }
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
        } => one_offs::begin(state, caller, (deployment, service), wanted, attendant),
        Command::RunNow {
            deployment,
            service,
        } => one_offs::run_now(state, caller, deployment, service),
        Command::OneOffEnd {
            deployment,
            replica,
        } => one_offs::end(state, deployment, replica),
        Command::LoginFailed { .. } | Command::ImagePush { .. } | Command::ImagePrune => {
            Ok(Outcome::Done)
        }
        Command::Delete { deployment } => deploy::delete(state, identity, deployment),
        Command::Rollback { deployment, to } => {
            rollbacks::to_revision(state, caller, deployment, *to)
        }
        Command::Scale {
            deployment,
            service,
            replicas,
        } => deploy::scale(state, caller, deployment, service, *replicas),
        Command::Restart {
            deployment,
            service,
        } => deploy::restart(state, caller, deployment, service.as_ref()),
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
        Command::Once { command, .. } => run_basic(state, caller, command),
    }
}

fn is_state_change(before: &Observation, after: &Observation) -> bool {
    let what = |seen: &Observation| (seen.state, seen.generation, seen.container_id.clone());
    what(before) != what(after)
}

fn observe(state: &mut ClusterState, node: &NodeName, observations: &[Observed]) -> Applied {
    failed_runs::record(state, node, observations);
    // Record healthy revisions first, because these observations may report failures.
    let named: BTreeSet<_> = observations.iter().map(|seen| &seen.deployment).collect();
    for name in named {
        if let Some(deployment) = state.deployments.get_mut(name) {
            rollouts::record_healthy_revision(Arc::make_mut(deployment), Some(state.clock));
        }
    }
    for seen in observations {
        let Some(deployment) = state.deployments.get(&seen.deployment) else {
            continue;
        };
        let Some(replica) = deployment.replicas.get(&seen.replica) else {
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
        rollouts::settle_jobs(changed);
        releases::record_upgrade(state, changed, &replica);
        releases::record_late_job(changed, &before, &replica);
        state
            .deployments
            .insert(seen.deployment.clone(), deployment);
        volumes::record_unnamed(state, &replica);
        host_data::after_observation(state, &before, &replica);
        if seen.is_crash {
            crashes::record(state, &replica);
        }
    }
    Ok(Outcome::Done)
}
