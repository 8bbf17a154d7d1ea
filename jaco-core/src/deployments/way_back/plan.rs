//! The effects of going back, which are shown before it begins.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::rotations::rotated_services;
use super::target::{ResolvedRollback, RestoredRelease, resolve};
use crate::cluster::ClusterState;
use crate::cluster::deployment::{Deployment, RevisionCause};
use crate::cluster::queries::expected_revision;
use crate::cluster::queries::kept_data::keeps_data;
use crate::cluster::queries::lost_volumes::is_missing;
use crate::cluster::volume_copies::Transfer;
use crate::cluster::way_back::{RollbackOrder, RollbackTarget};
use crate::deployments::previews::parent_notices;
use crate::deployments::view::changes::{Change, changes};
use crate::error::Error;
use crate::hash::sha256_hex;
use crate::id::{DeploymentName, NodeName, ServiceName};
use crate::images::PinnedImage;
use crate::manifest::annotations::SourceCommit;
pub use crate::manifest::kept::KeptValue;
use crate::manifest::managed_volumes::of_service;
use crate::manifest::spec::DeploymentSpec;
use crate::notice::Notice;
use crate::status::variables::outdated_notice;
use crate::time::Timestamp;
use crate::volumes::decide::migrations;

/// The output of `jaco rollback --dry-run` and `jaco backup restore --dry-run`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RollbackPlan {
    pub deployment: DeploymentName,
    /// A value that changes with the plan. A request with an outdated one is refused.
    pub id: String,
    /// The revision that is current, or 0.
    pub from: u64,
    /// The revision to restore, or 0 for a backup.
    pub to: u64,
    pub from_release: u64,
    pub to_release: u64,
    /// The time at which the restored release was applied or backed up.
    pub applied_at: Timestamp,
    pub commit: Option<SourceCommit>,
    pub changes: Vec<Change>,
    pub images: Vec<ImageSwap>,
    /// The volumes whose data is replaced.
    pub volumes: Vec<VolumeSwap>,
    /// The current values that stay, although the restored release had others.
    pub kept: Vec<KeptValue>,
    /// The current values that go back, because the request asks for the old ones.
    pub reverted: Vec<KeptValue>,
    pub notices: Vec<Notice>,
}

/// A service that gets another image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageSwap {
    pub service: ServiceName,
    pub from: PinnedImage,
    pub to: PinnedImage,
}

/// A volume that gets other data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VolumeSwap {
    pub volume: String,
    pub node: NodeName,
    /// The time of the data that it gets, or `None` if it starts empty. Later writes leave it.
    pub data_at: Option<Timestamp>,
    /// The deployment whose backup it gets, if that is another one.
    pub origin: Option<DeploymentName>,
    /// The size of its last backup, in bytes.
    pub bytes: Option<u64>,
    pub newer_data: NewerData,
}

/// The place of the data that a restore replaces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum NewerData {
    /// It becomes a snapshot in the store.
    Saved,
    /// It is deleted, as the request asks.
    Deleted,
    /// It stays on this node, which is down.
    SetAside(NodeName),
    /// No node has any.
    Absent,
}

/// Describes an order. `use_cases::way_back::plan` also checks that it would be accepted.
///
/// # Errors
///
/// `deployment_not_found`, `no_previous_revision` with the revisions to choose from, or
/// `validation_failed` if the release cannot keep the current protection.
pub fn describe(state: &ClusterState, order: &RollbackOrder) -> Result<RollbackPlan, Error> {
    let name = &order.deployment;
    let resolved = resolve(state, order)?;
    let running = state.deployments.get(name).filter(|found| !found.deleting);
    let transfers = resolved.transfers.iter();

    let mut plan = RollbackPlan {
        deployment: name.clone(),
        id: id(state, name, &resolved),
        from: expected_revision::current(state, name),
        to: 0,
        from_release: running.map_or(0, |running| running.release().release),
        to_release: 0,
        applied_at: order.saved_release().map_or(state.clock, |saved| saved.at),
        commit: None,
        changes: Vec::new(),
        images: Vec::new(),
        volumes: transfers
            .flat_map(|transfer| swaps(state, transfer))
            .collect(),
        kept: Vec::new(),
        reverted: Vec::new(),
        notices: Vec::new(),
    };

    let rotated = running.and_then(|running| rotated_services(state, running, order, &resolved));
    if let Some(rotated) = rotated.filter(|rotated| !rotated.is_empty()) {
        let services = Vec::from_iter(rotated.iter().map(ServiceName::as_str)).join(", ");
        plan.notices.push(Notice::NewerSecrets { services });
    }

    let Some(release) = &resolved.release else {
        plan.notices
            .extend(repeated_migrations(state, name, &resolved.transfers));
        return Ok(plan);
    };
    let spec = &release.files.spec;

    plan.commit.clone_from(&release.files.bundle.facts.commit);
    plan.changes = changes(running.map(|running| running.spec().as_ref()), spec);
    plan.kept.extend(release.files.kept.iter().cloned());
    plan.reverted.extend(release.reverted.iter().cloned());

    if let Some(running) = running {
        add_release(&mut plan, state, running, release);
    } else if order.target == RollbackTarget::Deleted {
        plan.notices = of_undelete(state, &*state.deleted(name)?);
    }
    plan.notices.extend(parent_notices(state, spec));
    Ok(plan)
}

/// Returns the ID of a plan. It covers all that the plan shows, and the transfers in progress.
pub(super) fn id(
    state: &ClusterState,
    name: &DeploymentName,
    resolved: &ResolvedRollback,
) -> String {
    let release = resolved.release.as_ref();
    let release = release.map(|release| (&release.cause, &release.files.kept, &release.reverted));

    let transfers = resolved.transfers.iter().map(|transfer| {
        let volumes = Vec::from_iter(transfer.names());
        (volumes, &transfer.snapshots, &transfer.from, &transfer.to)
    });
    let running = state.volume_copies.transfers.iter();
    let running = running.filter_map(|(id, transfer)| (transfer.deployment == *name).then_some(id));

    let facts = serde_json::json!([
        expected_revision::current(state, name),
        release,
        Vec::from_iter(transfers),
        Vec::from_iter(running),
    ]);
    format!("{:.16}", sha256_hex(facts.to_string().as_bytes()))
}

fn swaps<'a>(
    state: &'a ClusterState,
    transfer: &'a Transfer,
) -> impl Iterator<Item = VolumeSwap> + 'a {
    transfer.volumes.iter().map(|(key, volume)| {
        let name = &volume.engine_name;
        let record = state.volume_copies.record(&transfer.deployment, name);
        let is_restored = transfer.snapshots.contains_key(name);

        let newer_data = match &transfer.from {
            None => NewerData::Absent,
            Some(_) if is_missing(state, &transfer.deployment, name) => NewerData::Absent,
            Some(node) if !transfer.is_in_place() => NewerData::SetAside(node.clone()),
            Some(_) if transfer.options.skips_save => NewerData::Deleted,
            Some(_) => NewerData::Saved,
        };

        VolumeSwap {
            volume: key.clone(),
            node: transfer.to.clone(),
            data_at: transfer.data_at.filter(|_| is_restored),
            origin: transfer.origin.clone(),
            bytes: record.and_then(|record| Some(record.backup.as_ref()?.bytes)),
            newer_data,
        }
    })
}

/// Returns a notice for each migration of the running release that restored data lacks.
fn repeated_migrations(
    state: &ClusterState,
    name: &DeploymentName,
    transfers: &[Transfer],
) -> Vec<Notice> {
    let mut restored = state.clone();
    for transfer in transfers
        .iter()
        .filter(|transfer| transfer.origin.is_none())
    {
        migrations::take_marks(&mut restored, transfer);
    }

    let Some((before, after)) = state
        .deployments
        .get(name)
        .zip(restored.deployments.get(name))
    else {
        return Vec::new();
    };
    let spec = before.spec();
    spec.services
        .iter()
        .filter(|(name, service)| !service.pre_start.is_empty() || spec.is_migration_job(name))
        .filter(|(name, _)| before.has_migration(name) && !after.has_migration(name))
        .map(|(name, _)| Notice::MigrationRepeats {
            service: name.clone(),
        })
        .collect()
}

/// Adds the differences between the running release and the restored one.
fn add_release(
    plan: &mut RollbackPlan,
    state: &ClusterState,
    running: &Deployment,
    release: &RestoredRelease,
) {
    let spec = &release.files.spec;
    let has_data = !plan.volumes.is_empty();

    if let RevisionCause::Rollback(to) = release.cause {
        let target = &running.revisions[&to];
        plan.to = to;
        plan.to_release = target.release.release;
        plan.applied_at = running.revisions.get(&plan.to_release).unwrap_or(target).at;
        plan.notices
            .extend(choice_notice(running, plan.to_release, has_data));

        if has_data {
            plan.notices.extend(unsaved_volumes(spec, &plan.volumes));
        }
    }

    for (service, restored) in &spec.services {
        let Some(current) = running.spec().services.get(service) else {
            continue;
        };
        if current.container.pinned() == restored.container.pinned() {
            continue;
        }

        plan.images.push(ImageSwap {
            service: service.clone(),
            from: current.container.pinned(),
            to: restored.container.pinned(),
        });
        if !has_data && keeps_data(state, &running.name, current) {
            let service = service.clone();
            plan.notices.push(Notice::NewerData { service });
        }
    }

    let bundle = &release.files.bundle;
    plan.notices
        .extend(outdated_notice(state, &running.name, bundle));
}

/// Returns a warning if the target is not the release that served before the current one.
fn choice_notice(deployment: &Deployment, release: u64, has_data: bool) -> Option<Notice> {
    let current = deployment.release();

    if release == current.release {
        (!has_data).then_some(Notice::SameRelease)
    } else if !deployment.served_releases().contains_key(&release) {
        Some(Notice::ReleaseNeverServed { release })
    } else if release > current.release {
        Some(Notice::NewerRelease { release })
    } else {
        let skipped = current
            .earlier_code
            .filter(|previous| *previous > release)?;
        Some(Notice::ReleaseSkipped { skipped })
    }
}

fn unsaved_volumes(spec: &DeploymentSpec, restored: &[VolumeSwap]) -> Vec<Notice> {
    let keys = spec.volumes.keys();

    keys.filter(|key| restored.iter().all(|swap| swap.volume != **key))
        .map(|key| Notice::VolumeNotRestored { key: key.clone() })
        .collect()
}

fn of_undelete(state: &ClusterState, deleted: &Deployment) -> Vec<Notice> {
    let name = &deleted.name;
    let restored = deleted.revision_to_undelete();
    let mut notices = Vec::from_iter(outdated_notice(state, name, &restored.bundle));

    if deleted.maintenance.is_some() {
        notices.push(Notice::StaysUnderMaintenance { name: name.clone() });
    }

    let services = restored.spec.services.values();
    let volumes = services.flat_map(|service| of_service(&restored.spec, service));
    for volume in volumes.filter(|volume| state.holders(name, volume).next().is_none()) {
        let notice = Notice::VolumeGone {
            volume: volume.to_owned(),
        };
        if !notices.contains(&notice) {
            notices.push(notice);
        }
    }
    notices
}
