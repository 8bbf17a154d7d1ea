//! Finds the work that a volume move must not interrupt.

use crate::cluster::deployment::Phase;
use crate::cluster::one_off::RunKind;
use crate::cluster::state::ClusterState;
use crate::cluster::volume_copies::{Transfer, TransferKind, TransferStage};
use crate::id::{DeploymentName, ReplicaId};

impl Transfer {
    /// Returns a migration or a scheduled run that must end before the transfer stops services.
    ///
    /// A run that mounts no volume counts too, since it may use the database. A restore does not
    /// wait for a run, which may be the cause of the damage.
    pub(crate) fn awaited_work<'a>(&self, state: &'a ClusterState) -> Option<&'a ReplicaId> {
        let is_move = self.kind == TransferKind::Move;
        let is_before_stop = matches!(
            self.stage,
            TransferStage::Replicating | TransferStage::Loading
        );
        if !is_before_stop || !(is_move || self.is_in_place()) {
            return None;
        }
        let deployment = state.deployments.get(&self.deployment)?;

        let runs = deployment
            .one_offs
            .iter()
            .filter(|(name, run)| {
                is_move && matches!(run.kind(name), RunKind::Scheduled | RunKind::Detached)
            })
            .filter_map(|(_, run)| deployment.replicas.get(&run.replica))
            .filter(|run| {
                run.phase == Phase::Active && !run.has_ended() && !state.is_lost(&run.node)
            });
        let mut work = deployment.running_migrations(state).into_iter().chain(runs);
        work.next().map(|replica| &replica.id)
    }
}

impl ClusterState {
    /// Returns true if a move of one of a deployment's volumes has reached `stage`.
    pub(crate) fn is_moving(&self, name: &DeploymentName, stage: TransferStage) -> bool {
        self.volume_copies.transfers.values().any(|transfer| {
            transfer.deployment == *name
                && transfer.kind == TransferKind::Move
                && transfer.stage >= stage
        })
    }
}
