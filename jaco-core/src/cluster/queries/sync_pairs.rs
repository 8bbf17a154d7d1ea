//! Finds the databases with a synchronous standby, and the state of their primaries.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

use super::lost_volumes::is_missing;
use super::volume_users::{mounted_volumes, mounts_volume};
use crate::cluster::deployment::{Deployment, Phase, Replica, ReplicaState};
use crate::cluster::state::ClusterState;
use crate::cluster::sync_pair::{StandbyData, SyncPair, SyncPhase};
use crate::id::{DeploymentName, NodeName, ServiceName};
use crate::manifest::spec::ServiceSpec;

/// The state of the container that an attempt has as its primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PrimaryState {
    /// It runs, but may be stopping.
    Running,
    /// It has exited by itself, on a node that can start it again.
    Crashed,
    /// Its node or its volume is lost.
    Lost,
    /// It was stopped, or there has been none.
    Stopped,
}

impl ClusterState {
    /// Returns the pair of a deployment's volume.
    pub fn sync_pair(&self, (deployment, volume): &(DeploymentName, String)) -> Option<&SyncPair> {
        self.deployments.get(deployment)?.sync_pairs.get(volume)
    }

    /// Returns the addresses of former primaries. No connection to one of them can continue.
    pub fn former_primaries(&self) -> BTreeSet<Ipv4Addr> {
        let pairs = self
            .deployments
            .values()
            .flat_map(|deployment| deployment.sync_pairs.values());
        let mut former = BTreeSet::from_iter(pairs.flat_map(|pair| pair.former_addresses.clone()));

        if !former.is_empty() {
            for address in self
                .replicas()
                .flat_map(|replica| replica.addresses.values())
            {
                former.remove(address);
            }
        }
        former
    }
}

impl Deployment {
    /// Returns the keys and the Docker names of the volumes that should have a synchronous standby.
    pub(crate) fn synchronous_volumes(&self) -> impl Iterator<Item = (&str, &str)> {
        let spec = self.spec();

        spec.policies
            .keys()
            .filter(|key| spec.is_synchronous(key) && !self.deleting && self.name.is_ordinary())
            .map(|key| (key.as_str(), spec.volumes[key].engine_name.as_str()))
    }

    /// Returns the replica that runs a server on a volume.
    pub fn server_on(&self, volume: &str) -> Option<&Arc<Replica>> {
        self.replicas.values().find(|replica| {
            !replica.service.is_one_off() && runs(replica) && mounts_volume(self, replica, volume)
        })
    }

    /// Returns the pair of the volume that a replica or a standby mounts, with that volume.
    pub fn pair_of(&self, replica: &Replica) -> Option<(&String, &SyncPair)> {
        let mut volumes = mounted_volumes(self, replica).filter(|_| !replica.service.is_one_off());

        volumes.find_map(|volume| self.sync_pairs.get_key_value(volume))
    }

    /// Returns true if each start of a replica needs a new container, whose script gets the current
    /// facts of its pair.
    pub(crate) fn is_paired(&self, replica: &Replica) -> bool {
        replica.began_as_standby
            || self
                .pair_of(replica)
                .is_some_and(|(_, pair)| pair.reached.is_some())
    }

    /// Returns the reason if the standby of a service has rejected the settings of its update.
    pub(crate) fn rejected_update(&self, service: &ServiceName) -> Option<&str> {
        self.replicas_of(service).find_map(|replica| {
            let (_, pair) = self.pair_of(replica)?;
            pair.update.filter(|request| request.is_rejected)?;

            Some(pair.failure.as_ref()?.reason.as_str())
        })
    }

    /// Returns the primary of a pair's attempt, while that is the same container.
    pub fn primary_of(&self, pair: &SyncPair) -> Option<&Arc<Replica>> {
        let known = pair.primary.as_ref()?;

        self.replicas.get(&known.id).filter(|replica| {
            replica.generation == known.generation
                && replica.observed.container_id == known.observed.container_id
        })
    }

    /// Returns true while a primary stops for a switchover.
    pub(crate) fn is_switching_over(&self) -> bool {
        let mut pairs = self.sync_pairs.values();
        pairs.any(|pair| pair.phase == SyncPhase::SwitchingOver)
    }

    /// Returns true while a standby replaces the primary of a service.
    pub(crate) fn is_taking_over(&self, service: &ServiceName) -> bool {
        self.sync_pairs
            .values()
            .filter(|pair| pair.phase >= SyncPhase::SwitchingOver)
            .filter_map(|pair| pair.primary.as_ref())
            .any(|primary| primary.service == *service)
    }

    /// Returns true if the current rollout must replace a replica.
    pub(crate) fn is_outdated(&self, replica: &Replica) -> bool {
        let rollout = self.rollouts.get(&replica.service);

        !self.is_up_to_date(replica) || rollout.is_some_and(|rollout| rollout.renews(replica))
    }

    /// Returns true if a standby of the current revision can replace a primary. The data must not
    /// need work that only a stopped server allows.
    pub(crate) fn can_switch_over(&self, primary: &Replica, volume: &str) -> bool {
        let spec = self.spec();
        let (Some(old), Some(new)) = (
            self.service_of(primary),
            spec.services.get(&primary.service),
        ) else {
            return false;
        };
        let data = |service: &ServiceSpec| {
            let container = &service.container;
            (
                container.postgres_mount().cloned(),
                container.environment.get("PGDATA").cloned(),
            )
        };
        let is_prepared = self.update().before_start(self, &primary.service).is_none();

        self.is_rolling_out(&primary.service)
            && self.is_outdated(primary)
            && is_prepared
            && new.replicas > 0
            && !self.is_restoring()
            && self.synchronous_volumes().any(|(_, name)| name == volume)
            && data(old) == data(new)
            && (old.conversion_steps() == new.conversion_steps()
                || new.conversion_steps().is_empty())
            && !new.container.has_other_postgres_password(&old.container)
    }
}

impl SyncPair {
    /// Returns the state of the attempt's primary.
    pub fn primary_state(
        &self,
        state: &ClusterState,
        deployment: &Deployment,
        volume: &str,
    ) -> PrimaryState {
        let Some(known) = &self.primary else {
            return PrimaryState::Stopped;
        };
        if state.is_lost(&known.node) || is_missing(state, &deployment.name, volume) {
            return PrimaryState::Lost;
        }

        let replica = deployment.replicas.get(&known.id);
        if deployment
            .primary_of(self)
            .is_some_and(|primary| runs(primary))
        {
            PrimaryState::Running
        } else if replica.is_some_and(|replica| replica.phase == Phase::Active) {
            PrimaryState::Crashed
        } else {
            PrimaryState::Stopped
        }
    }

    /// Returns true if the standby's node is up, and its container has not exited.
    pub(crate) fn is_standby_up(&self, state: &ClusterState) -> bool {
        let replica = self.replica.as_ref();
        replica.is_some_and(|replica| !state.is_lost(&replica.node) && !has_exited(replica))
    }

    /// Returns true if a standby could be ready to take over within seconds.
    pub(crate) fn is_warm(&self, state: &ClusterState) -> bool {
        let is_warm = |node: &NodeName, data| data == StandbyData::Behind && !state.is_lost(node);

        self.failure.is_none()
            && self
                .standby
                .as_ref()
                .is_some_and(|standby| is_warm(&standby.node, standby.data))
    }
}

/// Returns true if the container runs, whatever the phase of its replica.
pub(crate) fn runs(replica: &Replica) -> bool {
    use ReplicaState::{Degraded, Running, Starting};

    let seen = &replica.observed;
    seen.generation == replica.generation
        && seen.container_id.is_some()
        && matches!(seen.state, Starting | Running | Degraded)
}

pub(crate) fn has_exited(replica: &Replica) -> bool {
    matches!(
        replica.state(),
        ReplicaState::Failed | ReplicaState::Completed
    )
}
