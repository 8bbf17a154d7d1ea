//! The `HostData` service, for paths of the host and external volumes.

use jaco_client::transport::convert::{JsonReply, answer};
use jaco_core::use_cases::host_data::forget;
use jaco_core::use_cases::receipt::HostDataForgotten;
use tonic::{Request, async_trait};

use super::{Api, refuse};
use crate::transport::proto::v1 as proto;
use crate::transport::proto::v1::host_data_server::HostData;

#[async_trait]
impl HostData for Api {
    async fn forget(&self, request: Request<proto::VolumeRequest>) -> JsonReply<HostDataForgotten> {
        let (caller, request) = self.authenticated(request)?;

        let forgotten = forget(
            &*self.control_plane,
            &caller,
            request.deployment.into(),
            &request.volume,
        );
        answer(&forgotten.await.map_err(refuse)?)
    }
}
