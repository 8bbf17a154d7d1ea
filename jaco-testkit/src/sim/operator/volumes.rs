//! Moves, backs up, restores, imports and removes volumes.

use jaco_core::access::Caller;
use jaco_core::cluster::volumes::InstanceState;
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::error::Error;
use jaco_core::volumes::restores::RestoreRequest;
use jaco_core::volumes::snapshots::SnapshotChoice;
use jaco_core::volumes::{Wanted, transfers};

use super::client::Operator;
use crate::fakes::FakeArchive;
use crate::sim::checks::rule::{Broken, hold};

const IMPORTED: &str = "imported";
const ARCHIVE: &[u8] = b"an archive of four chunks";

pub(crate) fn data_volume(deployment: &str) -> Wanted {
    Wanted {
        deployment: deployment.into(),
        key: "data".to_owned(),
        node: None,
    }
}

impl Operator {
    pub(crate) async fn handle_volume(&self, deployment: &str) -> Result<(), Error> {
        let state = self.cluster.state();
        let wanted = data_volume(deployment);
        let everything = Wanted {
            key: String::new(),
            ..wanted.clone()
        };

        let step = match self.cluster.dice.below(9) {
            0 | 1 => transfers::plan_backup(&state, &everything),
            2 | 3 if deployment == "db" => return self.restore(wanted).await,
            4 => transfers::plan_promotion(&state, &wanted),
            5 | 6 => transfers::plan_cancel(&state, &wanted),
            _ => transfers::plan_move(&state, &wanted),
        };
        let step = step.or_else(|_| transfers::plan_move(&state, &wanted))?;
        self.write(self.admin(), Command::VolumeCopies(step)).await
    }

    /// Fills a new volume from an archive.
    pub(crate) async fn import(&self) -> Result<(), Error> {
        let wanted = Wanted {
            deployment: IMPORTED.into(),
            key: format!("v{}", self.next_number()),
            node: Some(self.any_host().name.clone()),
        };
        let archive = Box::new(FakeArchive(
            ARCHIVE.chunks(7).map(|chunk| Ok(chunk.to_vec())).collect(),
        ));
        let admin = self.admin();

        let row = self
            .call(self.any_host(), |api| async move {
                api.fill_volume(&admin, &wanted, archive).await
            })
            .await?;
        self.cluster.checks.count("imports");
        self.imports.lock().insert(row.engine_name, row.node);
        Ok(())
    }

    /// Checks that each acknowledged import is complete, and that no other is partial.
    pub(crate) fn check_imports(&self) -> Result<(), Broken> {
        for host in &self.cluster.hosts {
            let disk = &host.machine.runtime.volumes;
            for (name, _) in self
                .imports
                .lock()
                .iter()
                .filter(|(_, node)| **node == host.name)
            {
                hold!(
                    disk.data(name).as_deref() == Some(ARCHIVE),
                    "the import of {name} is lost"
                );
            }
            for name in disk.names().iter().filter(|name| name.contains(IMPORTED)) {
                let data = disk.data(name).unwrap_or_default();
                hold!(
                    data.is_empty() || data == ARCHIVE,
                    "the import of {name} is partial"
                );
            }
        }
        Ok(())
    }

    /// Recovers lost volumes, and removes those that were set aside.
    pub(crate) async fn repair_volumes(&self, state: &ClusterState) {
        for deployment in state.volumes.keys() {
            for (name, record) in state.managed_volumes(deployment) {
                let key = record
                    .key
                    .trim_start_matches(&format!("jaco_{deployment}_"));
                let wanted = |node| Wanted {
                    deployment: deployment.clone(),
                    key: key.to_owned(),
                    node,
                };

                for node in record.nodes_in(InstanceState::SetAside) {
                    let _ = self
                        .remove_volume(self.admin(), wanted(Some(node.clone())))
                        .await;
                }
                let _ = self.recover(name, wanted(None)).await;
            }
        }
    }

    pub(crate) async fn remove_volume(&self, caller: Caller, wanted: Wanted) -> Result<(), Error> {
        self.call(self.any_host(), |api| async move {
            api.remove_volume(&caller, &wanted).await.map(drop)
        })
        .await
    }

    /// Follows the advice for a volume, if that is lost.
    async fn recover(&self, name: &str, wanted: Wanted) -> Result<(), Error> {
        let state = self.cluster.state();
        let copies = &state.volume_copies;
        if state.loss(&wanted.deployment, name).is_none()
            || copies.transfer(&wanted.deployment, name).is_some()
        {
            return Ok(());
        }
        let record = copies.record(&wanted.deployment, name);

        if let Ok(step) = transfers::plan_promotion(&state, &wanted) {
            self.write(self.admin(), Command::VolumeCopies(step)).await
        } else if record.is_some_and(|record| record.backup.is_some()) {
            self.restore(wanted).await
        } else {
            self.cluster
                .checks
                .data
                .lock()
                .accept_loss(wanted.deployment.as_str(), name);

            // The older volumes of other nodes must go first.
            for node in state.nodes.keys() {
                let older = Wanted {
                    node: Some(node.clone()),
                    ..wanted.clone()
                };
                let _ = self.remove_volume(self.admin(), older).await;
            }
            self.remove_volume(self.admin(), wanted).await
        }
    }

    async fn restore(&self, wanted: Wanted) -> Result<(), Error> {
        let admin = self.admin();
        let request = RestoreRequest::new(wanted, SnapshotChoice::Latest);
        self.call(self.any_host(), |api| async move {
            api.restore_from_store(&admin, &request).await.map(drop)
        })
        .await
    }
}
