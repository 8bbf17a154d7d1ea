//! Page driver: on the leader, requests the front pages of deployments that have gone back.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::join_all;
use jaco_core::cluster::ClusterState;
use jaco_core::node::health::intervals::RESYNC_INTERVAL;
use jaco_core::ports::WebProbe;
use jaco_core::status::page_checks::{CHECK_INTERVAL, PageChecker, PageRound};

use crate::member::LocalMember;
use crate::supervisor::{LoopSpec, Reconciler};

pub(super) struct PageCheckLoop {
    pub(super) member: LocalMember,
    pub(super) web: Arc<dyn WebProbe>,
    pub(super) checker: PageChecker,
}

#[async_trait]
impl Reconciler for PageCheckLoop {
    const SPEC: LoopSpec = LoopSpec {
        min_interval: Duration::from_millis(250),
        waits_for_upgrade: true,
        ..LoopSpec::new("page_checks", "scheduler")
    };

    type Error = Infallible;

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, Infallible> {
        let member = &self.member;
        if !member.consensus.status().is_leader() {
            self.checker = PageChecker::default();
            return Ok(RESYNC_INTERVAL);
        }

        let rounds = self.checker.due(state, &member.name, member.clock.now());
        join_all(Vec::from_iter(
            rounds.into_iter().map(|round| self.run(round)),
        ))
        .await;

        Ok(if self.checker.is_idle() {
            RESYNC_INTERVAL
        } else {
            CHECK_INTERVAL
        })
    }
}

impl PageCheckLoop {
    async fn run(&self, round: PageRound) {
        let mut calls = Vec::new();
        for request in &round.requests {
            calls.push(
                self.web
                    .ask_replica(request.replica, &request.authority, &request.target),
            );
        }

        let answers = join_all(calls).await;
        if let Some(result) = round.conclude(&answers) {
            self.member.write(result).await;
        }
    }
}
