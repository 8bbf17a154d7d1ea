//! API calls that list a store, and bring a cluster back from it.

use std::time::Duration;

use futures::future::join_all;
use jaco_core::access::Caller;
use jaco_core::cluster::ClusterState;
use jaco_core::cluster::backup::catalog::{self, SavedState};
use jaco_core::cluster::backup::destination::{Destination, SECRET_KEY};
use jaco_core::cluster::volume_copies::{STORE_PASSWORD, SnapshotStore};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::hash::hex;
use jaco_core::id::DeploymentName;
use jaco_core::members::restore::reseal_all;
use jaco_core::notice::Notice;
use jaco_core::ports::control_plane::StateCalls;
use jaco_core::secret::Secret;
use jaco_core::use_cases::recovery;
use jaco_core::volumes::cluster_restore::RestoreOrder;
use jaco_core::volumes::store::{StoreContents, StoreRequest};
use jaco_core::volumes::view::recovery::{ClusterRestore, StoreListing};
use tokio::time::timeout;

use super::LocalControlPlane;
use super::active_member::ActiveMember;
use crate::ports::BackupError;
use crate::services::copy_error::CopyError;
use crate::services::state_store::{STATES_FOLDER, StateStore};
use crate::services::store_files::StoreFiles;

/// A former member that accepts a connection within this time is not lost.
const PEER_TIMEOUT: Duration = Duration::from_secs(1);
impl LocalControlPlane {
    pub(super) async fn restore_everything(
        &self,
        caller: &Caller,
        order: &RestoreOrder,
    ) -> Result<ClusterRestore, Error> {
        let membership = self.require_member()?;
        let _guard = self.changing.lock().await;
        // The steps are safe to repeat, and one write ID cannot name them all.
        let caller = Caller {
            write_id: None,
            ..caller.clone()
        };

        let (destination, password) = membership.accept_store(order.store.clone())?;
        let store = membership.open_states(&destination, &password).await?;
        let (all, damaged) = store.list_all().await?;
        let mut notices = Vec::from_iter(damaged.iter().map(|path| Notice::StateUnreadable {
            path: path.to_string(),
        }));

        let own = self.state(true).await?;
        if !recovery::is_imported(&own, &all, order)? {
            let saved = catalog::choose(&all, &order.epoch, order.at)?;
            let state = membership.download(&store, saved).await?;
            if !order.is_drill {
                self.require_lost(&state, &own).await?;
            }
            membership
                .blobs
                .replicate(&own, Vec::from_iter(saved.blobs.clone()))
                .await?;

            let setting = SnapshotStore {
                destination,
                password_sealed: hex(&membership.sealer.seal(STORE_PASSWORD, password.as_bytes())),
            };
            let (command, of_import) =
                recovery::import_command(saved, state, setting, order, self.ports.clock.now())?;
            membership.write(&caller, command).await?;
            notices.extend(of_import);
        }

        let mut restore = recovery::restore_data(self, &caller, order)
            .await
            .map_err(Error::after_change)?;
        restore.notices.splice(..0, notices);
        Ok(restore)
    }

    /// Fails if a member of the saved cluster responds. A new host may have its address.
    async fn require_lost(&self, saved: &ClusterState, own: &ClusterState) -> Result<(), Error> {
        let mut probes = Vec::new();
        for former in saved.nodes.values() {
            if own
                .nodes
                .values()
                .all(|node| node.api_address != former.api_address)
            {
                probes.push(async move {
                    let connected =
                        timeout(PEER_TIMEOUT, self.ports.host.connect(&former.api_address)).await;
                    matches!(connected, Ok(Ok(_))).then(|| former.name.to_string())
                });
            }
        }

        let names: Vec<String> = join_all(probes).await.into_iter().flatten().collect();
        if names.is_empty() {
            return Ok(());
        }
        let message = format!(
            "members of the saved cluster still respond: {}; shut them down, or pass --drill",
            names.join(", ")
        );
        Err(Error::invalid("members", message))
    }
}

impl ActiveMember {
    pub(super) async fn list_store(
        &self,
        request: Option<StoreRequest>,
    ) -> Result<StoreListing, Error> {
        let (destination, password) = match request {
            Some(request) => self.accept_store(request)?,
            None => self.store.current()?,
        };
        let store = self.store.states_at(&destination, &password)?;
        let mut listing = StoreListing::of(&store.list_all().await?.0);

        let mut folders = StoreFiles(&*store.files).folders("").await?;
        folders.retain(|name| name != STATES_FOLDER);
        for name in folders {
            let name = DeploymentName::new(name);
            let repositories = self.store.open_at(&destination, &password, &name)?;
            match self.store.snapshots_in(&repositories).await {
                // Clusters with different passwords can share a store.
                Err(CopyError::WrongPassword(_)) if !listing.epochs.is_empty() => {}
                history => drop(listing.backups.insert(name, history?)),
            }
        }

        if listing == StoreListing::default() && store.contents().await? == StoreContents::Locked {
            return Err(wrong_password(&destination));
        }
        Ok(listing)
    }

    /// Validates a store that a client has named, and encrypts its secret key.
    fn accept_store(&self, mut request: StoreRequest) -> Result<(Destination, Secret), Error> {
        let password = request.password.unwrap_or_else(|| String::new().into());
        SnapshotStore::check(&request.destination, Some(&password))?;

        if let Destination::Bucket(bucket) = &mut request.destination {
            bucket.secret_key_sealed =
                hex(&self.sealer.seal(SECRET_KEY, request.secret_key.as_bytes()));
        }
        Ok((request.destination, password))
    }

    async fn open_states(
        &self,
        destination: &Destination,
        password: &str,
    ) -> Result<StateStore, Error> {
        let store = self.store.states_at(destination, password)?;

        match store.contents().await? {
            StoreContents::Readable => Ok(store),
            StoreContents::Locked => Err(wrong_password(destination)),
            _ => {
                let message = format!(
                    "{} sees no saved cluster in {destination}; mount the store, or use \
                     `jaco backup restore` for backups from before JACO 0.3",
                    self.member.name
                );
                Err(Error::new(ErrorCode::BackupInvalid, message))
            }
        }
    }

    /// Stores the blobs of a saved state on this node, and returns it with this cluster's key.
    async fn download(
        &self,
        store: &StateStore,
        saved: &SavedState,
    ) -> Result<ClusterState, CopyError> {
        jaco_upgrade::check_archive(&saved.meta)?;

        let mut json = Vec::new();
        for hash in &saved.state {
            json.extend(store.read(&store.chunk_path(&saved.epoch, hash)).await?);
        }
        for hash in &saved.blobs {
            let bytes = store.read(&store.chunk_path(&saved.epoch, hash)).await?;
            self.blobs.store.put(bytes).await?;
        }

        let mut state = jaco_upgrade::read_state(&json)
            .map_err(|error| Error::new(ErrorCode::BackupInvalid, error.to_string()))?;
        reseal_all(&mut state, |name, sealed| {
            store
                .sealer
                .open_hex(name, sealed)
                .map(|plain| self.sealer.seal(name, &plain))
        })
        .map_err(BackupError::from)?;
        Ok(state)
    }
}

fn wrong_password(destination: &Destination) -> Error {
    Error::invalid(
        "password",
        format!("this password does not open the backups in {destination}"),
    )
}
