//! API calls that add and test notification receivers.

use async_trait::async_trait;
use futures::future::join_all;
use jaco_core::access::Caller;
use jaco_core::cluster::Command;
use jaco_core::cluster::incidents::{self, ReceiverKind};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::hash::hex;
use jaco_core::health::notify;
use jaco_core::health::view::receiver::{ReceiverTest, ReceiverTests};
use jaco_core::id::ReceiverName;
use jaco_core::ports::control_plane::NotifyCalls;
use jaco_core::secret::Secret;

use super::LocalControlPlane;

#[async_trait]
impl NotifyCalls for LocalControlPlane {
    async fn add_receiver(
        &self,
        caller: &Caller,
        name: ReceiverName,
        kind: ReceiverKind,
        address: Secret,
    ) -> Result<(), Error> {
        let membership = self.require_member()?;
        incidents::check_receiver(&name, kind, &address)?;

        let member = &membership.member;
        let sealed = membership
            .sealer
            .seal(&incidents::record(&name), address.as_bytes());
        let address_sealed = hex(&sealed);

        let body = notify::test(&member.state(), kind, member.clock.now());
        let tested = membership.notifier.send(&name, &address_sealed, body).await;
        tested.map_err(|reason| {
            let message = format!("cannot send a test message to \"{name}\": {reason}");
            Error::new(ErrorCode::ValidationFailed, message).with("field", "address")
        })?;

        let command = Command::ReceiverSet {
            name,
            kind,
            address_sealed,
        };
        membership.write(caller, command).await.map(drop)
    }

    async fn test_receivers(&self, name: Option<ReceiverName>) -> Result<ReceiverTests, Error> {
        let membership = self.require_member()?;
        let member = &membership.member;
        let state = member.state();
        let receivers = &state.notifications.receivers;
        if let Some(name) = name.as_ref().filter(|name| !receivers.contains_key(*name)) {
            let message = format!("no receiver \"{name}\"; run `jaco notify list`");
            return Err(Error::new(ErrorCode::ValidationFailed, message).with("field", "name"));
        }

        let chosen = receivers
            .iter()
            .filter(|(candidate, _)| name.as_ref().is_none_or(|name| name == *candidate));
        let tests = chosen.map(|(name, receiver)| async {
            let body = notify::test(&state, receiver.kind, member.clock.now());
            let tested = membership
                .notifier
                .send(name, &receiver.address_sealed, body)
                .await;
            ReceiverTest {
                name: name.clone(),
                error: tested.err().map(|error| error.to_string()),
            }
        });

        let receivers = join_all(tests).await;
        Ok(ReceiverTests { receivers })
    }
}
