//! Admits hosts that present a join token. See `docs/concepts/cluster.md`.

use std::net::IpAddr;

use jaco_core::access::Author;
use jaco_core::access::decide::tokens::check_join;
use jaco_core::cluster::command::NewNode;
use jaco_core::cluster::{Command, Outcome};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::hash::sha256_hex;
use jaco_core::members::admission::{self, Joiner};
use jaco_core::ports::control_plane::{Admission, AdmissionRequest, StateCalls};
use jaco_core::ports::node_pki::CertifiedKey;

use super::LocalControlPlane;

impl LocalControlPlane {
    /// Admits a host that has a valid token. A host without one learns nothing about the cluster.
    pub(super) async fn admit_host(&self, request: AdmissionRequest) -> Result<Admission, Error> {
        let from = request.from;
        let attempt = |from: IpAddr| {
            let mut attempts = self.attempts.lock();
            attempts.begin(from, self.ports.clock.now())
        };
        from.map(attempt).transpose()?;

        let _guard = self.admitting.lock().await;
        let admission = self.admit_locked(request).await;

        // A host retries during an election, which is not an attempt to guess a token.
        let is_refused = admission
            .as_ref()
            .is_err_and(|error| !matches!(error.code, ErrorCode::NoLeader | ErrorCode::QuorumLost));
        if let Some(from) = from.filter(|_| !is_refused) {
            self.attempts.lock().refund(from);
        }
        admission
    }

    async fn admit_locked(&self, request: AdmissionRequest) -> Result<Admission, Error> {
        let membership = self.require_member()?;
        let state = self.state(true).await?;
        let token_hash = sha256_hex(request.secret.as_bytes());
        let token = check_join(&state, &token_hash, &request.hostname)?;
        if state.nodes.contains_key(&request.hostname) {
            let message = format!("a node named \"{}\" is already a member", request.hostname);
            return Err(Error::new(ErrorCode::NodeAlreadyMember, message));
        }
        admission::check_version(&state, &request.hostname, &request.version)?;

        let joiner = Joiner {
            name: &request.hostname,
            from: request.from,
            advertised: [host(&request.api_address), host(&request.cluster_address)],
        };
        let sans = admission::sans(&state, token, joiner)?;

        let cluster = state
            .cluster
            .as_ref()
            .ok_or_else(|| Error::internal("no cluster"))?;
        let keys = &membership.keys;
        let ca_key = keys.ca_key(cluster).map_err(Error::internal)?;
        let ca = CertifiedKey {
            cert: &cluster.ca_cert,
            key: &ca_key,
        };
        let hostname = request.hostname.as_str();
        let (leaf, serial) = self
            .ports
            .crypto
            .sign_node(ca, &request.csr, hostname, &sans)?;

        let node = NewNode {
            name: request.hostname.clone(),
            api_address: request.api_address,
            cluster_address: request.cluster_address,
            serial,
            key_hash: self.ports.crypto.key_hash(&leaf)?,
        };
        let author = Author::Member(self.node());
        let command = Command::NodeJoin { token_hash, node };
        let written = membership.consensus.write(&author, command).await??;
        let Outcome::Admitted { member } = written else {
            return Err(Error::internal("expected a member ID"));
        };

        Ok(Admission {
            cluster_id: cluster.id.to_string(),
            member,
            chain: leaf + &cluster.chain(),
            state_key: keys.newest().to_vec(),
        })
    }
}

/// Returns the host part of `host:port`.
fn host(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_matches(['[', ']'])
}
