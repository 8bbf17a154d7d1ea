//! Notification driver: on the leader, detects incidents and notifies the receivers. On every
//! node, retries the emails that this node could not deliver to all recipients.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::health::notify::{DeferredMail, Delivery, Watch, due};
use jaco_core::id::ReceiverName;
use jaco_core::node::health::intervals::NOTIFY_INTERVAL;

use crate::member::LocalMember;
use crate::services::notifier::{DeliveryError, Notifier};
use crate::supervisor::{LoopSpec, Reconciler, TaskSet, Wake};

pub(super) struct NotifyLoop {
    pub(super) member: LocalMember,
    pub(super) notifier: Arc<Notifier>,
    pub(super) tasks: TaskSet<ReceiverName>,
    /// Incident tracking state, present only while this node is the leader.
    pub(super) watch: Option<Watch>,
}

#[async_trait]
impl Reconciler for NotifyLoop {
    const SPEC: LoopSpec = LoopSpec {
        wake: Wake::Timer,
        min_interval: NOTIFY_INTERVAL,
        waits_for_upgrade: true,
        ..LoopSpec::new("notify", "cluster")
    };
    type Error = Infallible;

    async fn woken(&mut self) {
        self.tasks.finished().await;
    }

    async fn reconcile(&mut self, _: &Arc<ClusterState>) -> Result<Duration, Infallible> {
        let member = &self.member;
        let consensus = member.consensus.status();
        if !consensus.is_leader() {
            self.watch = None;
            self.spawn_retries();
            return Ok(NOTIFY_INTERVAL);
        }

        if self.watch.is_none() {
            // Catch up first, so as not to resend what the previous leader already sent.
            member.caught_up().await;
        }

        let now = member.clock.now();
        if let Some(change) =
            self.watch
                .get_or_insert_default()
                .check(&member.state(), &consensus, now)
        {
            member.write_as_leader(change).await;
        }

        for delivery in due(&member.state(), self.tasks.busy(), now) {
            let receiver = delivery.receiver.clone();
            self.tasks.spawn(
                receiver,
                send(member.clone(), Arc::clone(&self.notifier), delivery),
            );
        }
        self.spawn_retries();
        Ok(NOTIFY_INTERVAL)
    }
}

impl NotifyLoop {
    fn spawn_retries(&mut self) {
        let now = self.member.clock.now();

        while let Some((receiver, deferred)) = self.notifier.take_due(self.tasks.busy(), now) {
            let notifier = Arc::clone(&self.notifier);
            let work = retry(self.member.clone(), notifier, receiver.clone(), deferred);
            self.tasks.spawn(receiver, work);
        }
    }
}

/// Sends an email again, and clears the receiver's failure once all recipients have it.
async fn retry(
    member: LocalMember,
    notifier: Arc<Notifier>,
    receiver: ReceiverName,
    deferred: DeferredMail,
) {
    let state = member.state();
    let now = member.clock.now();
    let ended = notifier.retry(&state, &receiver, deferred, now).await;

    if let Some(command) = ended.and_then(|deferred| deferred.resolution(&member.state())) {
        member.write(command).await;
    }
}

/// Sends a message and commits the result. The receiver gets no other message until then.
async fn send(member: LocalMember, notifier: Arc<Notifier>, delivery: Delivery) {
    let receiver = &delivery.receiver;
    let address = &delivery.address_sealed;
    let body = delivery.body.clone();
    let now = member.clock.now();
    let Err(error) = notifier.send_or_defer(receiver, address, body, now).await else {
        member.write_with_retry(delivery.outcome(Ok(()))).await;
        return;
    };

    let reason = error.to_string();
    tracing::warn!(subsystem = "cluster", %receiver, reason, "notification delivery failed");

    if matches!(error, DeliveryError::Partial(_)) {
        for command in delivery.partial_outcome(&reason) {
            member.write_with_retry(command).await;
        }
    } else {
        member.write_with_retry(delivery.outcome(Err(reason))).await;
    }
}
