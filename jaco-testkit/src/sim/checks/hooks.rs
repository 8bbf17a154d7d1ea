//! Checks that a hook has one attempt, and that no version starts before its `pre_start`.

use std::collections::BTreeSet;

use jaco_core::id::ReplicaId;
use jaco_core::ports::container_runtime::ContainerRequest;

use super::rule::{Broken, hold};
use crate::sim::manifests::SimContainer;

#[derive(Debug, Default)]
pub(crate) struct HookHistory {
    started: BTreeSet<ReplicaId>,
    /// The versions whose `pre_start` has exited with code 0.
    migrated: BTreeSet<String>,
    /// The version of the first worker. Only those of updates wait.
    first_worker: Option<String>,
}

impl HookHistory {
    pub(crate) fn note_success(&mut self, container: &ContainerRequest) {
        if container.service().contains("@pre_start") {
            self.migrated
                .insert(container.spec.environment["VERSION"].clone());
        }
    }

    pub(crate) fn check_start(&mut self, container: &ContainerRequest) -> Result<(), Broken> {
        if container.deployment() != "site" {
            return Ok(());
        }

        let name = &container.name;
        let version = &container.spec.environment["VERSION"];
        if container.service().contains('@') {
            hold!(
                self.started.insert(name.clone()),
                "second attempt: {name} runs again"
            );
        } else if container.service() == "main"
            || self.first_worker.get_or_insert(version.clone()) != version
        {
            hold!(
                self.migrated.contains(version),
                "no migration: {name} starts before pre_start has passed"
            );
        }
        Ok(())
    }
}
