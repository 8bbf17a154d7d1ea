//! Tracks the marks and receipts that have been read, and finds the receipt of a volume.

use std::collections::BTreeSet;

use jaco_core::cluster::volume_copies::VolumeSnapshot;
use jaco_core::volumes::OwnedVolume;
use jaco_core::volumes::backups::ExpectedRepository;
use parking_lot::Mutex;

use crate::services::copy_error::CopyError;
use crate::services::snapshot_store::StoreService;
use crate::services::store_files::StoreFiles;

/// The sources of generations besides the ledger and the state.
pub(super) struct Witnesses {
    /// `None` in a daemon that starts no containers.
    pub(super) store: Option<StoreService>,
    /// The volumes whose marks have been read since their last container started.
    pub(super) read_marks: Mutex<BTreeSet<String>>,
    /// The volumes of whose receipts the state is known to be aware.
    pub(super) read_receipts: Mutex<BTreeSet<String>>,
}

impl Witnesses {
    pub(super) fn new(store: Option<StoreService>) -> Self {
        Self {
            store,
            read_marks: Mutex::default(),
            read_receipts: Mutex::default(),
        }
    }

    pub(super) fn know(&self, volume: &str) -> bool {
        self.read_marks.lock().contains(volume) && self.read_receipts.lock().contains(volume)
    }
}

pub(super) async fn last_receipt(
    store: &StoreService,
    id: &OwnedVolume,
) -> Result<Option<VolumeSnapshot>, CopyError> {
    let state = store.member.state();
    if ExpectedRepository::of(&state, id) != ExpectedRepository::Existing {
        return Ok(None);
    }

    let states = store.states()?;
    for epoch in state.comparable_epochs() {
        if let Some(receipt) = states.receipt(&epoch, id).await? {
            return Ok(Some(receipt));
        }
    }

    StoreFiles(&*states.files)
        .require_mounted(&store.member)
        .await?;
    Ok(None)
}
