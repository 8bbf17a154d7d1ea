//! The `Disasters` service, for stores, returned volumes and forks.

use jaco_client::transport::convert::{JsonReply, answer};
use jaco_core::time::Timestamp;
use jaco_core::use_cases::recovery::adopt_volume;
use jaco_core::volumes::Wanted;
use jaco_core::volumes::cluster_restore::RestoreOrder;
use jaco_core::volumes::view::recovery::{ClusterRestore, ForkLeft, StoreListing};
use jaco_core::volumes::view::volume::VolumeRow;
use tonic::{Request, async_trait};

use super::volumes::store_request;
use super::{Api, refuse};
use crate::transport::proto::v1 as proto;
use crate::transport::proto::v1::disasters_server::Disasters;

#[async_trait]
impl Disasters for Api {
    async fn list_store(
        &self,
        request: Request<proto::VolumeStoreRequest>,
    ) -> JsonReply<StoreListing> {
        let (_, request) = self.authenticated(request)?;
        let store = request.store.is_some().then(|| store_request(request));

        answer(&self.control_plane.list_store(store).await.map_err(refuse)?)
    }

    async fn restore(
        &self,
        request: Request<proto::ClusterRestoreRequest>,
    ) -> JsonReply<ClusterRestore> {
        let (caller, request) = self.authenticated(request)?;

        let mut order = RestoreOrder::new(store_request(request.store.unwrap_or_default()));
        order.epoch = request.epoch;
        order.at = request.at_ms.map(Timestamp);
        order.is_drill = request.drill;
        order.allows_empty = request.allow_empty;
        order.keeps_tokens = request.keep_tokens;

        let restore = self.control_plane.restore_cluster(&caller, order);
        answer(&restore.await.map_err(refuse)?)
    }

    async fn adopt_volume(&self, request: Request<proto::VolumeRequest>) -> JsonReply<VolumeRow> {
        let (caller, request) = self.authenticated(request)?;
        let wanted = Wanted {
            deployment: request.deployment.into(),
            key: request.volume,
            node: (!request.node.is_empty()).then(|| request.node.into()),
        };

        let adopted = adopt_volume(&*self.control_plane, &caller, &wanted);
        answer(&adopted.await.map_err(refuse)?)
    }

    async fn leave(&self, request: Request<proto::Empty>) -> JsonReply<ForkLeft> {
        self.authenticated(request)?;

        self.control_plane.leave_fork().await.map_err(refuse)?;
        answer(&self.control_plane.node().into())
    }
}
