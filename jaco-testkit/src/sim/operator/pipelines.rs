//! Pipelines that race each other with applies and with changes of variables.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use jaco_core::cluster::variables::VariableChange;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::id::DeploymentName;
use jaco_core::use_cases::variables;
use tokio::time::{sleep, timeout};

use super::client::{CALL_TIMEOUT, Operator, RETRY_AFTER};
use crate::sim::checks::rule::{Broken, hold};
use crate::sim::manifests::{self, TENANT};

impl Operator {
    /// Sends two applies that expect the same revision. `checks::writes` judges their commits.
    pub(super) async fn race_pipelines(&self, name: &str) -> Result<(), Error> {
        let state = self.cluster.state();
        let revision = state
            .deployments
            .get(name)
            .map_or(0, |deployment| deployment.current);

        let applies = (0..2).map(|_| {
            let mut bundle = manifests::bundle(name, self.next_number(), None);
            bundle.facts.expected_revision = Some(revision);
            self.apply(self.admin(), bundle)
        });

        self.cluster.checks.count("racing applies");
        join_all(applies).await.into_iter().collect()
    }

    /// Changes variables concurrently, as the admin or as the tenant.
    pub(super) async fn use_variables(&self, name: &str) -> Result<(), Error> {
        let checks = &self.cluster.checks;
        let admin = self
            .admin_token
            .get()
            .expect("the cluster was formed")
            .as_str();
        let users = [(admin, name), (TENANT, TENANT), (TENANT, name)];
        let (token, deployment) = *self.cluster.dice.pick(&users);

        for result in join_all((0..2).map(|_| self.set_and_remove(token, deployment))).await {
            checks.count("variables");
            checks.require(result);
        }
        Ok(())
    }

    /// Checks that a variable is visible on any node exactly from its change to its removal.
    async fn set_and_remove(&self, token: &str, deployment: &str) -> Result<(), Broken> {
        let value = self.next_number().to_string();
        let name = format!("V{value}");

        let set = VariableChange::new([(name.clone(), value.clone())].into(), BTreeSet::new());
        let result = self.change_variables(token, deployment, set).await;
        if token == TENANT && deployment != TENANT {
            hold!(
                result.is_err_and(|error| error.code == ErrorCode::PermissionDenied),
                "exceeded rights: the tenant has set a variable of {deployment}"
            );
            return Ok(());
        }
        result.map_err(|error| format!("refused variable: {error}"))?;

        let values = self.read_variables(deployment).await;
        hold!(values.get(&name) == Some(&value), "lost variable: {name}");

        let removal = VariableChange::new(BTreeMap::new(), [name.clone()].into());
        let result = self.change_variables(token, deployment, removal).await;
        result.map_err(|error| format!("lost variable: {error}"))?;

        let values = self.read_variables(deployment).await;
        hold!(
            !values.contains_key(&name),
            "lost removal: {name} is still set"
        );
        Ok(())
    }

    async fn change_variables(
        &self,
        token: &str,
        deployment: &str,
        change: VariableChange,
    ) -> Result<(), Error> {
        self.retry(&self.caller(token), |api, caller| {
            let deployment = DeploymentName::new(deployment);
            let change = change.clone();
            async move {
                variables::change(&*api, &caller, &deployment, &change)
                    .await
                    .map(drop)
            }
        })
        .await
    }

    async fn read_variables(&self, deployment: &str) -> BTreeMap<String, String> {
        loop {
            let caller = self.admin();
            let deployment = DeploymentName::new(deployment);
            let call = self.call(self.any_host(), |api| async move {
                variables::list(&*api, &caller, &deployment, true).await
            });

            if let Ok(Ok(list)) = timeout(CALL_TIMEOUT, call).await {
                return list.into_values();
            }
            sleep(RETRY_AFTER).await;
        }
    }
}
