//! The `DnsRecords` service, for the zones whose address records the cluster manages.

use jaco_client::transport::convert::{JsonReply, answer};
use jaco_core::access::Caller;
use jaco_core::cluster::Command;
use jaco_core::error::Error;
use jaco_core::id::Domain;
use jaco_core::ingress::dns_records::DnsAction;
use jaco_core::ingress::view::dns_records::{DnsZoneList, list};
use tonic::{Request, async_trait};

use super::{Api, refuse};
use crate::transport::proto::v1 as proto;
use crate::transport::proto::v1::dns_records_server::DnsRecords;

#[async_trait]
impl DnsRecords for Api {
    async fn list(&self, request: Request<proto::ReadRequest>) -> JsonReply<DnsZoneList> {
        let (caller, request) = self.authenticated(request)?;
        answer(&list(
            &*self.visible_state(&caller, request.consistent).await?,
        ))
    }

    async fn manage(&self, request: Request<proto::ManageZoneRequest>) -> JsonReply<DnsZoneList> {
        let (caller, request) = self.authenticated(request)?;
        let addresses = serde_json::from_value(request.addresses.into()).map_err(|_| {
            refuse(Error::invalid(
                "addresses",
                "addresses must be public, private or floating",
            ))
        })?;

        self.steer_dns(&caller, DnsAction::Manage(domain(&request.zone), addresses))
            .await
    }

    async fn unmanage(&self, request: Request<proto::NameRequest>) -> JsonReply<DnsZoneList> {
        let (caller, request) = self.authenticated(request)?;
        self.steer_dns(&caller, DnsAction::Unmanage(domain(&request.name)))
            .await
    }

    async fn adopt(&self, request: Request<proto::AdoptNameRequest>) -> JsonReply<DnsZoneList> {
        let (caller, request) = self.authenticated(request)?;
        let port = request
            .port
            .map(u16::try_from)
            .transpose()
            .map_err(|_| refuse(Error::invalid("port", "the port must be at most 65535")))?;

        self.steer_dns(&caller, DnsAction::Adopt(domain(&request.name), port))
            .await
    }

    async fn release(&self, request: Request<proto::NameRequest>) -> JsonReply<DnsZoneList> {
        let (caller, request) = self.authenticated(request)?;
        self.steer_dns(&caller, DnsAction::Release(domain(&request.name)))
            .await
    }
}

impl Api {
    async fn steer_dns(&self, caller: &Caller, action: DnsAction) -> JsonReply<DnsZoneList> {
        self.write(caller, Command::SteerDns(action)).await?;
        answer(&list(&*self.state_after_write().await?))
    }
}

fn domain(text: &str) -> Domain {
    text.trim_end_matches('.').to_ascii_lowercase().into()
}
