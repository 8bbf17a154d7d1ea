//! A user with a token for one deployment, who names what belongs to others.

use jaco_core::access::{Rights, Role};
use jaco_core::cluster::Command;
use jaco_core::error::Error;
use jaco_core::hash::sha256_hex;
use jaco_core::id::DeploymentName;
use jaco_core::volumes::transfers;
use tokio::time::sleep;

use super::client::{Operator, RETRY_AFTER};
use super::volumes::data_volume;
use crate::builders::revert;
use crate::sim::manifests::{self, FOREIGN_VOLUME, TENANT, WEB_DOMAIN};

impl Operator {
    pub(crate) async fn issue_tenant_token(&self) -> Result<(), Error> {
        let rights = Rights {
            deployments: Some([TENANT.into()].into()),
            ..Rights::of(Role::Deploy)
        };
        let command = Command::TokenIssue {
            hash: sha256_hex(TENANT.as_bytes()),
            name: TENANT.into(),
            rights,
            ttl: None,
        };
        self.write(self.admin(), command).await
    }

    pub(crate) async fn act_as_tenant(&self, other: &str) -> Result<(), Error> {
        let dice = &self.cluster.dice;
        let tenant = self.caller(TENANT);
        let deployment = DeploymentName::new(other);
        self.cluster.checks.count("calls of the tenant");

        let command = match dice.below(8) {
            0 => Command::Delete { deployment },
            1 => Command::Restart {
                deployment,
                service: None,
                recreate: true,
            },
            2 => revert(deployment, None),
            3 => Command::VolumeCopies(transfers::plan_move(
                &self.cluster.state(),
                &data_volume(other),
            )?),
            4 => return self.apply(tenant, manifests::bundle(other, 0, None)).await,
            5 => {
                return self
                    .apply(
                        tenant,
                        manifests::tenant_bundle("jaco_tenant_data", WEB_DOMAIN, 0),
                    )
                    .await;
            }
            _ => {
                return self
                    .remove_by_name(dice.pick::<&str>(&[
                        FOREIGN_VOLUME,
                        "jaco_db_data",
                        "jaco_store_data",
                    ]))
                    .await;
            }
        };
        self.write(tenant, command).await
    }

    /// Declares a volume under the name of another, and then removes it.
    async fn remove_by_name(&self, volume: &str) -> Result<(), Error> {
        for replicas in [1, 0] {
            self.apply(
                self.caller(TENANT),
                manifests::tenant_bundle(volume, "tenant.test", replicas),
            )
            .await?;
            sleep(3 * RETRY_AFTER).await;
        }
        self.remove_volume(self.caller(TENANT), data_volume(TENANT))
            .await
    }
}
