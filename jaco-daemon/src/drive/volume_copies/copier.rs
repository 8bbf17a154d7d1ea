//! The services that the tasks of the copy driver share.

use std::sync::{Arc, Weak};

use jaco_core::ports::NodeApi;
use jaco_core::ports::node_api::Dial;
use jaco_core::ports::volume_copies::{VolumeHelpers, WorkerMounts};
use jaco_core::ports::volume_guard::VolumeGuard;
use parking_lot::Mutex;

use super::idle_workers::IdleWorkers;
use super::overdue::OverdueCommands;
use super::slots::WorkerSlots;
use crate::member::LocalMember;
use crate::services::blobs::BlobService;
use crate::services::image_copies::ImageCopies;
use crate::services::images::ImageService;
use crate::services::repositories::NodeRepositories;
use crate::services::snapshot_store::StoreService;
use crate::services::volume_locks::VolumeLocks;
use crate::services::volumes::VolumeService;

/// The services needed to copy volumes.
pub(crate) struct Copier {
    pub(crate) member: LocalMember,
    pub(crate) store: StoreService,
    pub(crate) images: Arc<ImageService>,
    pub(crate) image_copies: ImageCopies,
    pub(crate) helpers: Arc<dyn VolumeHelpers>,
    pub(crate) guard: Arc<dyn VolumeGuard>,
    pub(crate) volumes: Arc<VolumeService>,
    pub(crate) locks: Arc<VolumeLocks>,
    pub(crate) repositories: Arc<NodeRepositories>,
    pub(crate) blobs: Arc<BlobService>,
    pub(crate) node: Arc<dyn NodeApi>,
    pub(crate) dial: Dial<dyn NodeApi>,
    pub(crate) slots: WorkerSlots,
    pub(crate) idle_workers: IdleWorkers,
    pub(crate) overdue: OverdueCommands,
    /// The mounts of the workers that are starting, and may create their volumes.
    pub(crate) creating: Mutex<Vec<Weak<WorkerMounts>>>,
}
