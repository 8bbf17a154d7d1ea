//! History driver: stores a sample of the cluster's usage every minute, if that is turned on.

use std::io;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::health::view::top::top;
use jaco_core::health::view::usage_history::{SAMPLE_INTERVAL, StoredUsage, is_recorded};

use crate::member::LocalMember;
use crate::services::usage_files::UsageFiles;
use crate::supervisor::{LoopSpec, Reads, Reconciler, Wake};

pub(super) struct HistoryLoop {
    pub(super) member: LocalMember,
    pub(super) files: UsageFiles,
}

#[async_trait]
impl Reconciler for HistoryLoop {
    const SPEC: LoopSpec = LoopSpec {
        wake: Wake::Timer,
        reads: Reads::CurrentState,
        ..LoopSpec::new("usage_history", "runtime")
    };
    type Error = io::Error;

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> io::Result<Duration> {
        let member = &self.member;

        if !is_recorded(state) {
            self.files.remove_all()?;
        } else if member.consensus.status().leader.is_some() {
            // Without a leader, the state would repeat its last figures.
            let now = member.clock.now();
            let state = Arc::clone(state);
            let files = self.files.clone();
            let append = move || {
                let top = top(&state);
                let owners = state
                    .replicas()
                    .map(|replica| (&replica.id, &replica.deployment));
                files.append(
                    StoredUsage::of(&top, now).with_deployments(&top, owners),
                    now,
                )
            };
            member
                .executor
                .unblock(append)
                .await
                .unwrap_or_else(|panic| resume_unwind(panic))?;
        }

        Ok(SAMPLE_INTERVAL)
    }
}
