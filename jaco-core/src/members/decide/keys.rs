//! Applies the steps of CA and state key rotation.

use std::fmt::Display;
use std::sync::Arc;

use crate::access::decide::events::record;
use crate::cluster::audit::EventType;
use crate::cluster::backup::destination::Destination;
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::state::{Cluster, ClusterState};
use crate::error::Error;
use crate::hash::sha256_hex;
use crate::id::Identity;
use crate::members::keys::{self, KeyStep, PreviousCa, Request, Resealed, SealedRecord};

fn cluster(state: &mut ClusterState) -> Result<&mut Cluster, Error> {
    let cluster = state.cluster.as_mut();
    cluster.ok_or_else(|| Error::internal("the cluster is not initialized"))
}

/// Records a request to rotate keys. The leader performs the rotation.
pub(crate) fn request(
    state: &mut ClusterState,
    by: &Identity,
    ca: bool,
    state_key: bool,
    is_leaked: bool,
) -> Applied {
    let keys = &mut cluster(state)?.keys;
    let request = Request {
        by: by.clone(),
        is_leaked,
    };
    if ca {
        keys.new_ca = Some(request.clone());
    }
    if state_key {
        keys.new_state_key = Some(request);
    }
    Ok(Outcome::Done)
}

/// Applies a rotation step. A stale step is ignored.
pub(crate) fn step(state: &mut ClusterState, step: &KeyStep) -> Applied {
    match step {
        KeyStep::CaMade {
            cert,
            key_sealed,
            cross,
        } => {
            let cluster = cluster(state)?;
            let Some(request) = cluster.keys.new_ca.take() else {
                return Ok(Outcome::Done);
            };
            cluster.keys.former_cas.push(PreviousCa {
                cert: std::mem::replace(&mut cluster.ca_cert, cert.clone()),
                cross: cross.clone(),
                is_trusted: true,
                is_leaked: request.is_leaked,
            });
            cluster.ca_key_sealed.clone_from(key_sealed);
            // Unused join tokens pin the previous CA.
            let tokens = std::mem::take(&mut state.join_tokens).into_iter();
            state.join_tokens = tokens.filter(|(_, token)| token.used.is_some()).collect();
            let name = keys::ca_name(cert);
            audit(state, &request.by, EventType::CaRotated, &[("ca", &name)]);
        }
        KeyStep::CaSettled if keys::waits_for_ca(state).is_empty() => {
            keys::retire_previous_cas(&mut cluster(state)?.keys);
        }
        KeyStep::CaSettled => {}
        KeyStep::StateKeyMade { name } => {
            let keys = &mut cluster(state)?.keys;
            if keys.new_state_key.is_some() {
                keys.next_state_key = Some(name.clone());
            }
        }
        KeyStep::StateKeyShared { name } => {
            let keys = &mut cluster(state)?.keys;
            if keys.next_state_key.as_ref() != Some(name) {
                return Ok(Outcome::Done);
            }
            keys.state_key.clone_from(name);
            keys.next_state_key = None;
            if let Some(request) = keys.new_state_key.take() {
                let event = EventType::StateKeyRotated;
                audit(state, &request.by, event, &[("key", name)]);
            }
        }
        KeyStep::Resealed(values) => {
            for value in values {
                reseal(state, value);
            }
        }
    }
    Ok(Outcome::Done)
}

/// Replaces an encrypted value with its re-encrypted form, unless it has changed since.
pub(crate) fn reseal(state: &mut ClusterState, value: &Resealed) {
    let take = |sealed: &mut String| {
        if sha256_hex(sealed.as_bytes()) == value.was {
            sealed.clone_from(&value.sealed);
        }
    };
    match &value.place {
        SealedRecord::Ca => {
            if let Some(cluster) = &mut state.cluster {
                take(&mut cluster.ca_key_sealed);
            }
        }
        SealedRecord::AcmeAccount(key) => {
            if let Some(account) = state.acme_accounts.get_mut(key) {
                take(&mut account.credentials_sealed);
            }
        }
        SealedRecord::Registry(registry) => {
            if let Some(credential) = state.registries.get_mut(registry) {
                take(&mut credential.password_sealed);
            }
        }
        SealedRecord::Receiver(name) => {
            if let Some(receiver) = state.notifications.receivers.get_mut(name) {
                take(&mut receiver.address_sealed);
            }
        }
        SealedRecord::VolumeStore => {
            if let Some(store) = &mut state.volume_copies.store {
                take(&mut store.password_sealed);
                if let Destination::Bucket(bucket) = &mut store.destination {
                    take(&mut bucket.secret_key_sealed);
                }
            }
        }
        SealedRecord::Order(domain) => {
            let certificate = state.certs.get_mut(domain).map(Arc::make_mut);
            if let Some(order) = certificate.and_then(|it| it.order.as_mut()) {
                take(&mut order.key_sealed);
            }
        }
        SealedRecord::Imported(serial) => {
            let certificates = state.imported_certs.iter_mut();
            for certificate in certificates.filter(|it| it.issued.serial == *serial) {
                take(&mut Arc::make_mut(&mut certificate.issued).key_sealed);
            }
        }
        SealedRecord::Served(domain) => {
            let certificate = state.certs.get_mut(domain).map(Arc::make_mut);
            let newest = certificate.and_then(|it| it.served.as_mut().or(it.expired.as_mut()));
            if let Some(served) = newest {
                take(&mut Arc::make_mut(served).key_sealed);
            }
        }
    }
}

fn audit(
    state: &mut ClusterState,
    by: &Identity,
    event: EventType,
    payload: &[(&str, &dyn Display)],
) {
    record(state, by, event, payload);
}
