//! Recognizes a disk that returns after its volume was restored without it.
//!
//! A disk that is not mounted makes its volume missing, and an operator may restore the volume on
//! the same node. If the disk is mounted later, its old data has the volume's name again. A node
//! therefore remembers where each volume was before it went missing, and does not accept that place
//! once the volume has continued in another.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::manifest::labels::{FILLED_LABEL, TRANSFER_LABEL};
use crate::manifest::spec::VolumeSpec;

/// Distinguishes a volume that is created for an archive from earlier ones of its name.
pub fn mark_filled(volume: &mut VolumeSpec, index: u64) {
    volume
        .labels
        .insert(FILLED_LABEL.to_owned(), index.to_string());
}

/// The identity of a directory that has a volume's name on a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumePlace {
    /// The transfer or archive for which the volume was created. It changes with Docker's disk.
    origin: Option<String>,
    /// The disk that is mounted at the volume's directory.
    own_disk: Option<String>,
}

impl VolumePlace {
    /// Returns the place of a volume with these labels.
    pub fn of(labels: &BTreeMap<String, String>, own_disk: Option<String>) -> Self {
        let origin = labels.get(TRANSFER_LABEL).or(labels.get(FILLED_LABEL));

        Self {
            origin: origin.cloned(),
            own_disk,
        }
    }
}

/// The places of one volume on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PlaceHistory {
    current: VolumePlace,
    /// The place from which the volume vanished, before it continued in another.
    superseded: Option<VolumePlace>,
    /// True if the volume has been missing since it was last seen in use.
    was_missing: bool,
}

impl PlaceHistory {
    /// Returns true if the volume had a disk of its own, which is not at `place`.
    pub(super) fn lacks_disk(&self, place: &VolumePlace) -> bool {
        self.current.own_disk.is_some() && self.current.own_disk != place.own_disk
    }

    /// Records where a volume is, if it exists. Returns true if that place has outdated data.
    pub(super) fn is_outdated(&mut self, place: Option<&VolumePlace>, is_missing: bool) -> bool {
        self.was_missing |= is_missing;
        let Some(place) = place else {
            return false;
        };

        // The loss has ended, so the volume has returned to this place or was restored there.
        if self.was_missing && !is_missing {
            self.was_missing = false;
            if *place != self.current {
                self.superseded = Some(std::mem::replace(&mut self.current, place.clone()));
            }
        }

        let is_outdated = self.superseded.as_ref() == Some(place);
        if !is_outdated && !is_missing {
            self.current = place.clone();
        }
        is_outdated
    }
}
