//! Online rotation of the cluster's keys: the CA, which signs member certificates, and the state
//! key, which encrypts stored data. See `docs/operations/security.md`.
//!
//! The old CA cross-signs the new one, so members that have not seen the new CA yet still accept
//! those that have. A new state key is sent directly between members, never through the log, where
//! the old key and a copy of the log would reveal it.
//!
//! Invariants (`tests/cluster/keys_props.rs`): members always accept each other and can decrypt
//! every value in the state; after a rotation, no member trusts or uses the old key.

use std::time::Duration;

use crate::cluster::backup::destination::{Destination, SECRET_KEY};
use crate::cluster::certs::{imported_key_name, key_name};
use crate::cluster::incidents;
pub use crate::cluster::key_records::{
    HeldKeys, KeyStep, Keys, PreviousCa, Request, Resealed, SealedRecord,
};
use crate::cluster::node::{Node, NodeCondition};
use crate::cluster::state::{Cluster, ClusterState};
use crate::cluster::volume_copies::STORE_PASSWORD;
use crate::hash::{sha256_hex, unhex};
use crate::time::Timestamp;

/// The lifetime of a member's certificate.
pub const CERTIFICATE_LIFETIME: Duration = Duration::from_secs(90 * 86_400);
/// The record name under which the CA's private key is encrypted.
pub const CA_KEY: &str = "ca-key";
/// Number of previous CAs whose cross-signed certificates stay in the members' chains.
const KEPT_CAS: usize = 3;
/// Maximum number of values re-encrypted in one log entry.
const RESEAL_BATCH_SIZE: usize = 200;

/// A node's local view of its keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnKeys {
    /// The key names that the node reports to the cluster.
    pub held: HeldKeys,
    /// The PEM certificates of the CAs that the node trusts.
    pub trusted: Vec<String>,
    /// The PEM chain that the node presents after its own certificate.
    pub chain: String,
    /// The validity period of the node's certificate.
    pub valid: (Timestamp, Timestamp),
    /// The state key that encrypts everything on disk. Unknown after starting with several keys.
    pub sealed_with: Option<String>,
    /// True if the state holds values that the node's newest key cannot decrypt.
    pub has_stale: bool,
}

/// An action that a node takes on its own keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyAction {
    /// Fetch this key from another member.
    Fetch(String),
    /// Encrypt with this key from now on, and re-encrypt the data on disk.
    SealWith(String),
    /// Delete all state keys except the newest and this one, which is being distributed.
    Forget(Option<String>),
    /// Trust exactly the CAs listed in the state.
    Trust,
    /// Sign a new certificate for this node.
    Certificate,
}

/// An action that the leader takes on the cluster's keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Task {
    /// Generate a new CA.
    MakeCa,
    /// Generate and store a new state key.
    MakeStateKey,
    /// Re-encrypt the values in the state.
    Reseal,
    /// Commit this step, which needs no other work.
    Commit(KeyStep),
}

/// An encrypted value in the state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SealedValue<'a> {
    /// The location of the value in the state.
    pub place: SealedRecord,
    /// The record name under which the value is encrypted.
    pub name: String,
    /// The hex-encoded ciphertext.
    pub sealed: &'a str,
}

/// Returns the name of a CA: the hash of its PEM certificate.
pub fn ca_name(cert: &str) -> String {
    sha256_hex(cert.trim().as_bytes())
}

/// Returns the name of a state key, a prefix of its hash. The key has 256 random bits, so the hash
/// reveals nothing.
pub fn state_key_name(key: &[u8; 32]) -> String {
    sha256_hex(key)[..32].to_owned()
}

/// The start of a line of the state key file whose key only opens earlier backups.
pub const RETIRED_KEY: &str = "retired=";

/// Parses a state key file: one key of 64 hex digits per line, newest first. The result includes
/// the retired keys.
pub fn state_keys_in(text: &str) -> Option<Vec<[u8; 32]>> {
    text.lines()
        .map(|line| key_in(line.trim_start_matches(RETIRED_KEY)))
        .collect()
}

/// Parses a key of 64 hex digits.
pub fn key_in(text: &str) -> Option<[u8; 32]> {
    unhex(text.trim())?.try_into().ok()
}

/// Returns the time at which to renew a member certificate: after two thirds of its lifetime, which
/// is capped at [`CERTIFICATE_LIFETIME`].
pub fn renew_at((from, to): (Timestamp, Timestamp)) -> Timestamp {
    let life = to.since(from).min(CERTIFICATE_LIFETIME);
    from + life * 2 / 3
}

impl Cluster {
    /// Returns the PEM certificates of the CAs that members trust, the current one first.
    pub fn trusted_cas(&self) -> Vec<String> {
        let former = self.keys.former_cas.iter().filter(|ca| ca.is_trusted);
        let former = former.map(|ca| ca.cert.clone());
        std::iter::once(self.ca_cert.clone())
            .chain(former)
            .collect()
    }

    /// Returns the PEM chain that a member presents after its own certificate: the cross-signed
    /// certificates, then the current CA.
    pub fn chain(&self) -> String {
        let crosses = self.keys.former_cas.iter().rev();
        let crosses: String = crosses.map(|ca| ca.cross.as_str()).collect();
        crosses + &self.ca_cert
    }
}

/// Returns the actions that a node must take on its own keys, in order.
pub fn pending_key_actions(cluster: &Cluster, own: &OwnKeys, now: Timestamp) -> Vec<KeyAction> {
    let keys = &cluster.keys;
    let held = &own.held.state_keys;
    let named = (!keys.state_key.is_empty()).then(|| keys.state_key.clone());
    let mut duties: Vec<KeyAction> = named
        .iter()
        .chain(&keys.next_state_key)
        .filter(|name| !held.contains(name))
        .map(|name| KeyAction::Fetch(name.clone()))
        .collect();
    if let Some(name) = named.filter(|name| held.contains(name)) {
        let is_left = |held: &&String| **held != name && keys.next_state_key.as_ref() != Some(held);
        if own.sealed_with.as_ref() != Some(&name) {
            duties.push(KeyAction::SealWith(name));
        } else if !own.has_stale && held.iter().any(|held| is_left(&held)) {
            duties.push(KeyAction::Forget(keys.next_state_key.clone()));
        }
    }
    if own.trusted != cluster.trusted_cas() {
        duties.push(KeyAction::Trust);
    }
    if own.chain != cluster.chain() || now >= renew_at(own.valid) {
        duties.push(KeyAction::Certificate);
    }
    duties
}

/// Returns the leader's next key rotation tasks. Empty while members are still catching up.
pub fn tasks(state: &ClusterState, own: &OwnKeys) -> Vec<Task> {
    let Some(cluster) = &state.cluster else {
        return Vec::new();
    };
    let keys = &cluster.keys;
    let mut tasks = Vec::new();
    if keys.new_ca.is_some() {
        tasks.push(Task::MakeCa);
    } else if keys.former_cas.iter().any(|ca| ca.is_trusted) && waits_for_ca(state).is_empty() {
        tasks.push(Task::Commit(KeyStep::CaSettled));
    }
    let has = |node: &Node, name: &String| {
        let report = node.report.as_ref();
        report.is_some_and(|report| report.keys.state_keys.contains(name))
    };
    let reachable = |node: &&&Node| node.condition == NodeCondition::Reachable;
    let nodes: Vec<&Node> = state.nodes.values().map(|node| &**node).collect();
    match &keys.next_state_key {
        Some(next) => {
            let is_lost = !own.held.state_keys.contains(next)
                && !nodes.iter().filter(reachable).any(|node| has(node, next));
            if is_lost {
                tasks.push(Task::MakeStateKey);
            } else if waits_for_state_key(state).is_empty() {
                let name = next.clone();
                tasks.push(Task::Commit(KeyStep::StateKeyShared { name }));
            }
        }
        None if keys.new_state_key.is_some() => tasks.push(Task::MakeStateKey),
        None if own.has_stale && own.sealed_with.as_ref() == Some(&keys.state_key) => {
            tasks.push(Task::Reseal);
        }
        None => {}
    }
    tasks
}

/// Returns the members that do not present a certificate from the current CA yet.
pub fn waits_for_ca(state: &ClusterState) -> Vec<&Node> {
    let ca = state.cluster.as_ref().map(|it| ca_name(&it.ca_cert));
    let shows = |node: &&Node| {
        let shown = node.report.as_ref().map(|report| &report.keys.ca);
        shown != ca.as_ref()
    };
    state
        .nodes
        .values()
        .map(|node| &**node)
        .filter(shows)
        .collect()
}

/// Returns the reachable members that do not have the next state key yet.
pub fn waits_for_state_key(state: &ClusterState) -> Vec<&Node> {
    let next = state
        .cluster
        .as_ref()
        .and_then(|it| it.keys.next_state_key.as_ref());
    let lacks = |node: &&Node| {
        let held = node.report.as_ref().map(|report| &report.keys.state_keys);
        let has = next.is_none_or(|next| held.is_some_and(|held| held.contains(next)));
        node.condition == NodeCondition::Reachable && !has
    };
    state
        .nodes
        .values()
        .map(|node| &**node)
        .filter(lacks)
        .collect()
}

/// Returns all encrypted values in the state.
pub fn sealed_values(state: &ClusterState) -> impl Iterator<Item = SealedValue<'_>> {
    let value = |place, name, sealed| SealedValue {
        place,
        name,
        sealed,
    };
    let ca = state.cluster.iter().map(move |cluster| {
        value(
            SealedRecord::Ca,
            CA_KEY.to_owned(),
            cluster.ca_key_sealed.as_str(),
        )
    });
    let accounts = state.acme_accounts.iter().map(move |(key, account)| {
        let name = format!("acme-account {key}");
        value(
            SealedRecord::AcmeAccount(key.clone()),
            name,
            account.credentials_sealed.as_str(),
        )
    });
    let registries = state.registries.iter().map(move |(registry, credential)| {
        value(
            SealedRecord::Registry(registry.clone()),
            registry.record(),
            credential.password_sealed.as_str(),
        )
    });
    let receivers = state.notifications.receivers.iter();
    let receivers = receivers.map(move |(name, receiver)| {
        value(
            SealedRecord::Receiver(name.clone()),
            incidents::record(name),
            receiver.address_sealed.as_str(),
        )
    });
    let certificates = state.certs.values().flat_map(move |certificate| {
        let domain = &certificate.domain;
        let order = certificate.order.as_ref().map(|order| {
            value(
                SealedRecord::Order(domain.clone()),
                key_name(domain),
                order.key_sealed.as_str(),
            )
        });
        let served = certificate.newest().map(|served| {
            value(
                SealedRecord::Served(domain.clone()),
                key_name(domain),
                served.key_sealed.as_str(),
            )
        });
        order.into_iter().chain(served)
    });
    let imported = state.imported_certs.iter().map(move |certificate| {
        let issued = &certificate.issued;
        value(
            SealedRecord::Imported(issued.serial.clone()),
            imported_key_name(&issued.serial),
            issued.key_sealed.as_str(),
        )
    });
    let volume_store = state.volume_copies.store.iter().flat_map(move |store| {
        let secret_key = match &store.destination {
            Destination::Bucket(bucket) => Some((SECRET_KEY, &bucket.secret_key_sealed)),
            Destination::Directory(_) => None,
        };
        let password = (STORE_PASSWORD, &store.password_sealed);
        (secret_key.into_iter().chain([password]))
            .map(move |(name, it)| value(SealedRecord::VolumeStore, name.to_owned(), it.as_str()))
    });
    let credentials = accounts
        .chain(registries)
        .chain(receivers)
        .chain(volume_store);
    ca.chain(credentials).chain(certificates).chain(imported)
}

/// Returns the step that re-encrypts the next batch of values. `reseal` returns `None` for a value
/// that is already encrypted with the newest key.
pub fn resealed(
    state: &ClusterState,
    reseal: impl Fn(&str, &str) -> Option<String>,
) -> Option<KeyStep> {
    let again = sealed_values(state).filter_map(|value| {
        Some(Resealed {
            sealed: reseal(&value.name, value.sealed)?,
            was: sha256_hex(value.sealed.as_bytes()),
            place: value.place,
        })
    });
    let again: Vec<Resealed> = again.take(RESEAL_BATCH_SIZE).collect();
    (!again.is_empty()).then_some(KeyStep::Resealed(again))
}

/// Stops trusting the previous CAs, and drops those that are leaked or too old.
pub(super) fn retire_previous_cas(keys: &mut Keys) {
    keys.former_cas.retain(|ca| !ca.is_leaked);
    let surplus = keys.former_cas.len().saturating_sub(KEPT_CAS);
    keys.former_cas.drain(..surplus);
    for ca in &mut keys.former_cas {
        ca.is_trusted = false;
    }
}
