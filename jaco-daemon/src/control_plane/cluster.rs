//! Cluster-level API calls: creating and joining a cluster, join tokens, registry logins,
//! imported certificates, backups and network checks.

use std::sync::Arc;

use async_trait::async_trait;
use futures::future::join_all;
use jaco_core::access::Caller;
use jaco_core::cluster::certs::{ImportedCertificate, imported_key_name};
use jaco_core::cluster::command::{ClusterInit, NewNode};
use jaco_core::cluster::registry_logins::RegistryName;
use jaco_core::cluster::token::JoinCredential;
use jaco_core::cluster::{Command, registry_logins as registries};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::hash::{hex, sha256_hex};
use jaco_core::id::{ClusterId, NodeName};
use jaco_core::images::view::image::ImageList;
use jaco_core::ingress::certs::import;
use jaco_core::members::keys::CA_KEY;
use jaco_core::network::checks;
use jaco_core::network::view::check::NetworkCheck;
use jaco_core::ports::container_runtime::{Archive, RegistryLogin};
use jaco_core::ports::control_plane::{
    Admission, AdmissionRequest, ClusterCalls, CreatedCluster, DeploymentCalls, IssuedJoinToken,
    JoinRequest, JoinTokenRequest, StateCalls,
};
use jaco_core::ports::node_pki::CertifiedKey;
use jaco_core::secret::Secret;
use jaco_core::use_cases::receipt::CertificateImported;
use jaco_core::use_cases::recovery::may_export_alone;

use super::LocalControlPlane;
use super::active_member::{ActiveMember, write_when_elected};
use crate::address::Endpoints;
use crate::identity::{self, Identity, StateKeys};
use crate::storage::MemberStorage;

#[async_trait]
impl ClusterCalls for LocalControlPlane {
    async fn form(&self, name: String) -> Result<CreatedCluster, Error> {
        let _guard = self.changing.lock().await;
        self.require_non_member()?;
        let config = &self.config;
        let endpoints = Endpoints::choose(config, &*self.ports.host).await?;

        let cluster_id = self.ports.ids.uuid();
        let (ca_cert, ca_key) = self.ports.crypto.new_authority(&cluster_id)?;
        let (key, request) = self.ports.crypto.new_request(&config.hostname)?;
        let (leaf, serial) = self.ports.crypto.sign_node(
            CertifiedKey {
                cert: &ca_cert,
                key: &ca_key,
            },
            &request,
            &config.hostname,
            &endpoints.own_sans(),
        )?;
        let key_hash = self.ports.crypto.key_hash(&leaf)?;

        let identity = Identity {
            cluster_id: cluster_id.clone(),
            member: 1,
            hostname: config.hostname.clone(),
            chain: leaf + &ca_cert,
            key: key.into(),
            ca_cert: ca_cert.clone(),
            address: Some(endpoints.address),
        };

        identity::clear(&*self.ports.files, config).map_err(Error::internal)?;
        let state_keys = self.state_keys()?;
        let storage = MemberStorage::open(&self.ports, config, &identity, &state_keys)
            .await
            .map_err(Error::internal)?;

        let token = self.ports.ids.secret();
        let init = ClusterInit {
            id: ClusterId::new(&cluster_id),
            name,
            ca_cert,
            ca_key_sealed: hex(&storage.link.sealer.seal(CA_KEY, ca_key.as_bytes())),
            ipam_pool: config.ipam_pool,
            mesh_pool: config.mesh_pool,
            node: self.new_node(&endpoints, serial, key_hash),
            token_hash: sha256_hex(token.as_bytes()),
        };

        let node = NodeName::new(&config.hostname);
        storage
            .server
            .initialize(&node, &endpoints.cluster_address())
            .await?;
        let command = Command::ClusterInit(Box::new(init));
        write_when_elected(&*storage.log, node, command).await??;

        // Saved last, so that a daemon that is interrupted earlier starts again as a non-member.
        identity::save(&*self.ports.files, config, &identity, &*storage.link.sealer)
            .map_err(Error::internal)?;
        self.activate(identity, storage)
            .await
            .map_err(Error::internal)?;

        let state_key_path = config.state_key.display().to_string();
        Ok(CreatedCluster {
            cluster_id,
            token: token.into(),
            state_key_path,
        })
    }

    async fn join(&self, request: JoinRequest) -> Result<(), Error> {
        let _guard = self.changing.lock().await;
        self.require_non_member()?;

        let credential = JoinCredential::parse(&request.token)
            .ok_or_else(|| Error::new(ErrorCode::JoinTokenInvalid, "malformed join token"))?;
        let ca_hash = match &request.ca_cert {
            Some(pem) => self.ports.crypto.authority_of(pem)?.0,
            None => credential.ca_hash.clone(),
        };

        let config = &self.config;
        let endpoints = Endpoints::choose(config, &*self.ports.host).await?;
        let (key, csr) = self.ports.crypto.new_request(&config.hostname)?;
        let admission = AdmissionRequest {
            secret: credential.secret.into(),
            hostname: NodeName::new(&config.hostname),
            csr,
            api_address: endpoints.api_address(),
            cluster_address: endpoints.cluster_address(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            from: None,
        };

        let admission = self
            .ports
            .member
            .present_join_token(&request.peer, &ca_hash, admission)
            .await?;

        let (hash, ca_cert) = self.ports.crypto.authority_of(&admission.chain)?;
        if hash != ca_hash {
            let message = "the issued certificate is not signed by the pinned CA";
            return Err(Error::new(ErrorCode::TlsUntrusted, message));
        }

        let state_key: [u8; 32] = admission
            .state_key
            .try_into()
            .map_err(|_| Error::internal("the state key is not 32 bytes long"))?;
        identity::clear(&*self.ports.files, config).map_err(Error::internal)?;
        let state_keys = StateKeys::new(vec![state_key]);
        identity::save_state_keys(&*self.ports.files, config, &state_keys)
            .map_err(Error::internal)?;

        let identity = Identity {
            cluster_id: admission.cluster_id,
            member: admission.member,
            hostname: config.hostname.clone(),
            chain: admission.chain,
            key: key.into(),
            ca_cert,
            address: Some(endpoints.address),
        };

        let storage = MemberStorage::open(&self.ports, config, &identity, &state_keys)
            .await
            .map_err(Error::internal)?;
        identity::save(&*self.ports.files, config, &identity, &*storage.link.sealer)
            .map_err(Error::internal)?;
        self.activate(identity, storage)
            .await
            .map_err(Error::internal)
    }

    async fn admit(&self, request: AdmissionRequest) -> Result<Admission, Error> {
        self.admit_host(request).await
    }

    async fn invite(
        &self,
        caller: &Caller,
        invitation: JoinTokenRequest,
    ) -> Result<IssuedJoinToken, Error> {
        let membership = self.require_member()?;
        let state = membership.consensus.snapshot();
        let cluster = state
            .cluster
            .as_ref()
            .ok_or_else(|| Error::internal("no cluster"))?;
        let (ca_hash, _) = self.ports.crypto.authority_of(&cluster.ca_cert)?;

        let credential = JoinCredential {
            ca_hash,
            secret: caller.secret(&*self.ports.ids),
        };
        let expires_at = self.ports.clock.now() + invitation.ttl;
        let command = Command::JoinTokenIssue {
            hash: sha256_hex(credential.secret.as_bytes()),
            node: invitation.node,
            sans: invitation.sans,
            ttl: invitation.ttl,
        };
        self.write(caller, command).await?;

        let state = membership.consensus.snapshot();
        Ok(IssuedJoinToken {
            token: credential.reveal().into(),
            peer: state.node(&self.node())?.api_address.clone(),
            expires_at,
        })
    }

    async fn images(&self, prune: bool) -> Result<ImageList, Error> {
        Ok(self.require_member()?.all_images(prune).await)
    }

    async fn log_in_to_registry(
        &self,
        caller: &Caller,
        registry: RegistryName,
        username: String,
        password: Secret,
    ) -> Result<(), Error> {
        let membership = self.require_member()?;
        registries::check_login(&username, &password)?;

        let login = RegistryLogin {
            server: registry.server().to_owned(),
            username,
            password,
        };
        let checked = membership.runtime.check_login(&login).await;
        checked.map_err(|error| {
            let user = &login.username;
            let host = registry.host();
            let message = format!("cannot log in to {host} as \"{user}\": {error}");
            Error::new(error.code(), message).with("registry", &registry)
        })?;

        let sealer = &membership.sealer;
        let sealed = sealer.seal(&registry.record(), login.password.as_bytes());
        let command = Command::RegistryLogin {
            registry,
            username: login.username,
            password_sealed: hex(&sealed),
        };
        membership.write(caller, command).await.map(drop)
    }

    async fn import_certificate(
        &self,
        caller: &Caller,
        chain: String,
        key: Secret,
    ) -> Result<CertificateImported, Error> {
        let membership = self.require_member()?;
        let (chain, leaf) = self.ports.crypto.read_certificate(&chain, &key)?;
        let names = import::accept(&leaf, membership.member.clock.now())?;

        let receipt = CertificateImported {
            names: names.clone(),
            serial: leaf.serial.clone(),
            not_after: leaf.not_after,
        };

        let record = imported_key_name(&leaf.serial);
        let key_sealed = hex(&membership.sealer.seal(&record, key.as_bytes()));
        let imported = ImportedCertificate::new(names, leaf, chain, key_sealed);
        membership
            .write(caller, Command::CertificateImport(imported))
            .await?;
        Ok(receipt)
    }

    async fn back_up(&self, caller: &Caller) -> Result<Box<dyn Archive>, Error> {
        let membership = self.require_member()?;
        match self.state(true).await {
            Err(failure) if may_export_alone(caller, &failure) => {
                tracing::warn!(
                    subsystem = "audit",
                    "exporting the state without a majority"
                );
                return membership.backups.archive(membership.member.state()).await;
            }
            _ => membership.write(caller, Command::BackupBegun).await?,
        };

        let state = self.state(true).await?;
        let archive = membership.backups.archive(state).await?;
        let caller = Caller {
            // The caller's write ID was already used for the write that began the backup.
            write_id: None,
            ..caller.clone()
        };
        Ok(Box::new(RecordedBackup {
            archive,
            membership,
            caller,
        }))
    }

    async fn leave_fork(&self) -> Result<(), Error> {
        let membership = self.require_member()?;
        if self.fork().is_none() {
            let message = "this node has found no fork; use `jaco node remove`";
            return Err(Error::invalid("node", message));
        }

        membership.signals.fork_left.notify_one();
        Ok(())
    }

    async fn check_network(&self) -> Result<NetworkCheck, Error> {
        let membership = self.require_member()?;
        let state = membership.consensus.snapshot();
        let asked = state.nodes.keys().map(|name| async {
            let rows = async { membership.node(name)?.check_network().await }.await;
            rows.unwrap_or_else(|error| vec![checks::unreachable_row(name, &error.to_string())])
        });
        Ok(NetworkCheck::of(join_all(asked).await.concat()))
    }
}

/// A backup archive that records the backup as taken once it has been read to the end.
struct RecordedBackup {
    archive: Box<dyn Archive>,
    membership: Arc<ActiveMember>,
    caller: Caller,
}

#[async_trait]
impl Archive for RecordedBackup {
    async fn next(&mut self) -> Option<Result<Vec<u8>, String>> {
        let chunk = self.archive.next().await;
        if chunk.is_none() {
            let end = Command::BackupTaken;
            if let Err(error) = self.membership.write(&self.caller, end).await {
                return Some(Err(error.to_string()));
            }
        }
        chunk
    }
}

impl LocalControlPlane {
    fn new_node(&self, endpoints: &Endpoints, serial: String, key_hash: String) -> NewNode {
        NewNode {
            name: NodeName::new(&self.config.hostname),
            api_address: endpoints.api_address(),
            cluster_address: endpoints.cluster_address(),
            serial,
            key_hash,
        }
    }

    /// Loads this host's state keys, and generates one if there are none.
    fn state_keys(&self) -> Result<StateKeys, Error> {
        let mut keys =
            identity::load_state_keys(&*self.ports.files, &self.config, self.ports.host.user())
                .map_err(Error::internal)?;
        if keys.is_empty() {
            keys.push([0; 32]);
            self.ports.ids.fill(&mut keys[0]);
            identity::save_state_keys(&*self.ports.files, &self.config, &keys)
                .map_err(Error::internal)?;
        }
        Ok(keys)
    }
}
