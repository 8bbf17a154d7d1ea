//! Forms the cluster, and removes and adds its hosts.

use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::backup::destination::Destination;
use jaco_core::error::Error;
use jaco_core::ports::Mesh;
use jaco_core::ports::control_plane::{JoinRequest, JoinTokenRequest};
use jaco_core::volumes::store::StoreRequest;
use jaco_core::volumes::transfers::plan_cancel;
use jaco_daemon::ports::FileSystem;
use tokio::time::sleep;

use super::client::{Operator, RETRY_AFTER};
use super::volumes::data_volume;
use crate::sim::convergence;
use crate::sim::manifests::{FOREIGN_VOLUME, STORE_PATH};
use crate::sim::world::host::SimHost;

/// The time for which a removed node waits for a dead engine. It then asks the operator to remove
/// its containers.
const CLEAN_UP_LIMIT: Duration = Duration::from_secs(29);

impl Operator {
    /// Forms a cluster of all hosts, with a store and the first version of each deployment.
    pub(crate) async fn form(&self) -> Result<(), Error> {
        self.form_members().await?;

        let first = &self.cluster.hosts[0];
        let admin = self.admin();
        let store = StoreRequest::new(
            Destination::Directory(STORE_PATH.to_owned()),
            String::new().into(),
        );
        self.call(
            first,
            |api| async move { api.set_store(&admin, store).await },
        )
        .await?;
        self.issue_tenant_token().await?;

        for name in &self.deployments {
            self.update(name, None).await?;
        }
        Ok(())
    }

    /// Forms an empty cluster of all hosts.
    pub(crate) async fn form_members(&self) -> Result<(), Error> {
        let cluster = &self.cluster;
        let first = &cluster.hosts[0];
        let created = self
            .call(first, |api| async move {
                api.form("simulated".to_owned()).await
            })
            .await?;
        let _ = self.admin_token.set(created.token.to_string());

        for host in &cluster.hosts[1..] {
            self.join(host, first).await?;
        }
        while convergence::check_members(cluster, &cluster.state()).is_err() {
            sleep(RETRY_AFTER).await;
        }

        Ok(())
    }

    /// Removes a host by force, waits until it has cleaned up, and adds it again with empty disks.
    pub(crate) async fn replace(&self, host: &SimHost) {
        let cluster = &self.cluster;
        let Ok(_only) = self.replacing.try_lock() else {
            return;
        };
        // Removing a second voter before the first is replaced can lose the majority.
        if !convergence::has_all_voters(cluster, &cluster.state()) {
            return;
        }

        let member = || {
            cluster
                .state()
                .nodes
                .get(&host.name)
                .map(|node| node.member)
        };
        let old = member();
        loop {
            host.disturb(RETRY_AFTER);
            let has_identity = host.files.read(&SimHost::data_path("node.json")).is_ok();
            match (member(), has_identity) {
                (Some(id), true) if Some(id) != old => break,
                // This is the old member, or an attempt to join that was interrupted.
                (Some(_), _) => {
                    let command = Command::NodeRemove {
                        node: host.name.clone(),
                        force: true,
                        is_compromised: false,
                    };
                    let _ = self.write(self.admin(), command).await;
                    if cluster.dice.one_in(3)
                        && let Ok(step) = plan_cancel(&cluster.state(), &data_volume("db"))
                    {
                        let _ = self.write(self.admin(), Command::VolumeCopies(step)).await;
                    }
                }
                (None, true) => {}
                (None, false) => {
                    self.erase_engine(host).await;
                    let _ = self.join(host, self.any_host()).await;
                }
            }
            sleep(RETRY_AFTER).await;
        }

        // A host that is removed before it has the list of members cannot learn of its removal.
        while !cluster.group.lock().has_saved_members(host) {
            sleep(RETRY_AFTER).await;
        }
        cluster.checks.count("replaced hosts");
    }

    async fn join(&self, host: &SimHost, peer: &SimHost) -> Result<(), Error> {
        let admin = self.admin();
        let invitation = JoinTokenRequest {
            node: None,
            sans: Vec::new(),
            ttl: Duration::from_secs(600),
        };
        let issued = self
            .call(
                peer,
                |api| async move { api.invite(&admin, invitation).await },
            )
            .await?;

        let request = JoinRequest {
            peer: issued.peer,
            token: issued.token,
            ca_cert: None,
        };
        self.call(host, |api| async move { api.join(request).await })
            .await
    }

    async fn erase_engine(&self, host: &SimHost) {
        let runtime = &host.machine.runtime;
        if host.faults.lock().engine_downtime >= CLEAN_UP_LIMIT {
            host.kill_containers();
        }
        if let Some(container) = runtime.processes().values().next() {
            self.cluster.checks.require(Err(format!(
                "no owner: {} runs on {} after its removal",
                container.name, host.name
            )));
        }

        if host.machine.network.observe().await != Ok(Vec::new()) {
            self.cluster.checks.require(Err(format!(
                "no owner: {} keeps its mesh after its removal",
                host.name
            )));
        }

        for name in runtime
            .volumes
            .names()
            .iter()
            .filter(|name| *name != FOREIGN_VOLUME)
        {
            runtime.volumes.destroy(name);
        }
        self.imports.lock().retain(|_, node| *node != host.name);
    }
}
