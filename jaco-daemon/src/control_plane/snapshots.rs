//! API calls that set the store for backups of volumes, and restore from it.

use std::time::Duration;

use jaco_core::access::Caller;
use jaco_core::cluster::backup::destination::{Destination, SECRET_KEY};
use jaco_core::cluster::queries::unprotected;
use jaco_core::cluster::volume_copies::{CopyFinding, CopyStep, STORE_PASSWORD, SnapshotStore};
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::deployments::losses;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::hash::hex;
use jaco_core::manifest::spec::DeploymentSpec;
use jaco_core::notice::Notice;
use jaco_core::ports::control_plane::{DeployOptions, DeploymentCalls, StateCalls, VolumeCalls};
use jaco_core::secret::Secret;
use jaco_core::use_cases::{recovery, releases, variables};
use jaco_core::volumes::restores::{self, RestoreRequest};
use jaco_core::volumes::store::{StoreContents, StoreRequest, StoreSettings};
use jaco_core::volumes::{Wanted, backups, transfers};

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

    pub(super) async fn restore_one(
        &self,
        caller: &Caller,
        request: &RestoreRequest,
    ) -> Result<Vec<Notice>, Error> {
        let name = &request.wanted.deployment;
        let mut request = request.clone();
        request.has_vanished = self.has_vanished_since_transfer(&request.wanted).await?;
        let history = self.snapshot_history(name).await?;

        let state = self.state(true).await?;
        let chosen = restores::choose(&state, &history, &request)?;
        let plan = restores::plan(&state, state.deployment(name)?.spec(), chosen, &request)?;

        if !request.is_preview {
            self.write(caller, Command::VolumeCopies(plan.step)).await?;
        }
        Ok(plan.notices)
    }

    /// Returns true if the node that a volume was last transferred to responds, and lacks it.
    async fn has_vanished_since_transfer(&self, wanted: &Wanted) -> Result<bool, Error> {
        let state = self.state(true).await?;
        let (name, group) = transfers::find(&state, wanted)?;
        let record = state.volume_copies.record(&wanted.deployment, &name);
        let has_arrived = record.is_some_and(|record| record.arrival.is_some());
        let Some(holder) = group
            .holder(&state)
            .filter(|node| has_arrived && !state.is_lost(node))
        else {
            return Ok(false);
        };

        let membership = self.require_member()?;
        let Ok(node) = membership.node(holder) else {
            return Ok(false);
        };
        let listed = node.volumes().list().await;
        Ok(listed.is_ok_and(|volumes| volumes.iter().all(|volume| volume.name != name)))
    }

    pub(super) async fn restore_all(
        &self,
        caller: &Caller,
        request: &RestoreRequest,
    ) -> Result<Vec<Notice>, Error> {
        let name = &request.wanted.deployment;
        let history = self.snapshot_history(name).await?;
        let chosen = restores::choose(&*self.state(true).await?, &history, request)?;

        let newest = chosen
            .snapshots
            .iter()
            .max_by_key(|(_, snapshot)| snapshot.at);
        let (volume, newest) = newest.ok_or_else(|| request.choice.not_found(name))?;

        let membership = self.require_member()?;
        let saved = membership
            .store
            .deployment(name, volume, &newest.id)
            .await?;
        let (bundle, spec) = self.parse(saved.bundle()).await?;
        if spec.name != *name {
            let message = format!("these backups belong to deployment \"{}\"", spec.name);
            return Err(Error::new(ErrorCode::BackupInvalid, message));
        }

        self.recover_packs(caller, &spec).await?;

        let state = self.state(true).await?;
        let mut bundle = releases::with_running_variables(&state, name, bundle)?;
        let (values, mut notices) = saved.shared_values(&state, name);
        let losses = losses::check_restore(&state, &mut bundle, &values, &request.accepted)?;
        notices.extend(losses.iter().map(Notice::from));
        notices.extend(transfers::without_snapshot(&spec, &chosen.snapshots));
        let plan = restores::plan(&state, &spec, chosen, request)?;
        notices.extend(plan.notices);
        if request.is_preview {
            return Ok(notices);
        }

        // The caller's write ID belongs to the apply.
        let other = Caller {
            write_id: None,
            ..caller.clone()
        };
        for value in values {
            self.set_file(&other, value.kind, value.name, value.bytes)
                .await?;
        }
        variables::restore_missing(self, &other, name, saved.variables).await?;

        // The apply looks for built images on the nodes.
        for image in &saved.images {
            if let Err(error) = membership.copies.ensure(image).await {
                notices.push(Notice::ImageNotRestored {
                    image: image.name.to_string(),
                    error: error.to_string(),
                });
            }
        }

        let options = DeployOptions {
            is_stored: true,
            ..DeployOptions::default()
        };
        let dry_run = DeployOptions {
            dry_run: true,
            ..options.clone()
        };
        self.deploy(&other, bundle.clone(), dry_run).await?;

        // The transfers come first, so that no container starts before its data is there.
        self.write(&other, Command::VolumeCopies(plan.step)).await?;
        self.deploy(caller, bundle, options)
            .await
            .map_err(Error::after_change)?;
        Ok(notices)
    }

    /// Uploads the large binds of a saved deployment for the caller. A backup only names them, so
    /// they come from the members or from a saved state.
    async fn recover_packs(&self, caller: &Caller, spec: &DeploymentSpec) -> Result<(), Error> {
        let packs = spec.packs();
        if packs.is_empty() {
            return Ok(());
        }

        let membership = self.require_member()?;
        let states = membership.store.states()?;
        let paths = states.blob_paths().await?;

        for hash in packs {
            let bytes = match (membership.blobs.get(hash).await, paths.get(hash)) {
                (Ok(bytes), _) => bytes,
                (Err(_), Some(path)) => states.read(path).await?,
                (Err(_), None) => {
                    let message = format!(
                        "the store no longer has the large binds of this release; deploy {0} \
                         from its files, then run `jaco backup restore {0}/<volume>`",
                        spec.name
                    );
                    return Err(Error::new(ErrorCode::BackupInvalid, message));
                }
            };
            membership.blobs.send(&caller.identity, bytes).await?;
        }
        Ok(())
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
