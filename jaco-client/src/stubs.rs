//! Macros that generate code from the table in `calls.rs`, one for each section.

macro_rules! calls {
    ($($section:ident { $($rows:tt)* })*) => {
        use futures::{Stream, StreamExt};
        use tonic::{Status, async_trait};

        use crate::client::{CallError, Client, GetQuery};
        use crate::failover::parse;
        use crate::transport::convert::{document, invalid, to_status};
        use crate::transport::MAX_MESSAGE;
        use crate::transport::json::Json;
        use crate::transport::json_calls::JsonCall;
        use crate::transport::proto::v1 as proto;
        use crate::transport::proto::v1::audit_client::AuditClient;
        use crate::transport::proto::v1::dns_records_client::DnsRecordsClient;
        use crate::transport::proto::v1::host_data_client::HostDataClient;
        use crate::transport::proto::v1::imports_client::ImportsClient;
        use crate::transport::proto::v1::cluster_client::ClusterClient;
        use crate::transport::proto::v1::commits_client::CommitsClient;
        use crate::transport::proto::v1::deploy_client::DeployClient;
        use crate::transport::proto::v1::disasters_client::DisastersClient;
        use crate::transport::proto::v1::exposure_client::ExposureClient;
        use crate::transport::proto::v1::file_client::FileClient;
        use crate::transport::proto::v1::notify_client::NotifyClient;
        use crate::transport::proto::v1::preview_client::PreviewClient;
        use crate::transport::proto::v1::releases_client::ReleasesClient;
        use crate::transport::proto::v1::source_client::SourceClient;
        use crate::transport::proto::v1::token_client::TokenClient;
        use crate::transport::proto::v1::volume_client::VolumeClient;
        use crate::transport::proto::v1::watch_client::WatchClient;
        use jaco_core::access::rpc::{RPCS, Rpc};
        use jaco_core::release::Version;
        use jaco_core::{
            access, deployments, forecast, health, images, ingress, network,
            status, use_cases, volumes,
        };

        $($section! { $($rows)* })*

        /// Returns the calls that the exposed domain serves as JSON.
        pub fn json_calls() -> impl Iterator<Item = (&'static Rpc, &'static JsonCall)> {
            RPCS.iter().filter(|rpc| rpc.is_exposed()).filter_map(|rpc| {
                let mut all = READS.iter().chain([&GET]).chain(WRITES);
                Some((rpc, all.find(|call| call.is_for(rpc))?))
            })
        }
    };
}

macro_rules! json_call {
    ($(#[$doc:meta])* $client:ident :: $rpc:ident($request:ident) -> $answer:ty) => {
        JsonCall::new::<proto::$request>(
            [stringify!($client), stringify!($rpc)],
            stringify!($($doc)*),
            |types| types.subschema_for::<$answer>(),
        )
    };
}

macro_rules! documents {
    ($(
        $(#[$doc:meta])*
        $name:ident = $client:ident :: $rpc:ident($request:ident) -> $answer:ty
            $(, since $since:expr)?;
    )*) => {
        static WRITES: &[JsonCall] =
            &[$(json_call!($(#[$doc])* $client::$rpc($request) -> $answer)),*];

        impl Client {$(
            $(#[$doc])*
            pub async fn $name(
                &self,
                message: proto::$request,
            ) -> Result<$answer, CallError> {
                $(self.require_version($since).await?;)?

                let send = async |channel, request| {
                    let mut client = $client::new(channel)
                        .max_decoding_message_size(MAX_MESSAGE)
                        .max_encoding_message_size(MAX_MESSAGE);
                    client.$rpc(request).await
                };
                parse(&self.write(message, send).await?)
            }
        )*}
    };
}

macro_rules! reads {
    ($(
        $(#[$doc:meta])*
        $name:ident = $client:ident :: $rpc:ident($request:ident) -> $answer:ty;
    )*) => {
        static READS: &[JsonCall] =
            &[$(json_call!($(#[$doc])* $client::$rpc($request) -> $answer)),*];

        impl Client {$(
            $(#[$doc])*
            pub async fn $name(&self, message: proto::$request) -> Result<$answer, CallError> {
                let daemon = self.daemons.current();
                let mut client = $client::new(daemon.channel())
                    .max_decoding_message_size(MAX_MESSAGE)
                    .max_encoding_message_size(MAX_MESSAGE);
                parse(&daemon.message(client.$rpc(self.signed(message)).await)?)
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
                let daemon = self.daemons.current();
                let mut client = $client::new(daemon.channel())
                    .max_decoding_message_size(MAX_MESSAGE);
                let documents = daemon.messages(client.$rpc(self.signed(message)).await)?;
                Ok(documents.map(|document| parse(&document?)))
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
                let daemon = self.daemons.current();
                let mut client = $client::new(daemon.channel());
                daemon.last_document(client.$rpc(self.signed(chunks)).await).await
            }
        )*}
    };
}

macro_rules! exchanges {
    ($(
        $(#[$doc:meta])* $name:ident = $client:ident :: $rpc:ident($request:ident) -> $answer:ty;
    )*) => {
        impl Client {$(
            $(#[$doc])*
            pub(crate) async fn $name(
                &self,
                chunks: impl Stream<Item = proto::$request> + Send + 'static,
            ) -> Result<impl Stream<Item = Result<$answer, CallError>>, CallError> {
                let daemon = self.daemons.current();
                let mut client = $client::new(daemon.channel());
                daemon.documents(client.$rpc(self.signed(chunks)).await)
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
                let send = async |channel, request| $client::new(channel).$rpc(request).await;
                self.write(message, send).await
            }
        )*}
    };
}

macro_rules! kinds {
    ($($(#[$doc:meta])* $name:ident = $kind:literal -> $answer:ty;)*) => {
        static GET: JsonCall = JsonCall::new::<proto::GetRequest>(
            ["DeployClient", "get"],
            stringify!(doc = "Returns one object or all objects of a kind."),
            |types| schemars::json_schema!({"anyOf": [$(types.subschema_for::<$answer>()),*]}),
        );

        impl Client {$(
            $(#[$doc])*
            pub async fn $name(&self, query: GetQuery) -> Result<$answer, CallError> {
                let daemon = self.daemons.current();
                let mut client = DeployClient::new(daemon.channel())
                    .max_decoding_message_size(MAX_MESSAGE);
                let request = self.signed(query.of_kind($kind));
                parse(&Json::from_untyped(daemon.message(client.get(request).await)?))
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
