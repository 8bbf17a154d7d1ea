//! A client for a daemon's API, over its unix socket or over TLS.

mod streams;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::{Stream, StreamExt};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::hash::sha256_hex;
use jaco_core::ports::Ids;
use jaco_core::ports::control_plane::{Admission, AdmissionRequest};
use jaco_core::trace::TraceParent;
use prost::Message;
use serde::de::DeserializeOwned;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};

use super::convert::{WRITE_ID, from_status};
use crate::system::SystemIds;
use crate::transport::Reply;
use crate::transport::proto::v1 as proto;
use crate::transport::proto::v1::audit_client::AuditClient;
use crate::transport::proto::v1::cluster_client::ClusterClient;
use crate::transport::proto::v1::deploy_client::DeployClient;
use crate::transport::proto::v1::file_client::FileClient;
use crate::transport::proto::v1::notify_client::NotifyClient;
use crate::transport::proto::v1::token_client::TokenClient;
use crate::transport::proto::v1::volume_client::VolumeClient;
use crate::transport::spans::{TRACEPARENT, parent_of_calls};
use crate::transport::{MAX_MESSAGE, connect, tls};

pub use crate::transport::proto::v1 as messages;

/// Why a call gave no answer.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CallError {
    /// The daemon refused, in the words of the closed set.
    #[error(transparent)]
    Refused(#[from] Error),
    /// No daemon answered.
    #[error("cannot reach {target}: {reason}")]
    Unreachable { target: String, reason: String },
    /// Only this daemon failed: repeated, the call goes to another one. A write happens once.
    #[error(transparent)]
    Elsewhere(Box<CallError>),
}

/// How a daemon shows that it belongs to the cluster.
#[derive(Clone, Copy, Debug)]
pub enum Trust<'a> {
    /// Its certificate is of this CA, PEM.
    Certificate(&'a str),
    /// Its certificate is of the CA whose public key has this hash, hex SHA-256.
    KeyHash(&'a str),
    /// Its certificate is of a CA that this host trusts.
    Host,
}

/// After so many seconds without an answer, the next host is tried.
const SSH_TIMEOUT: &str = "-oConnectTimeout=5";

/// A connection to one daemon; made when first used.
#[derive(Clone)]
pub struct Client {
    /// One for each daemon that can take its calls.
    channels: Arc<[Channel]>,
    /// Counts up when a daemon fails that others can replace.
    next: Arc<AtomicUsize>,
    bearer: Option<MetadataValue<Ascii>>,
    target: String,
    /// What the ids of its writes are made from.
    nonce: Arc<str>,
}

/// What a call is a part of: of this program's trace, or of that which it was started in.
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
        }
    }

    /// To the daemon of this host.
    pub fn local(socket: PathBuf) -> Self {
        let target = socket.display().to_string();
        Self::over([connect::unix(socket)], &target)
    }

    /// To the daemon of any host that the system's `ssh` logs in to; `urls` are what it takes, and
    /// the first is preferred. With `may_ask`, it may ask for a passphrase or about a host's key.
    pub fn ssh(urls: &[String], may_ask: bool) -> Self {
        let mut options = Vec::new();
        options.extend((!may_ask).then_some("-oBatchMode=yes"));
        options.extend((urls.len() > 1).then_some(SSH_TIMEOUT));
        let words = |url| [&options[..], &[url, "jaco", "dial-stdio"]].concat();
        let commands = urls
            .iter()
            .map(|url| words(url).into_iter().map(str::to_owned).collect());
        let commands: Vec<Vec<String>> = commands.collect();
        let channels = (0..urls.len()).map(|first| {
            let mut commands = commands.clone();
            commands.rotate_left(first);
            connect::program("ssh", commands)
        });
        Self::over(channels.collect::<Vec<_>>(), &urls.join(", "))
    }

    /// To any daemon of a cluster; the first address is preferred. The token is sent only to a
    /// daemon with a certificate of the cluster's CA.
    ///
    /// # Errors
    /// `validation_failed` for an address, CA or token that cannot be one.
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
        let channels: Result<Arc<[Channel]>, _> = channels.collect();
        let channels = channels.map_err(|error| invalid("server", error.to_string()))?;
        if channels.is_empty() {
            return Err(invalid("server", "an address is needed".to_owned()));
        }
        let bearer = format!("Bearer {token}")
            .parse()
            .map_err(|_| invalid("token", "a token has letters and digits only".to_owned()))?;
        Ok(Self {
            bearer: Some(bearer),
            ..Self::over(channels, &addresses.join(", "))
        })
    }

    /// To a member, for a host that wants to join and knows only the CA's hash.
    ///
    /// # Errors
    /// `validation_failed` for an address that cannot be one.
    pub fn joining(address: &str, ca_hash: &str) -> Result<Self, Error> {
        let config = tls::joining_client(ca_hash).map_err(Error::internal)?;
        let channel = connect::tls(address, &[], Arc::new(config.into())).map_err(|error| {
            Error::new(ErrorCode::ValidationFailed, format!("peer: {error}")).with("field", "peer")
        })?;
        Ok(Self::over([channel], address))
    }

    /// A request with the caller's credentials. Equal requests have the same id, so that a repeated
    /// write happens only once.
    fn request<T: Message>(&self, message: T) -> Request<T> {
        let said = message.encode_to_vec();
        let kind = std::any::type_name::<T>();
        let id = [self.nonce.as_bytes(), kind.as_bytes(), &said].concat();
        let mut request = self.signed(message);
        if let Ok(id) = sha256_hex(&id).parse() {
            request.metadata_mut().insert(WRITE_ID, id);
        }
        request
    }

    fn signed<T>(&self, message: T) -> Request<T> {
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

    /// To the daemon whose turn it is.
    fn channel(&self) -> Channel {
        let turn = self.next.load(Ordering::Relaxed);
        self.channels[turn % self.channels.len()].clone()
    }

    fn failed(&self, status: &Status) -> CallError {
        let error = self.reason(status);
        let is_its_own = match &error {
            // It may be cut off from those that have a leader, or no member any more.
            CallError::Refused(error) => matches!(
                error.code,
                ErrorCode::NoLeader | ErrorCode::QuorumLost | ErrorCode::ClusterUninitialized
            ),
            // Else all have been tried.
            _ => connect::was_reached(status),
        };
        if self.channels.len() == 1 || !is_its_own {
            return error;
        }
        self.next.fetch_add(1, Ordering::Relaxed);
        CallError::Elsewhere(Box::new(error))
    }

    fn reason(&self, status: &Status) -> CallError {
        if let Some(error) = from_status(status) {
            return CallError::Refused(error);
        }
        let reason = root_cause(status);
        if reason.contains("certificate") {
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

    fn message<T>(&self, answer: Reply<T>) -> Result<T, CallError> {
        let answer = answer.map_err(|status| self.failed(&status))?;
        Ok(answer.into_inner())
    }

    fn documents<T: DeserializeOwned + 'static>(
        &self,
        answer: Reply<Streaming<proto::Document>>,
    ) -> Result<impl Stream<Item = Result<T, CallError>> + use<T>, CallError> {
        let stream = self.message(answer)?;
        let client = self.clone();
        Ok(stream.map(move |item| match item {
            Ok(document) => parse(&document),
            Err(status) => Err(client.failed(&status)),
        }))
    }
}

fn parse<T: DeserializeOwned>(document: &proto::Document) -> Result<T, CallError> {
    serde_json::from_str(&document.json).map_err(|error| Error::internal(error).into())
}

/// The innermost reason: the outer ones only say that the transport failed.
pub(super) fn root_cause(status: &Status) -> String {
    let mut reason = status.message().to_owned();
    let mut source = std::error::Error::source(status);
    while let Some(inner) = source {
        reason = inner.to_string();
        source = inner.source();
    }
    reason
}

macro_rules! calls {
    ($($(#[$doc:meta])* $name:ident = $client:ident :: $rpc:ident($request:ident);)*) => {
        impl Client {$(
            $(#[$doc])*
            ///
            /// # Errors
            /// [`CallError`].
            pub async fn $name<T: DeserializeOwned>(
                &self,
                message: proto::$request,
            ) -> Result<T, CallError> {
                let mut client = $client::new(self.channel())
                    .max_decoding_message_size(MAX_MESSAGE)
                    .max_encoding_message_size(MAX_MESSAGE);
                parse(&self.message(client.$rpc(self.request(message)).await)?)
            }
        )*}
    };
    ($(
        $(#[$doc:meta])*
        $name:ident = $client:ident :: $rpc:ident($request:ident) -> $answer:ident;
    )*) => {
        impl Client {$(
            $(#[$doc])*
            ///
            /// # Errors
            /// [`CallError`].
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

calls! {
    /// Forms a cluster.
    init = ClusterClient::init(InitRequest) -> InitAnswer;
    /// Makes a join token.
    issue_join_token = ClusterClient::issue_join_token(IssueJoinTokenRequest) -> JoinTokenAnswer;
    /// Makes an operator token.
    issue_token = TokenClient::issue(IssueTokenRequest) -> IssueTokenAnswer;
}

calls! {
    /// Makes the daemon a member of a cluster.
    join = ClusterClient::join(JoinRequest);
    /// The cluster and its members.
    cluster_status = ClusterClient::status(ReadRequest);
    /// The nodes and what they have.
    nodes = ClusterClient::nodes(ReadRequest);
    /// The networks that deployments share.
    networks = ClusterClient::networks(ReadRequest);
    /// Makes one.
    create_network = ClusterClient::create_network(NameRequest);
    /// Removes one that nobody uses.
    remove_network = ClusterClient::remove_network(NameRequest);
    /// Has every node try its network.
    check_network = ClusterClient::check_network(Empty);
    /// What is wrong or will be.
    diagnose = ClusterClient::diagnose(ReadRequest);
    /// What nodes and replicas use.
    top = ClusterClient::top(ReadRequest);
    /// The registries that the cluster has credentials for.
    registries = ClusterClient::registries(ReadRequest);
    /// Sets the credential of one.
    log_in_to_registry = ClusterClient::log_in_to_registry(RegistryLogin);
    /// Removes it.
    log_out_of_registry = ClusterClient::log_out_of_registry(NameRequest);
    /// The schedule of backups.
    backup_schedule = ClusterClient::backup_schedule(ReadRequest);
    /// Sets it.
    schedule_backups = ClusterClient::schedule_backups(ScheduleBackupsRequest);
    /// Ends it.
    end_backup_schedule = ClusterClient::end_backup_schedule(Empty);
    /// The images on every node.
    images = ClusterClient::images(Empty);
    /// Removes images that would go later.
    prune_images = ClusterClient::prune_images(Empty);
    /// Empties a node, or lets it take replicas again.
    drain_node = ClusterClient::drain_node(DrainNodeRequest);
    /// Gives a node labels, or takes them back.
    label_node = ClusterClient::label_node(LabelNodeRequest);
    /// Takes a node out.
    remove_node = ClusterClient::remove_node(RemoveNodeRequest);
    /// Has keys of the cluster replaced.
    rotate_keys = ClusterClient::rotate_keys(RotateKeysRequest);
    /// Checks and commits manifests.
    apply = DeployClient::apply(ApplyRequest);
    /// What would follow from applying manifests, or from losing a node.
    plan = DeployClient::plan(PlanRequest);
    /// Deletes a deployment.
    delete = DeployClient::delete(NameRequest);
    /// Goes back to an older revision.
    rollback = DeployClient::rollback(RollbackRequest);
    /// Orders a certificate now.
    renew_certificate = DeployClient::renew_certificate(RenewCertificateRequest);
    /// Changes a replica count.
    scale = DeployClient::scale(ScaleRequest);
    /// Replaces replicas by new ones.
    restart = DeployClient::restart(RestartRequest);
    /// Begins a run of a service that has a schedule.
    run_now = DeployClient::run_now(RestartRequest);
    /// Deployments, replicas, routes.
    status = DeployClient::status(StatusRequest);
    /// One kind of thing, or one thing in full.
    get = DeployClient::get(GetRequest);
    /// The kept revisions.
    history = DeployClient::history(NameRequest);
    /// The secrets or configs of the cluster.
    files = FileClient::list(FileRequest);
    /// Sets one.
    set_file = FileClient::set(SetFileRequest);
    /// Removes one that no deployment uses.
    remove_file = FileClient::remove(FileRequest);
    /// Who is told of incidents.
    receivers = NotifyClient::list(ReadRequest);
    /// Sets where one of them gets messages.
    add_receiver = NotifyClient::add(ReceiverRequest);
    /// Removes one.
    remove_receiver = NotifyClient::remove(NameRequest);
    /// Sends test messages.
    test_receivers = NotifyClient::test(NameRequest);
    /// The volumes of deployments.
    volumes = VolumeClient::list(ReadRequest);
    /// Removes one that no replica uses.
    remove_volume = VolumeClient::remove(VolumeRequest);
    /// Revokes an operator token.
    revoke_token = TokenClient::revoke(RevokeTokenRequest);
    /// The operator tokens.
    tokens = TokenClient::list(ReadRequest);
    /// Who the caller is, and what it may do.
    own_rights = TokenClient::own(Empty);
    /// The audit log.
    audit = AuditClient::list(AuditRequest);
}

impl Client {
    /// Presents a join token.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn enter(&self, request: AdmissionRequest) -> Result<Admission, CallError> {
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
}
