//! A client for the daemon's API, over its Unix socket, SSH or TLS.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use futures::{Stream, TryStreamExt};
use jaco_core::context::Remote;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::hash::sha256_hex;
use jaco_core::health::view::cluster::ClusterStatus;
use jaco_core::images::push::{PushedImage, is_kept};
use jaco_core::images::view::image::ImagePush;
use jaco_core::manifest::bounds::MAX_CONTENTS;
use jaco_core::ports::container_exec::ExecInputs;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::control_plane::{Admission, AdmissionRequest};
use jaco_core::release::Version;
use jaco_core::trace::TraceParent;
use jaco_core::volumes::view::volume::VolumeRow;
use prost::Message;
use tonic::Request;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;

use crate::failover::KnownDaemons;
use crate::transport::archive::{ArchiveChunk, send};
use crate::transport::convert::WRITE_ID;
use crate::transport::exec::inputs;
use crate::transport::proto::v1 as proto;
use crate::transport::proto::v1::cluster_client::ClusterClient;
use crate::transport::proto::v1::deploy_client::DeployClient;
use crate::transport::proto::v1::exec_client::ExecClient;
use crate::transport::proto::v1::logs_client::LogsClient;
use crate::transport::proto::v1::volume_client::VolumeClient;
use crate::transport::spans::{TRACEPARENT, parent_of_calls};
use crate::transport::{CHUNK_BYTES, MAX_MESSAGE, Reply, connect, exposed, tls};
use crate::write_ids::WriteIds;

pub use crate::error::CallError;
pub use crate::transport::proto::v1 as messages;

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
/// Wrap calls in [`Client::retry`]. Outside it, a write counts as the retry of an equal write
/// without a definite result, unless another write has succeeded in between.
///
/// Each call has a fixed response type:
///
/// ```no_run
/// # use jaco_client::{CallError, Client};
/// # use jaco_core::health::view::cluster::NodeList;
/// async fn read(client: &Client) -> Result<NodeList, CallError> {
///     client.nodes(Default::default()).await
/// }
/// ```
///
/// ```compile_fail,E0308
/// # use jaco_client::{CallError, Client};
/// # use jaco_core::health::view::cluster::ClusterStatus;
/// async fn read(client: &Client) -> Result<ClusterStatus, CallError> {
///     client.nodes(Default::default()).await
/// }
/// ```
#[derive(Clone)]
pub struct Client {
    pub(crate) daemons: Arc<KnownDaemons>,
    bearer: Option<MetadataValue<Ascii>>,
    pub(crate) write_ids: Arc<WriteIds>,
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
            daemons: KnownDaemons::new(channels.into(), target),
            bearer: None,
            write_ids: Arc::default(),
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
            Remote::Exposed(access) => {
                let ca = access.ca_cert.as_deref();
                let trust = ca.map_or(Trust::Host, Trust::Certificate);
                Self::exposed(std::slice::from_ref(&access.host), trust, &access.token)
            }
        }
    }

    /// Sets a function that gets the error before the first retry of each operation.
    #[must_use]
    pub fn on_retry(self, on_retry: fn(&CallError)) -> Self {
        Self { on_retry, ..self }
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

        Self::over(channels, &addresses.join(", ")).with_token(token)
    }

    /// Creates a client for the domain of `jaco api expose`, which may be behind a proxy. Each of
    /// `hosts` is a name with an optional port, and they are tried in order.
    ///
    /// # Errors
    ///
    /// Returns `validation_failed` if a host, the CA or the token is malformed.
    pub fn exposed(hosts: &[String], trust: Trust<'_>, token: &str) -> Result<Self, Error> {
        let config = match trust {
            Trust::Certificate(pem) => tls::exposed_client(Some(pem)),
            Trust::KeyHash(hash) => tls::joining_client(hash),
            Trust::Host => tls::exposed_client(None),
        };
        let config =
            config.map_err(|error| Error::invalid("ca-cert", format!("ca-cert: {error}")))?;

        let channel = exposed::channel(hosts, &config, &bearer(token)?)
            .map_err(|error| Error::invalid("server", format!("server: {error}")))?;
        Self::over([channel], &format!("https://{}", hosts.join(", "))).with_token(token)
    }

    /// Creates a client for a server of this process, without TLS.
    #[doc(hidden)]
    pub fn loopback(port: u16) -> Self {
        Self::over([connect::loopback(port)], "this node")
    }

    /// Returns a client with another token, on the same connections.
    #[doc(hidden)]
    pub fn with_token(&self, token: &str) -> Result<Self, Error> {
        Ok(Self {
            bearer: Some(bearer(token)?),
            ..self.with_own_writes()
        })
    }

    /// Returns a client whose writes never count as retries of this one's.
    #[doc(hidden)]
    #[must_use]
    pub fn with_own_writes(&self) -> Self {
        Self {
            write_ids: Arc::default(),
            ..self.clone()
        }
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

    /// Fails if the daemon is older than `needed`, and would ignore parts of a request.
    pub(crate) async fn require_version(&self, needed: Version) -> Result<(), CallError> {
        let own = self.own_rights(proto::Empty {}).await?;
        if own
            .daemon_version
            .parse()
            .is_ok_and(|version: Version| version >= needed)
        {
            return Ok(());
        }

        let message = format!(
            "this request needs JACO {needed} on the node that receives it; upgrade the cluster \
             first, or use its version of `jaco`"
        );
        Err(Error::invalid("version", message).into())
    }

    /// Sends a write with an ID, so that a retry has no second effect.
    pub(crate) async fn write<T, R, F>(
        &self,
        message: T,
        send: impl FnOnce(Channel, Request<T>) -> F,
    ) -> Result<R, CallError>
    where
        T: Message,
        F: Future<Output = Reply<R>>,
    {
        let write_ids = self.write_ids.current();
        let id = write_ids.assign(&message);
        let mut request = self.signed(message);
        if let Ok(id) = id.parse() {
            request.metadata_mut().insert(WRITE_ID, id);
        }

        let daemon = self.daemons.current();
        let result = daemon.message(send(daemon.channel(), request).await);

        write_ids.record(&id, result.as_ref().err());
        result
    }

    /// Builds a request with the caller's credentials.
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

    /// Presents a join token and requests admission to the cluster.
    ///
    /// # Errors
    ///
    /// Fails if the member is unreachable or rejects the request.
    pub async fn present_join_token(
        &self,
        request: AdmissionRequest,
    ) -> Result<Admission, CallError> {
        let message = proto::EnterRequest {
            secret: request.secret.to_string(),
            hostname: request.hostname.to_string(),
            csr_pem: request.csr,
            api_address: request.api_address,
            cluster_address: request.cluster_address,
            version: request.version,
        };

        let enter = async |channel, request| ClusterClient::new(channel).enter(request).await;
        let answer = self.write(message, enter).await?;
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
        for _ in 1..self.daemons.count() {
            let daemon = self.daemons.current();
            let status = self.cluster_status(request).await?;
            if status.initialized {
                return Ok(status);
            }
            daemon.fail_over();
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
        let daemon = self.daemons.current();
        let mut client =
            ClusterClient::new(daemon.channel()).max_decoding_message_size(MAX_MESSAGE);
        let request = self.signed(proto::ReadRequest { consistent: false });
        daemon.message(client.status(request).await).map(drop)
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

        let daemon = self.daemons.current();
        let mut client = DeployClient::new(daemon.channel());
        let list = proto::ContentList {
            deployment: deployment.to_owned(),
            hashes: contents.keys().cloned().collect(),
        };
        let missing = client.missing(self.signed(list)).await;
        let missing = daemon.message(missing)?;

        let blobs = Vec::from_iter(missing.hashes.iter().filter_map(|hash| contents.get(hash)));
        let mut blobs = blobs.into_iter().peekable();
        while let Some(first) = blobs.next() {
            let mut pieces = Vec::from_iter(chunks(first));
            let mut bytes = first.len();
            while let Some(blob) = blobs.next_if(|blob| bytes + blob.len() <= MAX_CONTENTS) {
                bytes += blob.len();
                pieces.extend(chunks(blob));
            }

            let sent = client.send(self.signed(futures::stream::iter(pieces)));
            daemon.message(sent.await)?;
        }
        Ok(())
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
        let daemon = self.daemons.current();
        let mut client = DeployClient::new(daemon.channel());
        let held = client.uploaded(self.signed(proto::Empty {})).await;
        let held: BTreeSet<String> = daemon.message(held)?.hashes.into_iter().collect();

        let first = proto::ImagePiece {
            name: image.name,
            id: image.id,
            arch: image.arch,
            to: image.to.iter().map(ToString::to_string).collect(),
            ..proto::ImagePiece::default()
        };
        let chunk = move |data: Vec<u8>| {
            let size = data.len();
            let piece = image_piece(data, &held);
            progress(size, piece.kept.is_empty());
            piece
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
        let daemon = self.daemons.current();
        let mut client = VolumeClient::new(daemon.channel());
        let chunks = daemon.messages(client.backup(self.signed(request)).await)?;
        Ok(chunks.map_ok(ArchiveChunk::data))
    }

    /// Streams the cluster state as an encrypted tar archive.
    ///
    /// # Errors
    ///
    /// Fails if the call fails. The stream yields an error if the archive is truncated.
    pub async fn back_up(
        &self,
    ) -> Result<impl Stream<Item = Result<Vec<u8>, CallError>> + use<>, CallError> {
        let daemon = self.daemons.current();
        let mut client = ClusterClient::new(daemon.channel());
        let chunks = daemon.messages(client.backup(self.signed(proto::Empty {})).await)?;
        Ok(chunks.map_ok(ArchiveChunk::data))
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
        let sent = send(first_piece(request), archive, data_piece, async |chunks| {
            self.upload_volume(chunks).await
        });
        sent.await.map_err(archive_interrupted)?
    }

    /// Fills a volume that the deployment's next revision adds.
    ///
    /// # Errors
    ///
    /// Fails like [`Self::restore_volume`].
    pub async fn prepare_volume(
        &self,
        request: proto::VolumeRequest,
        archive: Box<dyn Archive>,
    ) -> Result<VolumeRow, CallError> {
        let sent = send(first_piece(request), archive, data_piece, async |chunks| {
            self.upload_new_volume(chunks).await
        });
        sent.await.map_err(archive_interrupted)?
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
        let daemon = self.daemons.current();
        let mut client = LogsClient::new(daemon.channel());
        daemon.messages(client.stream(self.signed(request)).await)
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
        if start.environment.len() + start.working_dir.len() + start.entrypoint.len() > 0 {
            self.require_version(Version::new(0, 4, 0)).await?;
        }

        let daemon = self.daemons.current();
        let mut client = ExecClient::new(daemon.channel());
        let is_one_off = start.one_off;
        let request = self.signed(inputs(start, input));
        let output = if is_one_off {
            client.run_one_off(request).await
        } else {
            client.run(request).await
        };

        daemon.messages(output)
    }
}

/// Returns the value of `Authorization` for a token.
fn bearer<T: std::str::FromStr>(token: &str) -> Result<T, Error> {
    format!("Bearer {token}")
        .parse()
        .map_err(|_| Error::invalid("token", "token: may contain only letters and digits"))
}

fn first_piece(request: proto::VolumeRequest) -> proto::VolumePiece {
    proto::VolumePiece {
        volume: Some(request),
        data: Vec::new(),
    }
}

fn data_piece(data: Vec<u8>) -> proto::VolumePiece {
    proto::VolumePiece { volume: None, data }
}

/// Returns the error for a local archive that could not be read to the end.
pub(crate) fn archive_interrupted(reason: String) -> Error {
    Error::new(ErrorCode::ValidationFailed, reason)
}

/// Returns the message for a chunk of an image: only its hash if the daemon has cached it.
pub(crate) fn image_piece(data: Vec<u8>, cached: &BTreeSet<String>) -> proto::ImagePiece {
    let kept = is_kept(&data)
        .then(|| sha256_hex(&data))
        .filter(|hash| cached.contains(hash));
    proto::ImagePiece {
        data: if kept.is_some() { Vec::new() } else { data },
        kept: kept.unwrap_or_default(),
        ..proto::ImagePiece::default()
    }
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
