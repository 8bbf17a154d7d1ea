use super::names::OPTIONS_LABEL;
use super::payload::{DecodeError, UnknownFields, decode, encode, payloads};
use crate::v3::cluster::restore_options::RestoreOptions;
use crate::v3::cluster::volume_copies::{Transfer, TransferKind};
use crate::v3::manifest::spec::VolumeSpec;

payloads! {
    RestoreOptions, (0, 2), "the list of options for the restore";
}

impl RestoreOptions {
    pub fn of(transfer: &Transfer, volume: &VolumeSpec) -> Self {
        read(transfer, volume, UnknownFields::Ignore).unwrap_or_default()
    }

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
