//! Checks that each copy which the state records exists, and that a group's copy shows one instant.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use jaco_core::cluster::ClusterState;
use jaco_core::cluster::volume_copies::VolumeSnapshot;
use jaco_core::time::Timestamp;
use jaco_daemon::identity::STANDBY_DIR;
use jaco_daemon::ports::FileSystem;

use super::data::{DataHistory, serial_in};
use super::rule::{Broken, hold};
use crate::fakes::{FakeFileSystem, FakeSnapshot};
use crate::sim::manifests::STORE_PATH;
use crate::sim::world::host::SimHost;

pub(crate) fn check(
    state: &ClusterState,
    hosts: &[Arc<SimHost>],
    store: &FakeFileSystem,
    data: &DataHistory,
) -> Result<(), Broken> {
    for (deployment, records) in &state.volume_copies.records {
        let mut instants: BTreeMap<(&str, Timestamp), u64> = BTreeMap::new();
        for (volume, record) in records {
            let standby = record.standby.as_ref().and_then(|copy| {
                let host = hosts.iter().find(|host| host.name == copy.node)?;
                Some((
                    "standby copy",
                    &*host.files,
                    SimHost::data_path(STANDBY_DIR),
                    &copy.snapshot,
                ))
            });
            let backup = record
                .backup
                .as_ref()
                .map(|snapshot| ("backup", store, PathBuf::from(STORE_PATH), snapshot));

            for (kind, files, root, VolumeSnapshot { id, at, .. }) in
                standby.into_iter().chain(backup)
            {
                let file = files.read(&root.join(format!("{deployment}/{volume}/snapshots/{id}")));
                let snapshot = file.ok().and_then(|file| FakeSnapshot::parse(id, &file));
                let snapshot = snapshot.ok_or_else(|| {
                    format!("missing copy: the {kind} {id:.8} of {volume} is gone")
                })?;

                // A restore of one volume separates the group until its next write.
                let serial = serial_in(&snapshot.data);
                let other = *instants.entry((kind, *at)).or_insert(serial);
                hold!(
                    other == serial || other.max(serial) <= data.rewound_at,
                    "torn copy: the {kind} of {deployment} has writes {other} and {serial}"
                );
            }
        }
    }
    Ok(())
}
