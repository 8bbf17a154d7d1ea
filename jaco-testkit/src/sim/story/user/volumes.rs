//! `jaco volume` and `jaco rollback --data`.

use jaco_core::access::Role;
use jaco_core::cluster::backup::destination::Destination;
use jaco_core::cluster::volume_copies::CopyStep;
use jaco_core::cluster::way_back::{RollbackOrder, RollbackScope};
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::deployments::rollouts::report as rollout;
use jaco_core::error::Error;
use jaco_core::use_cases::way_back;
use jaco_core::volumes::restores::RestoreRequest;
use jaco_core::volumes::snapshots::SnapshotChoice;
use jaco_core::volumes::store::StoreRequest;
use jaco_core::volumes::view::volume_copies;
use jaco_core::volumes::{Wanted, transfers};

use super::session::{StepResult, UserSession, shop};
use crate::sim::manifests::STORE_PATH;
use crate::sim::story::app::files::AppFiles;
use crate::sim::story::script::checkout::Checkout;
use crate::sim::world::clock::EPOCH;

type CopyPlanner = fn(&ClusterState, &Wanted) -> Result<CopyStep, Error>;

impl UserSession<'_> {
    pub(super) async fn set_store(&self) -> StepResult {
        let store = StoreRequest::new(
            Destination::Directory(STORE_PATH.to_owned()),
            String::new().into(),
        );
        self.call(|api, caller| async move { api.set_store(&caller, store).await.map(drop) })
            .await
    }

    pub(super) async fn commit_copy_step(&self, plan: CopyPlanner) -> StepResult {
        let data = self.data();
        self.call(move |api, caller| async move {
            let state = api.state(true).await?;
            caller.require(&state, Role::Deploy, Some(&shop()))?;

            let command = Command::VolumeCopies(plan(&state, &data)?);
            api.write(&caller, command).await.map(drop)
        })
        .await
    }

    pub(super) async fn snapshot(&self) -> StepResult {
        self.commit_copy_step(transfers::plan_backup).await?;
        self.watch(|state| {
            let rows = volume_copies::status(state, Some(&shop())).volumes;
            Ok(rows.iter().all(|row| !row.is_requested).then_some(()))
        })
        .await
    }

    pub(super) async fn transfer(&mut self, plan: CopyPlanner) -> StepResult {
        self.commit_copy_step(plan).await?;
        self.await_transfer().await
    }

    pub(super) async fn restore_deployment(&mut self) -> StepResult {
        let all = Wanted {
            key: String::new(),
            ..self.data()
        };
        self.restore(all).await?;

        let revision = self.read().await?.deployment(&shop())?.current;
        self.follow(&shop(), revision).await
    }

    pub(super) async fn restore(&mut self, data: Wanted) -> StepResult {
        self.call(|api, caller| async move {
            caller.require(&*api.state(false).await?, Role::Deploy, Some(&shop()))?;
            let request = RestoreRequest::new(data, SnapshotChoice::Latest);
            api.restore_from_store(&caller, &request).await.map(drop)
        })
        .await?;
        self.await_transfer().await
    }

    pub(super) async fn remove_volume(&self) -> StepResult {
        let data = self.data();
        self.call(|api, caller| async move {
            caller.require(&*api.state(false).await?, Role::Deploy, Some(&shop()))?;
            api.remove_volume(&caller, &data).await.map(drop)
        })
        .await
    }

    pub(super) async fn rollback_data(&mut self) -> StepResult {
        let report = rollout::report(&*self.read().await?, &shop())?;
        let saved = report.saved_data.iter().find(|saved| saved.is_default);
        let to = saved.map(|saved| saved.revision);
        self.output.data_at = saved.map(|saved| saved.at.since(EPOCH));

        let applied = self
            .call(move |api, caller| async move {
                way_back::roll_back(
                    &*api,
                    &caller,
                    &RollbackOrder::new(shop(), RollbackScope::Data, to),
                )
                .await
            })
            .await?;
        self.await_transfer().await?;
        self.follow(&shop(), applied.revision).await
    }

    async fn await_transfer(&mut self) -> StepResult {
        let data_at = self
            .watch(|state| {
                let row = volume_copies::status(state, Some(&shop()))
                    .volumes
                    .pop()
                    .ok_or("the volume is gone")?;
                match (row.transfer, row.abandoned) {
                    (Some(transfer), _) => transfer.error.map_or(Ok(None), Err),
                    (None, Some(reason)) => Err(reason),
                    (None, None) => Ok(Some(row.arrival.and_then(|arrival| arrival.data_at))),
                }
            })
            .await?;

        // The user has accepted the time that was stated before the confirmation.
        self.output.data_at = self.output.data_at.or(data_at.map(|at| at.since(EPOCH)));
        Ok(())
    }

    pub(super) fn data(&self) -> Wanted {
        let files = AppFiles {
            features: self.files.features,
            checkout: Checkout::NEW,
        };

        Wanted {
            deployment: shop(),
            key: files.volume().to_owned(),
            node: None,
        }
    }
}
