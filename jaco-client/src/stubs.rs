//! Macros that generate code from the table in `calls.rs`, one for each section.

macro_rules! calls {
    ($($section:ident { $($rows:tt)* })*) => {
        use futures::Stream;
        use tonic::{Status, async_trait};

        use crate::client::{CallError, Client, GetQuery, parse};
        use crate::transport::convert::{document, invalid, to_status};
        use crate::transport::MAX_MESSAGE;
        use crate::transport::json::Json;
        use crate::transport::proto::v1 as proto;
        use crate::transport::proto::v1::audit_client::AuditClient;
        use crate::transport::proto::v1::cluster_client::ClusterClient;
        use crate::transport::proto::v1::deploy_client::DeployClient;
        use crate::transport::proto::v1::file_client::FileClient;
        use crate::transport::proto::v1::notify_client::NotifyClient;
        use crate::transport::proto::v1::token_client::TokenClient;
        use crate::transport::proto::v1::volume_client::VolumeClient;
        use crate::transport::proto::v1::watch_client::WatchClient;
        use jaco_core::{cluster, scheduler, view};

        $($section! { $($rows)* })*
    };
}

macro_rules! documents {
    ($(
        $(#[$doc:meta])*
        $name:ident = $client:ident :: $rpc:ident($request:ident) -> $answer:ty;
    )*) => {
        impl Client {$(
            $(#[$doc])*
            pub async fn $name(
                &self,
                message: proto::$request,
            ) -> Result<$answer, CallError> {
                let mut client = $client::new(self.channel())
                    .max_decoding_message_size(MAX_MESSAGE)
                    .max_encoding_message_size(MAX_MESSAGE);
                parse(&self.message(client.$rpc(self.request(message)).await)?)
            }
        )*}
    };
}

macro_rules! streams {
    ($(
        $(#[$doc:meta])*
        $name:ident = $client:ident :: $rpc:ident($request:ident) -> $answer:ty;
    )*) => {
        impl Client {$(
            $(#[$doc])*
            pub async fn $name(
                &self,
                message: proto::$request,
            ) -> Result<impl Stream<Item = Result<$answer, CallError>> + use<>, CallError> {
                let mut client = $client::new(self.channel())
                    .max_decoding_message_size(MAX_MESSAGE);
                self.documents(client.$rpc(self.request(message)).await)
            }
        )*}
    };
}

macro_rules! uploads {
    ($(
        $(#[$doc:meta])*
        $name:ident = $client:ident :: $rpc:ident($request:ident) -> $answer:ty;
    )*) => {
        impl Client {$(
            $(#[$doc])*
            pub(crate) async fn $name(
                &self,
                chunks: impl Stream<Item = proto::$request> + Send + 'static,
            ) -> Result<$answer, CallError> {
                let mut client = $client::new(self.channel());
                self.last_document(client.$rpc(self.signed(chunks)).await).await
            }
        )*}
    };
}

macro_rules! messages {
    ($(
        $(#[$doc:meta])*
        $name:ident = $client:ident :: $rpc:ident($request:ident) -> $answer:ident;
    )*) => {
        impl Client {$(
            $(#[$doc])*
            pub async fn $name(
                &self,
                message: proto::$request,
            ) -> Result<proto::$answer, CallError> {
                let mut client = $client::new(self.channel());
                self.message(client.$rpc(self.request(message)).await)
            }
        )*}
    };
}

macro_rules! kinds {
    ($($(#[$doc:meta])* $name:ident = $kind:literal -> $answer:ty;)*) => {
        impl Client {$(
            $(#[$doc])*
            pub async fn $name(&self, query: GetQuery) -> Result<$answer, CallError> {
                let mut client = DeployClient::new(self.channel())
                    .max_decoding_message_size(MAX_MESSAGE);
                let request = self.request(query.of_kind($kind));
                parse(&Json::from_untyped(self.message(client.get(request).await)?))
            }
        )*}

        /// The server side of `Deploy.Get`.
        #[async_trait]
        pub trait GetKinds: Sync {
            $(async fn $name(&self) -> Result<$answer, jaco_core::error::Error>;)*

            async fn get(&self, kind: &str) -> Result<proto::Document, Status> {
                let refuse = |error| to_status(&error);
                match kind {
                    $($kind => Ok(document(&self.$name().await.map_err(refuse)?)?.into_untyped()),)*
                    other => Err(invalid("kind", format!("unknown kind \"{other}\""))),
                }
            }
        }
    };
}
