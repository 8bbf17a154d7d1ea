//! Stores [`RestoreOptions`] under a reserved label of a transfer's volume.

use super::names::OPTIONS_LABEL;
use super::payload::{DecodeError, UnknownFields, decode, encode, payloads};
use crate::cluster::restore_options::RestoreOptions;
use crate::cluster::volume_copies::{Transfer, TransferKind};
use crate::manifest::spec::VolumeSpec;

payloads! {
    RestoreOptions, (0, 2), "the list of options for the restore";
}

impl RestoreOptions {
    /// Returns the options for one volume of a transfer. Unreadable ones waive no safeguard.
    pub fn of(transfer: &Transfer, volume: &VolumeSpec) -> Self {
        read(transfer, volume, UnknownFields::Ignore).unwrap_or_default()
    }

    /// Removes the stored options from a volume that is about to be created.
    pub fn strip(volume: &mut VolumeSpec) {
        volume.labels.remove(OPTIONS_LABEL);
    }

    pub(crate) fn store(&self, volume: &mut VolumeSpec) {
        Self::strip(volume);
        if *self != Self::default() {
            volume.labels.insert(OPTIONS_LABEL.to_owned(), encode(self));
        }
    }
}

/// Checks that this version supports the options of proposed transfers.
pub(super) fn check(transfers: &[Transfer]) -> Result<(), DecodeError> {
    for transfer in transfers {
        for volume in transfer.volumes.values() {
            read(transfer, volume, UnknownFields::Refuse)?;
        }
    }
    Ok(())
}

fn read(
    transfer: &Transfer,
    volume: &VolumeSpec,
    unknown: UnknownFields,
) -> Result<RestoreOptions, DecodeError> {
    match volume.labels.get(OPTIONS_LABEL) {
        Some(json) if transfer.kind == TransferKind::Restore => decode(json, unknown),
        _ => Ok(RestoreOptions::default()),
    }
}
