//! The `Notify` service: manages the receivers of incident notifications.

use jaco_client::transport::convert::{JsonReply, answer, invalid};
use jaco_core::cluster::Command;
use jaco_core::cluster::incidents::ReceiverKind;
use jaco_core::health::view::receiver::{self, ReceiverList, ReceiverTests};
use jaco_core::id::ReceiverName;
use jaco_core::use_cases::receipt::{ReceiverAdded, ReceiverRemoved};
use tonic::{Request, async_trait};

use super::{Api, non_empty, refuse};
use crate::transport::proto::v1 as proto;
use crate::transport::proto::v1::notify_server::Notify;

#[async_trait]
impl Notify for Api {
    async fn list(&self, request: Request<proto::ReadRequest>) -> JsonReply<ReceiverList> {
        let (caller, request) = self.authenticated(request)?;
        let state = self.visible_state(&caller, request.consistent).await?;
        answer(&receiver::list(&state))
    }

    async fn add(&self, request: Request<proto::ReceiverRequest>) -> JsonReply<ReceiverAdded> {
        let (caller, request) = self.authenticated(request)?;
        let proto::ReceiverRequest {
            kind,
            name,
            address,
        } = request;
        let Some(kind) = ReceiverKind::parse(&kind) else {
            let kinds = ReceiverKind::ALL.map(ReceiverKind::as_str).join(", ");
            let message = format!("\"{kind}\" is not one of {kinds}");
            return Err(invalid("kind", message));
        };
        let name = ReceiverName::new(name);
        let added = self
            .control_plane
            .add_receiver(&caller, name.clone(), kind, address.into());
        added.await.map_err(refuse)?;
        answer(&ReceiverAdded { name, kind })
    }

    async fn remove(&self, request: Request<proto::NameRequest>) -> JsonReply<ReceiverRemoved> {
        let (caller, request) = self.authenticated(request)?;
        let name = ReceiverName::new(request.name);
        let command = Command::ReceiverRemove { name: name.clone() };
        self.write(&caller, command).await?;
        answer(&ReceiverRemoved {
            name,
            removed: true,
        })
    }

    async fn test(&self, request: Request<proto::NameRequest>) -> JsonReply<ReceiverTests> {
        let (_, request) = self.authenticated(request)?;
        let tests = self
            .control_plane
            .test_receivers(non_empty(request.name))
            .await;
        answer(&tests.map_err(refuse)?)
    }
}
