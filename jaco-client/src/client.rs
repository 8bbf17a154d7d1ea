//! A client for the daemon's API, over its Unix socket, SSH or TLS.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::{Stream, StreamExt};
use jaco_core::context::Remote;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::hash::sha256_hex;
use jaco_core::images::push::{PushedImage, is_kept};
use jaco_core::ports::Ids;
use jaco_core::ports::container_exec::ExecInputs;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::control_plane::{Admission, AdmissionRequest};
use jaco_core::trace::TraceParent;
use jaco_core::view::cluster::ClusterStatus;
use jaco_core::view::image::ImagePush;
use jaco_core::view::volume::VolumeRow;
use prost::Message;
use serde::de::DeserializeOwned;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};

use crate::system::SystemIds;
use crate::transport::archive::{ArchiveChunk, send};
use crate::transport::convert::{WRITE_ID, from_status, root_cause};
use crate::transport::exec::inputs;
use crate::transport::json::Json;
use crate::transport::proto::v1 as proto;
use crate::transport::proto::v1::cluster_client::ClusterClient;
use crate::transport::proto::v1::deploy_client::DeployClient;
use crate::transport::proto::v1::exec_client::ExecClient;
use crate::transport::proto::v1::logs_client::LogsClient;
use crate::transport::proto::v1::volume_client::VolumeClient;
use crate::transport::spans::{TRACEPARENT, parent_of_calls};
use crate::transport::{CHUNK_BYTES, MAX_MESSAGE, Reply, connect, tls};

pub use crate::transport::proto::v1 as messages;

/// The reason why a call failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CallError {
    /// The daemon rejected the call with one of JACO's error codes.
    #[error(transparent)]
    Refused(#[from] Error),
    /// No daemon could be reached.
    #[error("cannot reach {target}: {reason}")]
    Unreachable { target: String, reason: String },
    /// Only this daemon failed, and a retry will go to another one. Retried writes are
    /// deduplicated.
    #[error(transparent)]
    RetryOnOtherNode(Box<CallError>),
}

/// The way in which a daemon's certificate is verified.
#[derive(Clone, Copy, Debug)]
pub enum Trust<'a> {
    /// The certificate must be issued by this PEM-encoded CA.
    Certificate(&'a str),
    /// The certificate must be issued by the CA whose public key has this hex SHA-256 hash.
    KeyHash(&'a str),
    /// The certificate must be issued by a CA that the system trusts.
    Host,
}

/// `ssh` option that sets the connection timeout, after which the next host is tried.
const SSH_TIMEOUT: &str = "-oConnectTimeout=5";

/// The arguments of the `get_` calls.
#[derive(Clone, Debug, Default)]
pub struct GetQuery {
    /// Name of the object, or empty for a list.
    pub name: String,
    pub show_secrets: bool,
    pub consistent: bool,
}

impl GetQuery {
    /// Creates a query for one object, read from the node's local state.
    pub fn named(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            ..Self::default()
        }
    }

    pub(crate) fn of_kind(self, kind: &str) -> proto::GetRequest {
        proto::GetRequest {
            kind: kind.to_owned(),
            name: self.name,
            show_secrets: self.show_secrets,
            consistent: self.consistent,
        }
    }
}

/// A client for a cluster's API. It connects on first use.
///
/// Wrap each write in [`Client::retry`]. Outside it, a write that equals an earlier one of the same
/// client counts as its retry, and is not applied again.
///
/// Each call has a fixed response type:
///
/// ```no_run
/// # use jaco_client::{CallError, Client};
/// # use jaco_core::view::cluster::NodeInventory;
/// async fn read(client: &Client) -> Result<NodeInventory, CallError> {
///     client.nodes(Default::default()).await
/// }
/// ```
///
/// ```compile_fail,E0308
/// # use jaco_client::{CallError, Client};
/// # use jaco_core::view::cluster::ClusterStatus;
/// async fn read(client: &Client) -> Result<ClusterStatus, CallError> {
///     client.nodes(Default::default()).await
/// }
/// ```
#[derive(Clone)]
pub struct Client {
    /// One channel for each daemon that can serve calls.
    channels: Arc<[Channel]>,
    /// Selects the current channel. Incremented on each failover.
    next: Arc<AtomicUsize>,
    bearer: Option<MetadataValue<Ascii>>,
    target: String,
    /// Random value from which this client's write IDs are derived.
    nonce: Arc<str>,
    pub(crate) on_retry: fn(&CallError),
}

/// Returns the trace context for a call: the current span, or else the one inherited through
/// `TRACEPARENT`.
fn trace() -> Option<TraceParent> {
    let inherited = || std::env::var(TRACEPARENT.to_uppercase()).ok();
    let own = parent_of_calls(&tracing::Span::current());
    own.or_else(|| TraceParent::parse(&inherited()?))
}

impl Client {
    fn over(channels: impl Into<Arc<[Channel]>>, target: &str) -> Self {
        Self {
            channels: channels.into(),
            next: Arc::default(),
            bearer: None,
            target: target.to_owned(),
            nonce: SystemIds.secret().into(),
            on_retry: |_| {},
        }
    }

    /// Creates a client for the cluster that a context describes. `ssh` does not prompt.
    ///
    /// # Errors
    ///
    /// Returns `validation_failed` if an address, the CA or the token is malformed.
    pub fn connect(remote: &Remote) -> Result<Self, Error> {
        match remote {
            Remote::Api(access) => {
                let hash = Trust::KeyHash(&access.ca_hash);
                let trust = access.ca_cert.as_deref().map_or(hash, Trust::Certificate);
                Self::remote(&access.addresses, trust, &access.token)
            }
            Remote::Ssh(urls) => Ok(Self::ssh(urls, false)),
        }
    }

    /// Sets a function that gets the error before the first retry of each operation.
    #[must_use]
    pub fn on_retry(self, on_retry: fn(&CallError)) -> Self {
        Self { on_retry, ..self }
    }

    /// Returns a client whose writes do not count as retries of this one's.
    pub(crate) fn with_new_write_ids(&self) -> Self {
        Self {
            nonce: SystemIds.secret().into(),
            ..self.clone()
        }
    }

    /// Creates a client for the daemon at a local socket.
    pub fn local(socket: PathBuf) -> Self {
        let target = socket.display().to_string();
        Self::over([connect::unix(socket)], &target)
    }

    /// Creates a client that connects through the system's `ssh`, trying `urls` in order. If
    /// `may_ask` is set, `ssh` may prompt for a passphrase or to confirm a host key.
    pub fn ssh(urls: &[String], may_ask: bool) -> Self {
        let mut options = Vec::new();
        options.extend((!may_ask).then_some("-oBatchMode=yes"));
        options.extend((urls.len() > 1).then_some(SSH_TIMEOUT));

        let arguments = |url| [&options[..], &[url, "jaco", "dial-stdio"]].concat();
        let commands: Vec<Vec<String>> = urls
            .iter()
            .map(|url| arguments(url).into_iter().map(str::to_owned).collect())
            .collect();

        let channels = (0..urls.len()).map(|first| {
            let mut commands = commands.clone();
            commands.rotate_left(first);
            connect::program("ssh", commands)
        });
        Self::over(channels.collect::<Vec<_>>(), &urls.join(", "))
    }

    /// Creates a client that connects over TLS, trying `addresses` in order. The token is sent only
    /// to a daemon whose certificate satisfies `trust`.
    ///
    /// # Errors
    ///
    /// Returns `validation_failed` if an address, the CA or the token is malformed.
    pub fn remote(addresses: &[String], trust: Trust<'_>, token: &str) -> Result<Self, Error> {
        let invalid = |what: &str, reason: String| {
            Error::new(ErrorCode::ValidationFailed, format!("{what}: {reason}")).with("field", what)
        };

        let config = match trust {
            Trust::Certificate(pem) => tls::api_client(pem),
            Trust::KeyHash(hash) => tls::joining_client(hash),
            Trust::Host => tls::api_client_of_host(),
        };
        let config = config.map_err(|error| invalid("ca-cert", error.to_string()))?;
        let config = Arc::new(config.into());

        let channels = (0..addresses.len()).map(|first| {
            let mut others = addresses.to_vec();
            others.rotate_left(first);
            let address = others.remove(0);
            connect::tls(&address, &others, Arc::clone(&config))
        });
        let channels = channels
            .collect::<Result<Arc<[Channel]>, _>>()
            .map_err(|error| invalid("server", error.to_string()))?;
        if channels.is_empty() {
            return Err(invalid("server", "missing server address".to_owned()));
        }

        let bearer = format!("Bearer {token}")
            .parse()
            .map_err(|_| invalid("token", "may contain only letters and digits".to_owned()))?;
        Ok(Self {
            bearer: Some(bearer),
            ..Self::over(channels, &addresses.join(", "))
        })
    }

    /// Creates a client for a joining host, which has only the hash of the cluster's CA.
    ///
    /// # Errors
    ///
    /// Returns `validation_failed` if the address is malformed.
    pub fn joining(address: &str, ca_hash: &str) -> Result<Self, Error> {
        let config = tls::joining_client(ca_hash).map_err(Error::internal)?;
        let channel = connect::tls(address, &[], Arc::new(config.into())).map_err(|error| {
            Error::new(ErrorCode::ValidationFailed, format!("peer: {error}")).with("field", "peer")
        })?;
        Ok(Self::over([channel], address))
    }

    /// Builds a request with the caller's credentials and a write ID. Identical requests get the
    /// same ID, so a retried write is applied only once.
    pub(crate) fn request<T: Message>(&self, message: T) -> Request<T> {
        let encoded = message.encode_to_vec();
        let kind = std::any::type_name::<T>();
        let id = [self.nonce.as_bytes(), kind.as_bytes(), &encoded].concat();
        let mut request = self.signed(message);
        if let Ok(id) = sha256_hex(&id).parse() {
            request.metadata_mut().insert(WRITE_ID, id);
        }
        request
    }

    pub(crate) fn signed<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(bearer) = &self.bearer {
            request
                .metadata_mut()
                .insert("authorization", bearer.clone());
        }
        if let Some(trace) = trace().and_then(|trace| trace.to_string().parse().ok()) {
            request.metadata_mut().insert(TRACEPARENT, trace);
        }
        request
    }

    /// Returns the channel to the currently selected daemon.
    pub(crate) fn channel(&self) -> Channel {
        let turn = self.next.load(Ordering::Relaxed);
        self.channels[turn % self.channels.len()].clone()
    }

    fn failed(&self, status: &Status) -> CallError {
        let error = self.reason(status);
        let is_node_specific = match &error {
            // This daemon may be partitioned from the leader, or may no longer be a member.
            CallError::Refused(error) => matches!(
                error.code,
                ErrorCode::NoLeader | ErrorCode::QuorumLost | ErrorCode::ClusterUninitialized
            ),
            // If no connection was established, all addresses have already been tried.
            _ => connect::was_reached(status),
        };

        if self.channels.len() == 1 || !is_node_specific {
            return error;
        }
        self.next.fetch_add(1, Ordering::Relaxed);
        CallError::RetryOnOtherNode(Box::new(error))
    }

    fn reason(&self, status: &Status) -> CallError {
        if let Some(error) = from_status(status) {
            return CallError::Refused(error);
        }

        let reason = root_cause(status);
        if connect::is_untrusted(status) {
            let message = format!("{} is not trusted: {reason}", self.target);
            return CallError::Refused(Error::new(ErrorCode::TlsUntrusted, message));
        }

        if matches!(
            status.code(),
            Code::InvalidArgument | Code::OutOfRange | Code::Unimplemented
        ) {
            let message = status.message().to_owned();
            return CallError::Refused(Error::new(ErrorCode::ValidationFailed, message));
        }

        CallError::Unreachable {
            target: self.target.clone(),
            reason,
        }
    }

    pub(crate) fn message<T>(&self, answer: Reply<T>) -> Result<T, CallError> {
        let answer = answer.map_err(|status| self.failed(&status))?;
        Ok(answer.into_inner())
    }

    pub(crate) fn documents<T: DeserializeOwned + 'static>(
        &self,
        answer: Reply<Streaming<Json<T>>>,
    ) -> Result<impl Stream<Item = Result<T, CallError>> + use<T>, CallError> {
        let stream = self.message(answer)?;
        let client = self.clone();
        Ok(stream.map(move |item| match item {
            Ok(document) => parse(&document),
            Err(status) => Err(client.failed(&status)),
        }))
    }

    /// Presents a join token and requests admission to the cluster.
    ///
    /// # Errors
    ///
    /// Fails if the member is unreachable or rejects the request.
    pub async fn present_join_token(
        &self,
        request: AdmissionRequest,
    ) -> Result<Admission, CallError> {
        let mut client = ClusterClient::new(self.channel());
        let message = proto::EnterRequest {
            secret: request.secret.to_string(),
            hostname: request.hostname.to_string(),
            csr_pem: request.csr,
            api_address: request.api_address,
            cluster_address: request.cluster_address,
            version: request.version,
        };

        let answer = client.enter(self.request(message)).await;
        let answer = self.message(answer)?;
        Ok(Admission {
            cluster_id: answer.cluster_id,
            member: answer.member,
            chain: answer.certificate,
            state_key: answer.state_key,
        })
    }

    /// Returns the cluster's status from the first daemon that is a member, or else from the last.
    /// A removed node answers that call without an error, so it causes no failover by itself.
    ///
    /// # Errors
    ///
    /// Fails if a daemon is unreachable or rejects the call.
    pub async fn status_of_member(
        &self,
        request: proto::ReadRequest,
    ) -> Result<ClusterStatus, CallError> {
        for _ in 1..self.channels.len() {
            let status = self.cluster_status(request).await?;
            if status.initialized {
                return Ok(status);
            }
            self.next.fetch_add(1, Ordering::Relaxed);
        }
        self.cluster_status(request).await
    }

    /// Checks that the daemon responds. Does not parse the response, which may come from a newer
    /// version.
    ///
    /// # Errors
    ///
    /// Fails if the daemon is unreachable or rejects the call.
    pub async fn ping(&self) -> Result<(), CallError> {
        let mut client = ClusterClient::new(self.channel()).max_decoding_message_size(MAX_MESSAGE);
        let request = self.request(proto::ReadRequest { consistent: false });
        self.message(client.status(request).await).map(drop)
    }

    /// Uploads the blobs of a bundle that the cluster does not have, so that an apply can refer to
    /// them.
    ///
    /// # Errors
    ///
    /// Fails if the daemon is unreachable or rejects the upload.
    pub async fn send_contents(
        &self,
        deployment: &str,
        contents: &BTreeMap<String, Vec<u8>>,
    ) -> Result<(), CallError> {
        if contents.is_empty() {
            return Ok(());
        }

        let mut client = DeployClient::new(self.channel());
        let list = proto::ContentList {
            deployment: deployment.to_owned(),
            hashes: contents.keys().cloned().collect(),
        };
        let missing = client.missing(self.request(list)).await;
        let missing = self.message(missing)?;

        let bytes = missing.hashes.iter().filter_map(|hash| contents.get(hash));
        let chunks: Vec<proto::ContentPiece> = bytes.flat_map(|bytes| chunks(bytes)).collect();
        if chunks.is_empty() {
            return Ok(());
        }

        let sent = client.send(self.signed(futures::stream::iter(chunks)));
        self.message(sent.await).map(drop)
    }

    /// Pushes an image to the nodes, from an archive written by `docker save`. Sends only the parts
    /// that the daemon has not cached. Calls `progress` with the size of each part, and true if it
    /// was sent.
    ///
    /// # Errors
    ///
    /// Fails if the call fails or the archive cannot be read.
    pub async fn push_image(
        &self,
        image: PushedImage,
        archive: Box<dyn Archive>,
        progress: impl Fn(usize, bool) + Send + 'static,
    ) -> Result<ImagePush, CallError> {
        let mut client = DeployClient::new(self.channel());
        let held = client.uploaded(self.signed(proto::Empty {})).await;
        let held: BTreeSet<String> = self.message(held)?.hashes.into_iter().collect();

        let first = proto::ImagePiece {
            name: image.name,
            id: image.id,
            arch: image.arch,
            to: image.to.iter().map(ToString::to_string).collect(),
            ..proto::ImagePiece::default()
        };
        let chunk = move |data: Vec<u8>| {
            let kept = is_kept(&data)
                .then(|| sha256_hex(&data))
                .filter(|hash| held.contains(hash));
            progress(data.len(), kept.is_none());
            proto::ImagePiece {
                data: if kept.is_some() { Vec::new() } else { data },
                kept: kept.unwrap_or_default(),
                ..proto::ImagePiece::default()
            }
        };

        let pushed = send(first, archive, chunk, async |chunks| {
            self.upload_image(chunks).await
        });
        pushed.await.map_err(archive_interrupted)?
    }

    /// Streams the contents of a volume as a tar archive.
    ///
    /// # Errors
    ///
    /// Fails if the call fails. The stream yields an error if the archive is truncated.
    pub async fn backup_volume(
        &self,
        request: proto::VolumeRequest,
    ) -> Result<impl Stream<Item = Result<Vec<u8>, CallError>> + use<>, CallError> {
        let mut client = VolumeClient::new(self.channel());
        self.archive(client.backup(self.signed(request)).await)
    }

    /// Streams the cluster state as an encrypted tar archive.
    ///
    /// # Errors
    ///
    /// Fails if the call fails. The stream yields an error if the archive is truncated.
    pub async fn back_up(
        &self,
    ) -> Result<impl Stream<Item = Result<Vec<u8>, CallError>> + use<>, CallError> {
        let mut client = ClusterClient::new(self.channel());
        self.archive(client.backup(self.signed(proto::Empty {})).await)
    }

    fn archive<T: ArchiveChunk>(
        &self,
        answer: Reply<Streaming<T>>,
    ) -> Result<impl Stream<Item = Result<Vec<u8>, CallError>> + use<T>, CallError> {
        let chunks = self.message(answer)?;
        let client = self.clone();
        Ok(chunks.map(move |chunk| match chunk {
            Ok(chunk) => Ok(chunk.data()),
            Err(status) => Err(client.failed(&status)),
        }))
    }

    /// Restores a volume from a tar archive, which may be compressed.
    ///
    /// # Errors
    ///
    /// Fails if the call fails or the archive cannot be read.
    pub async fn restore_volume(
        &self,
        request: proto::VolumeRequest,
        archive: Box<dyn Archive>,
    ) -> Result<VolumeRow, CallError> {
        let first = proto::VolumePiece {
            volume: Some(request),
            data: Vec::new(),
        };
        let chunk = |data| proto::VolumePiece { volume: None, data };
        let restored = send(first, archive, chunk, async |chunks| {
            self.upload_volume(chunks).await
        });
        restored.await.map_err(archive_interrupted)?
    }

    /// Returns the only document of a streamed response, which may arrive long after the headers.
    pub(crate) async fn last_document<T: DeserializeOwned + 'static>(
        &self,
        answer: Reply<Streaming<Json<T>>>,
    ) -> Result<T, CallError> {
        let mut answers = std::pin::pin!(self.documents(answer)?);
        let archive_interrupted =
            || Err(Error::internal("the daemon closed the connection without a response").into());
        answers.next().await.unwrap_or_else(archive_interrupted)
    }

    /// Streams the log lines of a service.
    ///
    /// # Errors
    ///
    /// Fails if the daemon is unreachable or rejects the call.
    pub async fn logs(
        &self,
        request: proto::LogsRequest,
    ) -> Result<impl Stream<Item = Result<proto::LogsLine, CallError>> + use<>, CallError> {
        let mut client = LogsClient::new(self.channel());
        let answer = client.stream(self.request(request)).await;
        let stream = self.message(answer)?;
        let client = self.clone();
        Ok(stream.map(move |item| item.map_err(|status| client.failed(&status))))
    }

    /// Runs a command in an existing or one-off container.
    ///
    /// # Errors
    ///
    /// Fails if the daemon is unreachable or rejects the call.
    pub async fn exec(
        &self,
        start: proto::ExecStart,
        input: Box<dyn ExecInputs>,
    ) -> Result<impl Stream<Item = Result<proto::ExecOutput, CallError>> + use<>, CallError> {
        let mut client = ExecClient::new(self.channel());
        let is_one_off = start.one_off;
        let request = self.signed(inputs(start, input));
        let output = if is_one_off {
            client.run_one_off(request).await
        } else {
            client.run(request).await
        };

        let output = self.message(output)?;
        let client = self.clone();
        Ok(output.map(move |item| item.map_err(|status| client.failed(&status))))
    }
}

pub(crate) fn parse<T: DeserializeOwned>(document: &Json<T>) -> Result<T, CallError> {
    document
        .parse()
        .map_err(|error| Error::internal(error).into())
}

/// Returns the error for a local archive that could not be read to the end.
fn archive_interrupted(reason: String) -> Error {
    Error::new(ErrorCode::ValidationFailed, reason)
}

/// Splits a blob into messages. An empty blob produces one empty message.
fn chunks(bytes: &[u8]) -> Vec<proto::ContentPiece> {
    let chunk = |data: &[u8]| proto::ContentPiece {
        data: data.to_vec(),
        last: false,
    };

    let mut chunks: Vec<_> = bytes.chunks(CHUNK_BYTES).map(chunk).collect();
    // An empty blob still needs a chunk to mark its end.
    if chunks.is_empty() {
        chunks.push(chunk(&[]));
    }
    if let Some(end) = chunks.last_mut() {
        end.last = true;
    }
    chunks
}
