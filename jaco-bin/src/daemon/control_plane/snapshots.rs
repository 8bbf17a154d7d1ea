//! API calls that set the store for backups of volumes, and restore from it.

use std::collections::BTreeMap;

use jaco_core::access::Caller;
use jaco_core::cluster::Command;
use jaco_core::cluster::backup::destination::{Destination, SECRET_KEY};
use jaco_core::cluster::volume_copies::{CopyStep, STORE_PASSWORD, SnapshotStore};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::hash::hex;
use jaco_core::id::DeploymentName;
use jaco_core::ports::Ids;
use jaco_core::ports::control_plane::{DeployOptions, DeploymentCalls, StateCalls, VolumeCalls};
use jaco_core::secret::Secret;
use jaco_core::volumes::snapshots::SnapshotChoice;
use jaco_core::volumes::{Wanted, transfers};

use super::Daemon;
use super::deployments::parsed;
use crate::daemon::services::snapshot_store::CopyError;
use crate::daemon::wiring::SystemIds;

impl From<CopyError> for Error {
    fn from(error: CopyError) -> Self {
        match error {
            CopyError::Refused(error) => error,
            CopyError::Engine(_) => Self::new(ErrorCode::DockerError, error.to_string()),
            _ => Self::new(
                ErrorCode::VolumeCopyFailed,
                format!("cannot read the store: {error}"),
            ),
        }
    }
}

impl Daemon {
    pub(super) async fn set_store(
        &self,
        caller: &Caller,
        mut destination: Destination,
        secret_key: &Secret,
        password: Option<Secret>,
    ) -> Result<Secret, Error> {
        let membership = self.require_member()?;
        SnapshotStore::check(&destination, password.as_deref())?;
        let (state, sealer) = (self.state(true).await?, &membership.sealer);
        let password = match (password, &state.volume_copies.store) {
            (Some(password), _) => password,
            (None, Some(store)) => (sealer.open_text(STORE_PASSWORD, &store.password_sealed))
                .map_err(Error::internal)?,
            (None, None) => SystemIds.secret().into(),
        };
        if let Destination::Bucket(bucket) = &mut destination {
            bucket.secret_key_sealed = hex(&sealer.seal(SECRET_KEY, secret_key.as_bytes()));
        }
        membership
            .store
            .check(&destination)
            .await
            .map_err(|reason| {
                let message = format!("{} cannot write to {destination}: {reason}", self.node());
                Error::new(ErrorCode::ValidationFailed, message).with("field", "destination")
            })?;
        let step = CopyStep::SetStore(SnapshotStore {
            destination,
            password_sealed: hex(&sealer.seal(STORE_PASSWORD, password.as_bytes())),
        });
        membership
            .write(caller, Command::VolumeCopies(step))
            .await?;
        Ok(password)
    }

    pub(super) async fn restore_one(
        &self,
        caller: &Caller,
        wanted: &Wanted,
        choice: &SnapshotChoice,
    ) -> Result<(), Error> {
        let name = &wanted.deployment;
        transfers::find(&*self.state(true).await?, wanted)?;
        let list = self.snapshots(name).await?;
        let state = self.state(true).await?;
        let snapshots = choice.select_together(&list, &transfers::restored_with(&state, wanted)?);
        let snapshots = snapshots.ok_or_else(|| choice.not_found(name))?;
        let spec = state.deployment(name)?.spec();
        let step = transfers::plan_restore(&state, spec, &snapshots, wanted.node.as_ref())?;
        self.write(caller, Command::VolumeCopies(step))
            .await
            .map(drop)
    }

    pub(super) async fn restore_all(
        &self,
        caller: &Caller,
        name: &DeploymentName,
        choice: &SnapshotChoice,
    ) -> Result<Vec<String>, Error> {
        let list = self.snapshots(name).await?;
        let chosen = list.volumes.iter();
        let chosen = chosen.filter_map(|(it, all)| Some((it.clone(), choice.select(all)?.clone())));
        let snapshots: BTreeMap<_, _> = chosen.collect();
        let newest = snapshots.iter().max_by_key(|(_, it)| it.at);
        let (volume, newest) = newest.ok_or_else(|| choice.not_found(name))?;
        let membership = self.require_member()?;
        let saved = membership
            .store
            .deployment(name, volume, &newest.id)
            .await?;
        let (bundle, spec) = parsed(saved.bundle()).await?;
        if spec.name != *name {
            let message = format!("these backups belong to deployment \"{}\"", spec.name);
            return Err(Error::new(ErrorCode::BackupInvalid, message));
        }
        let state = self.state(true).await?;
        let step = transfers::plan_restore(&state, &spec, &snapshots, None)?;
        let (values, mut notices) = saved.shared_values(&state, name);
        notices.extend(transfers::without_snapshot(&spec, &snapshots));
        // The caller's write ID belongs to the apply.
        let other = Caller {
            write_id: None,
            ..caller.clone()
        };
        for value in values {
            self.set_file(&other, value.kind, value.name, value.bytes)
                .await?;
        }
        let dry_run = DeployOptions {
            dry_run: true,
            pull: false,
        };
        self.deploy(&other, bundle.clone(), dry_run).await?;
        // The transfers come first, so that no container starts before its data is there.
        self.write(&other, Command::VolumeCopies(step)).await?;
        self.deploy(caller, bundle, DeployOptions::default())
            .await?;
        Ok(notices)
    }
}
