//! API calls that set the store, and look up its backups for an apply.

use std::time::Duration;

use jaco_core::access::Caller;
use jaco_core::cluster::backup::destination::{Destination, SECRET_KEY};
use jaco_core::cluster::queries::unprotected;
use jaco_core::cluster::volume_copies::{CopyFinding, CopyStep, STORE_PASSWORD, SnapshotStore};
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::hash::hex;
use jaco_core::manifest::spec::DeploymentSpec;
use jaco_core::notice::Notice;
use jaco_core::ports::control_plane::StateCalls;
use jaco_core::secret::Secret;
use jaco_core::use_cases::recovery;
use jaco_core::volumes::backups;
use jaco_core::volumes::store::{StoreContents, StoreRequest, StoreSettings};

use super::LocalControlPlane;
use crate::services::copy_error::CopyError;
use crate::services::snapshot_store::StoreService;
use crate::services::store_files::StoreFiles;

/// Maximum time that an apply waits for the store, which only adds notices.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(3);

impl From<CopyError> for Error {
    fn from(error: CopyError) -> Self {
        match error {
            CopyError::Refused(error) => error,
            CopyError::Engine(_) | CopyError::NoRoom(_) => {
                Self::new(ErrorCode::DockerError, error.to_string())
            }
            _ => Self::new(
                ErrorCode::VolumeCopyFailed,
                format!("cannot read the store: {error}"),
            ),
        }
    }
}

impl LocalControlPlane {
    pub(super) async fn change_store(
        &self,
        caller: &Caller,
        mut request: StoreRequest,
    ) -> Result<Secret, Error> {
        let membership = self.require_member()?;
        SnapshotStore::check(&request.destination, request.password.as_deref())?;

        let state = self.state(true).await?;
        let sealer = &membership.sealer;
        let current = state.volume_copies.store.as_ref();
        let password = match (request.password.clone(), current) {
            (Some(password), _) => password,
            (None, Some(store)) if !request.is_new => {
                let opened = sealer.open_text(STORE_PASSWORD, &store.password_sealed);
                opened.map_err(Error::internal)?
            }
            (None, _) => self.ports.ids.secret().into(),
        };

        if let Destination::Bucket(bucket) = &mut request.destination {
            bucket.secret_key_sealed = hex(&sealer.seal(SECRET_KEY, request.secret_key.as_bytes()));
        }

        let place = request.destination.to_string();
        let unusable = |verb: &str, reason: CopyError| {
            let message = format!("{} cannot {verb} {place}: {reason}", self.node());
            Error::new(ErrorCode::ValidationFailed, message).with("field", "destination")
        };

        let store = &membership.store;
        if !request.is_read_only {
            let checked = store.check(&request.destination).await;
            checked.map_err(|reason| unusable("write to", reason))?;
        }

        let recorded = backups::recorded(&state);
        let probed = store
            .probe(&request.destination, &password, &recorded)
            .await;
        let mut contents = probed.map_err(|reason| unusable("read", reason))?;
        let is_same = request.is_current(&state);
        if contents == StoreContents::Empty && !is_same {
            let states = store.states_at(&request.destination, &password)?;
            contents = states
                .contents()
                .await
                .map_err(|reason| unusable("read", reason))?;
        }
        request.check(contents, is_same && !recorded.is_empty())?;
        let refill = backups::plan_refill(&state, &request, contents)?;

        if !request.is_read_only {
            let written = write_settings(store, &request).await;
            written.map_err(|reason| unusable("write to", reason))?;
        }

        let step = CopyStep::SetStore(SnapshotStore {
            destination: request.destination,
            password_sealed: hex(&sealer.seal(STORE_PASSWORD, password.as_bytes())),
        });

        // At no time may the cluster write to a store that is meant to be read-only.
        let other = Caller {
            write_id: None,
            ..caller.clone()
        };
        let mut limit = recovery::limit_store(&state, request.is_read_only);
        if let Some(command) = limit.take_if(|_| request.is_read_only) {
            membership.write(&other, command).await?;
        }
        membership
            .write(caller, Command::VolumeCopies(step))
            .await?;
        if let Some(command) = limit {
            membership
                .write(&other, command)
                .await
                .map_err(Error::after_change)?;
        }

        // A change of the destination drops these records by itself.
        for id in recorded.iter().filter(|_| request.is_new && is_same) {
            membership
                .member
                .report_finding(id, &CopyFinding::BackupsGone)
                .await;
        }
        for step in refill {
            membership
                .write(&other, Command::VolumeCopies(step))
                .await
                .map_err(Error::after_change)?;
        }
        Ok(password)
    }

    /// Returns the notices of an apply about data that it leaves without a backup.
    pub(super) async fn data_notices(
        &self,
        state: &ClusterState,
        spec: &DeploymentSpec,
    ) -> Vec<Notice> {
        let mut notices = Vec::from_iter(unprotected::fragile_lease(state, spec));
        let unprotected = unprotected::unprotected(state, spec);
        notices.extend(unprotected.iter().map(unprotected::UnprotectedData::notice));

        let new = backups::starting_empty(state, spec);
        let membership = self.require_member().ok().filter(|_| !new.is_empty());
        let Some(store) = membership.and_then(|member| member.store.open(&spec.name).ok()) else {
            return notices;
        };

        let look_up = async {
            for id in &new {
                if matches!(StoreFiles(&store).has_snapshots(id).await, Ok(true)) {
                    notices.push(backups::earlier_backups(spec, &id.1));
                }
            }
        };
        let _ = tokio::time::timeout(NOTICE_TIMEOUT, look_up).await;
        notices
    }
}

/// Writes the settings of a store, by which the other nodes also recognize it.
async fn write_settings(store: &StoreService, request: &StoreRequest) -> Result<(), CopyError> {
    let files = store.media.repositories(&request.destination)?;
    let files = StoreFiles(&*files);

    let mut settings = files.settings().await?.unwrap_or(StoreSettings::INITIAL);
    if let Some(min_age) = request.min_age {
        settings.min_age_seconds = min_age.as_secs();
    }
    files.set_settings(&settings).await
}
