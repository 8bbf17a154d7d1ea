//! Checks that this node's volumes still exist and whose they are. See
//! `jaco_core::volumes::presence`.

mod contents;
mod disks;
mod generations;
mod witnesses;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;

use jaco_core::cluster::volume_copies::CopyFinding;
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::Disk;
use jaco_core::ports::volume_store::{LocalVolume, VolumeStore};
use jaco_core::volumes::OwnedVolume;
use jaco_core::volumes::ownership::owns;
use jaco_core::volumes::places::VolumePlace;
use jaco_core::volumes::presence::{
    Presence, VolumeLedger, assigned, is_incomplete, is_missing_on, is_mount_point, was_created,
};
use jaco_core::volumes::tasks::{IncomingVolume, incoming};
use parking_lot::Mutex;
use witnesses::Witnesses;

use super::durable_file::DurableFile;
use super::snapshot_store::StoreService;
use super::volume_locks::VolumeLocks;
use crate::member::LocalMember;

/// The file in the data directory that holds the ledger.
const LEDGER: &str = "seen-volumes.json";

pub(crate) struct VolumePresence {
    member: LocalMember,
    store: Arc<dyn VolumeStore>,
    locks: Arc<VolumeLocks>,
    ledger: DurableFile<VolumeLedger>,
    changes: Arc<Mutex<VolumeChanges>>,
    /// The volumes whose directories have been checked since their last container started.
    checked: Mutex<BTreeSet<String>>,
    /// The volumes whose directories have not been seen since a start or a copy failed.
    suspected: Mutex<BTreeSet<String>>,
    witnesses: Witnesses,
    /// The usage of the disks that volumes have for themselves.
    disks: Mutex<BTreeMap<String, Disk>>,
}

/// The volumes that the node itself is filling or removing. Docker's answers about them prove
/// nothing.
#[derive(Default)]
struct VolumeChanges {
    active: Vec<String>,
    /// The number of changes that have ended.
    ended: u64,
}

/// Marks a volume as changing until it is dropped.
pub(crate) struct VolumeChange {
    changes: Arc<Mutex<VolumeChanges>>,
    volume: String,
}

impl Drop for VolumeChange {
    fn drop(&mut self) {
        let mut changes = self.changes.lock();
        if let Some(at) = changes.active.iter().position(|name| *name == self.volume) {
            changes.active.swap_remove(at);
        }
        changes.ended += 1;
    }
}

impl VolumePresence {
    pub(crate) fn open(
        member: LocalMember,
        data_dir: &Path,
        store: Arc<dyn VolumeStore>,
        locks: Arc<VolumeLocks>,
        backups: Option<StoreService>,
    ) -> io::Result<Self> {
        Ok(Self {
            ledger: DurableFile::open(&member.files, data_dir.join(LEDGER))?,
            member,
            store,
            locks,
            changes: Arc::default(),
            checked: Mutex::default(),
            suspected: Mutex::default(),
            witnesses: Witnesses::new(backups),
            disks: Mutex::default(),
        })
    }

    /// Returns true if the volume exists, and belongs to that deployment.
    pub(crate) async fn is_owned(&self, id: &OwnedVolume) -> Result<bool, RuntimeError> {
        let presence = self.look_up(id).await?;
        Ok(owns(&self.member.state(), &self.member.name, id, presence))
    }

    /// Fails if a volume of this name has no labels, and the deployment has not adopted it.
    pub(crate) async fn check_adoption(&self, id: &OwnedVolume) -> Result<(), RuntimeError> {
        if self.look_up(id).await? == Presence::Unlabelled && !self.is_owned(id).await? {
            return Err(RuntimeError::VolumeNotOwned(id.1.clone()));
        }
        Ok(())
    }

    /// Returns the name of the first volume that has held data and is gone.
    pub(crate) async fn first_lost(
        &self,
        volumes: &[OwnedVolume],
    ) -> Result<Option<String>, RuntimeError> {
        for id in volumes {
            if self.is_lost(id).await? {
                return Ok(Some(id.1.clone()));
            }
        }
        Ok(None)
    }

    /// Returns true unless a volume that this node holds is gone or outdated. Unlike
    /// [`Self::first_lost`], this includes a volume that no service needs.
    pub(crate) async fn is_intact(&self, id: &OwnedVolume) -> Result<bool, RuntimeError> {
        if !assigned(&self.member.state(), &self.member.name).contains(id) {
            return Ok(true);
        }
        if self.is_lost(id).await? {
            return Ok(false);
        }

        let (presence, _) = self.look_inside(id).await?;
        Ok(self.ledger.read(|ledger| ledger.seen(id)) == Some(presence))
    }

    /// Lists the cluster's volumes, except for those that an unfinished transfer has created. An
    /// apply would take such a volume for existing data.
    pub(crate) async fn list_complete(&self) -> Result<Vec<LocalVolume>, RuntimeError> {
        // A volume can be claimed or discarded during the listing.
        let mut claims = self.locks.incoming.read(Clone::clone);
        let mut volumes = self.store.list(&self.member.cluster()).await?;
        claims.extend(self.locks.incoming.read(Clone::clone));

        let state = self.member.state();
        for (name, (owner, transfer)) in claims {
            if incoming(&state, &self.member.name, (&owner, &name), transfer)
                == IncomingVolume::Arrived
            {
                continue;
            }

            let labels = self.store.labels(&name).await?;
            if is_incomplete(labels.as_ref(), transfer) {
                volumes.retain(|volume| volume.name != name);
            }
        }
        Ok(volumes)
    }

    /// Includes the directories and marks of these volumes in their next check.
    pub(crate) fn distrust(&self, volumes: &[OwnedVolume]) {
        let mut checked = self.checked.lock();
        for (_, name) in volumes {
            checked.remove(name);
            self.witnesses.read_marks.lock().remove(name);
        }
    }

    /// Returns the first volume that is gone, also if only its files are.
    pub(crate) async fn first_without_data(
        &self,
        volumes: &[OwnedVolume],
    ) -> Result<Option<String>, RuntimeError> {
        for (_, name) in volumes {
            self.checked.lock().remove(name);
        }
        self.first_lost(volumes).await
    }

    /// Records that a start or a copy has failed on these volumes.
    pub(crate) fn suspect(&self, volumes: &[OwnedVolume]) {
        let names = volumes.iter().map(|(_, name)| name.clone());
        self.suspected.lock().extend(names);
    }

    /// Returns true if Docker lists a volume whose directory is gone. That check takes a helper
    /// container, so it is made only after a failure or a loss.
    pub(crate) async fn lacks_directory(&self, id: &OwnedVolume) -> Result<bool, RuntimeError> {
        let is_suspected = self.suspected.lock().contains(&id.1);
        let is_missing = is_missing_on(&self.member.state(), &self.member.name, id);
        if (is_suspected || is_missing) && !self.store.has_directory(&id.1).await? {
            return Ok(true);
        }

        self.suspected.lock().remove(&id.1);
        Ok(false)
    }

    /// Returns true if Docker has no volume of this name that the deployment could use.
    pub(crate) async fn is_absent(&self, id: &OwnedVolume) -> Result<bool, RuntimeError> {
        Ok(self.look_up(id).await? == Presence::Absent)
    }

    /// Returns true if `transfer` has created the volume that now has this name.
    pub(crate) async fn was_created(
        &self,
        volume: &str,
        transfer: u64,
    ) -> Result<bool, RuntimeError> {
        let labels = self.store.labels(volume).await?;
        Ok(labels.is_some_and(|labels| was_created(&labels, transfer)))
    }

    /// Returns true if a volume has held data and is gone. Reports its loss or its return.
    async fn is_lost(&self, id: &OwnedVolume) -> Result<bool, RuntimeError> {
        if Box::pin(self.ask_witnesses(id)).await? {
            return Ok(true);
        }

        let member = &self.member;
        let volume = id.1.as_str();
        let finding = loop {
            let ended = self.changes.lock().ended;
            let seen = self.ledger.read(|ledger| ledger.seen(id));
            let (presence, place) = self.look_inside(id).await?;

            let changes = self.changes.lock();
            if changes.active.iter().any(|name| name == volume) || self.locks.is_incoming(volume) {
                break None;
            }

            // Otherwise the answer may be older than the volume's creation or removal.
            if changes.ended == ended && self.ledger.read(|ledger| ledger.seen(id)) == seen {
                break self.record(id, presence, place.as_ref())?;
            }
        };

        if let Some(finding) = &finding {
            tracing::warn!(
                subsystem = "runtime",
                volume,
                ?finding,
                "volume changed outside JACO"
            );
            member.report_finding(id, finding).await;

            // The ledger must know of a loss before a restore can end it.
            self.update(|ledger| ledger.is_hidden(&member.state(), &member.name, id, None))?;
        }

        Ok(matches!(
            finding,
            Some(
                CopyFinding::VolumeMissing
                    | CopyFinding::PerNodeVolumeMissing
                    | CopyFinding::VolumeOutdated
            )
        ) || is_missing_on(&member.state(), &member.name, id))
    }

    /// Enters what Docker has shown into the ledger, and returns the finding, if there is one.
    fn record(
        &self,
        id: &OwnedVolume,
        presence: Presence,
        place: Option<&VolumePlace>,
    ) -> Result<Option<CopyFinding>, RuntimeError> {
        let state = self.member.state();
        let node = &self.member.name;

        self.update(|ledger| {
            if ledger.is_hidden(&state, node, id, place) {
                return ledger.observe(&state, node, id, Presence::Absent);
            }
            ledger.observe(&state, node, id, presence)
        })
    }

    fn update<T>(&self, change: impl FnOnce(&mut VolumeLedger) -> T) -> Result<T, RuntimeError> {
        self.ledger
            .update(change)
            .map_err(|error| RuntimeError::Refused(format!("cannot write {LEDGER}: {error}")))
    }

    /// Checks the volumes that the state assigns to this node, and those that others took over.
    pub(crate) async fn check_all(&self) -> Result<(), RuntimeError> {
        let state = self.member.state();
        let node = &self.member.name;
        self.update(|ledger| ledger.prune(&self.member.state(), node))?;

        let assigned = assigned(&state, node);
        if assigned.is_empty() && state.volume_copies.records.is_empty() {
            return Ok(());
        }

        let listed = self.store.list(&self.member.cluster()).await?;
        let labelled: BTreeSet<OwnedVolume> = listed
            .into_iter()
            .map(|volume| (volume.deployment, volume.name))
            .collect();

        let others = labelled.iter().filter(|id| !assigned.contains(id));
        for id in others.filter(|(owner, name)| state.volume_copies.record(owner, name).is_some()) {
            self.is_lost(id).await?;
        }

        for id in assigned {
            let is_known = self.ledger.read(|ledger| {
                ledger.seen(&id) == Some(Presence::Labelled) && !ledger.is_behind(&state, &id)
            });
            if !is_known
                || self.awaits_witnesses(&id)
                || !labelled.contains(&id)
                || is_missing_on(&state, node, &id)
            {
                self.is_lost(&id).await?;
            }
        }
        Ok(())
    }

    /// Suspends the checks of a volume that the node is about to fill or remove.
    pub(crate) fn begin_change(&self, volume: &str) -> VolumeChange {
        self.changes.lock().active.push(volume.to_owned());

        VolumeChange {
            changes: Arc::clone(&self.changes),
            volume: volume.to_owned(),
        }
    }

    /// Begins a deliberate removal, after which the absence of the volume is not a loss.
    pub(crate) fn begin_removal(&self, id: &OwnedVolume) -> Result<VolumeChange, RuntimeError> {
        let change = self.begin_change(&id.1);

        self.update(|ledger| ledger.forget(id))?;
        Ok(change)
    }

    /// Records that a transfer or an archive has replaced the data of a volume.
    pub(crate) fn mark_replaced(&self, id: &OwnedVolume) -> Result<(), RuntimeError> {
        let _change = self.begin_change(&id.1);
        self.update(|ledger| ledger.forget_contents(id))
    }

    /// Looks a volume up, and counts it as absent if its directory is gone or an empty mount point.
    async fn look_inside(
        &self,
        id: &OwnedVolume,
    ) -> Result<(Presence, Option<VolumePlace>), RuntimeError> {
        let labels = self.store.labels(&id.1).await?;
        let presence = Presence::of(labels.as_ref(), &self.member.cluster(), &id.0);
        let Some(labels) = labels.filter(|_| presence != Presence::Absent) else {
            return Ok((Presence::Absent, None));
        };

        let place = VolumePlace::of(&labels, self.store.own_disk(&id.1).await?);
        if self.is_empty_mount_point(id, &place).await? || self.lacks_directory(id).await? {
            return Ok((Presence::Absent, None));
        }
        Ok((presence, Some(place)))
    }

    /// Listing a directory takes a helper container, so a good result is remembered.
    async fn is_empty_mount_point(
        &self,
        id: &OwnedVolume,
        place: &VolumePlace,
    ) -> Result<bool, RuntimeError> {
        if self.ledger.read(|ledger| ledger.lacks_disk(&id.1, place)) {
            return Ok(self.store.empty_since(&id.1).await?.is_some());
        }

        if !self.checked.lock().contains(&id.1)
            && let Some(had_data_at) = self.ledger.read(|ledger| {
                ledger.files_known_until(&self.member.state(), &self.member.name, id)
            })
            && let Some(empty_since) = self.store.empty_since(&id.1).await?
            && is_mount_point(empty_since, had_data_at)
        {
            return Ok(true);
        }

        self.checked.lock().insert(id.1.clone());
        Ok(false)
    }

    async fn look_up(&self, (deployment, volume): &OwnedVolume) -> Result<Presence, RuntimeError> {
        let labels = self.store.labels(volume).await?;
        Ok(Presence::of(
            labels.as_ref(),
            &self.member.cluster(),
            deployment,
        ))
    }
}
