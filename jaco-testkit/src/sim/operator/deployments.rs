//! The everyday work of an operator, and the few repairs that the documentation leaves to one.

use jaco_core::cluster::deployment::{Deployment, ReplicaState};
use jaco_core::cluster::rollout::RolloutStatus;
use jaco_core::cluster::update_action::UpdateAction;
use jaco_core::cluster::way_back::{RollbackOrder, RollbackScope};
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::deployments::rollouts::report as rollout;
use jaco_core::error::Error;
use jaco_core::id::DeploymentName;
use jaco_core::manifest::spec::ServiceKind;
use jaco_core::status::overview::{DeploymentStatus, status};

use super::client::Operator;
use crate::builders::revert;
use crate::sim::manifests::{self, CRASHING_IMAGE, TENANT, UNPULLABLE_IMAGE};

impl Operator {
    /// Does something at random. The cluster may refuse it.
    pub(crate) async fn act(&self) -> Result<(), Error> {
        let dice = &self.cluster.dice;
        let name = *dice.pick(&self.deployments);
        if let Ok(report) = rollout::report(&self.cluster.state(), &name.into())
            && let Some(saved) = report.saved_data.first()
            && dice.one_in(2)
        {
            let undo = RollbackOrder::new(name.into(), RollbackScope::Data, Some(saved.revision));
            self.write(self.admin(), Command::go_back(undo)).await?;
            self.cluster.checks.count("rollbacks with data");
            return Ok(());
        }
        if matches!(name, "db" | "store") && !dice.one_in(3) {
            return self.handle_volume(name).await;
        }

        let deployment = DeploymentName::new(name);
        let command = match dice.below(16) {
            0 => {
                return self
                    .update(name, Some(*dice.pick(&[UNPULLABLE_IMAGE, CRASHING_IMAGE])))
                    .await;
            }
            2 if dice.one_in(2) => return self.push_images().await,
            1 | 2 => return self.act_as_tenant(name).await,
            3 | 9 => return self.import().await,
            14 => return self.race_pipelines(name).await,
            15 => return self.use_variables(name).await,
            4 => Command::RotateKeys {
                ca: dice.one_in(2),
                state_key: true,
            },
            5 => Command::Restart {
                deployment,
                service: None,
                recreate: false,
            },
            6 => revert(deployment, None),
            7 if matches!(name, "web" | "batch" | "large" | "agent") => {
                Command::Delete { deployment }
            }
            8 if name == "web" => Command::Scale {
                deployment,
                service: "main".into(),
                replicas: dice.below(5) as u32,
            },
            10 if name == "site" => Command::SteerUpdate(deployment.clone(), UpdateAction::Promote),
            11 if name == "site" => Command::SteerUpdate(deployment.clone(), UpdateAction::Abort),
            _ => return self.update(name, None).await,
        };
        self.write(self.admin(), command).await
    }

    /// Applies a new version of a deployment.
    pub(crate) async fn update(&self, name: &str, image: Option<&str>) -> Result<(), Error> {
        self.apply(
            self.admin(),
            manifests::bundle(name, self.next_number(), image),
        )
        .await
    }

    /// Repairs what no cluster can: bad images, failed jobs, paused rollouts and lost volumes.
    pub(crate) async fn repair(&self) {
        let state = self.cluster.state();
        for name in &self.deployments {
            if let Ok(report) = rollout::report(&state, &(*name).into())
                && report.partial_restore.is_some()
            {
                let accept = Command::SteerUpdate(report.deployment, UpdateAction::Abort);
                let _ = self.write(self.admin(), accept).await;
            }

            if state.deployments.get(*name).is_some_and(|deployment| {
                needs_new_version(deployment) || has_failed_stage(&state, deployment)
            }) {
                self.cluster.checks.count("repairs");
                let _ = self.update(name, None).await;
            }
        }

        for node in state.nodes.values().filter(|node| node.drain.is_some()) {
            let _ = self
                .write(
                    self.admin(),
                    Command::NodeDrain {
                        node: node.name.clone(),
                        drain: false,
                    },
                )
                .await;
        }
        if state
            .deployments
            .get(TENANT)
            .is_some_and(|tenant| !tenant.deleting)
        {
            let _ = self
                .write(
                    self.admin(),
                    Command::Delete {
                        deployment: TENANT.into(),
                    },
                )
                .await;
        }
        self.repair_volumes(&state).await;
    }
}

fn needs_new_version(deployment: &Deployment) -> bool {
    let has_bad_image = deployment.spec().services.values().any(|service| {
        [UNPULLABLE_IMAGE, CRASHING_IMAGE]
            .iter()
            .any(|bad| service.container.image.starts_with(bad))
    });
    let has_failed_job = deployment.replicas.values().any(|replica| {
        replica.state() == ReplicaState::Failed
            && deployment
                .service_of(replica)
                .is_some_and(|service| service.kind == ServiceKind::Job)
    });
    let is_paused = deployment
        .rollouts
        .values()
        .any(|rollout| rollout.status == RolloutStatus::Paused);

    !deployment.deleting && (has_bad_image || has_failed_job || is_paused)
}

fn has_failed_stage(state: &ClusterState, deployment: &Deployment) -> bool {
    let status = status(state, Some(&deployment.name), None).expect("the deployment exists");
    let row = &status.deployments[0];

    row.status == DeploymentStatus::Pending
        && row
            .status_details
            .values()
            .any(|detail| detail.contains(" failed: "))
}
