//! The calls between members, over gRPC on loopback.

use jaco_adapters::api::node::RemoteNode;
use jaco_adapters::api::{node, volumes};
use jaco_testkit::contract;
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::transport::{Channel, Server};

#[tokio::test]
async fn remote_node_meets_the_contract() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    let endpoint = Channel::from_shared(address).unwrap();

    contract::remote_node::suite(|member| {
        let serve = Server::builder()
            .add_service(volumes::service(&*member.node))
            .add_service(node::service(member.node, member.storage))
            .serve_with_incoming(TcpListenerStream::new(listener));
        tokio::spawn(serve);

        RemoteNode::new(endpoint.connect_lazy(), endpoint.connect_lazy())
    })
    .await;
}
