//! The drivers: each waits for a change, takes a snapshot of the state, asks the core what to do,
//! does it through ports, and reports the result. None of them decides anything.

mod audit;
mod backups;
mod certs;
mod clock;
mod contents;
mod dns;
mod firewall;
mod heartbeat;
mod images;
mod ingress;
mod keys;
mod membership;
mod mesh;
mod network;
mod notify;
mod published;
mod resync;
mod runtime;
mod scheduler;
mod usage;

use std::sync::Arc;

use super::member::Member;
use super::wiring::MemberServices;

/// Starts every driver of a member. They run for as long as the daemon does.
pub(super) fn start(member: &Arc<Member>, services: &MemberServices) {
    start_front_ends(member);
    let member = || Arc::clone(member);
    let node_keys = || Arc::clone(&services.keys);
    let store = || Arc::clone(&services.contents);
    tokio::spawn(audit::run(member(), member().state().index));
    tokio::spawn(scheduler::run(member()));
    tokio::spawn(membership::run(member()));
    tokio::spawn(heartbeat::run(member(), node_keys()));
    tokio::spawn(runtime::run(member(), store()));
    tokio::spawn(network::run(member()));
    tokio::spawn(firewall::run(member()));
    tokio::spawn(published::run(member()));
    tokio::spawn(usage::run(member()));
    tokio::spawn(clock::run(member()));
    tokio::spawn(certs::run(member()));
    tokio::spawn(keys::run(member(), node_keys()));
    tokio::spawn(contents::run(member(), store()));
    tokio::spawn(images::run(member()));
    tokio::spawn(notify::run(member()));
    tokio::spawn(backups::run(member(), Arc::clone(&services.backups)));
}

/// Starts the drivers that serve visitors and containers. They need nothing but a state.
pub(super) fn start_front_ends(member: &Arc<Member>) {
    tokio::spawn(dns::run(Arc::clone(member)));
    let member = Arc::clone(member);
    tokio::spawn(async move {
        mesh::restore(&member).await;
        tokio::spawn(ingress::run(Arc::clone(&member)));
        mesh::run(member).await;
    });
}
