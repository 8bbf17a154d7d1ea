//! Drivers: loops that take a snapshot of the state, ask `jaco_core` what to do, act through ports
//! and report the result. This module wires each loop to its ports.

mod audit;
mod backups;
mod blobs;
mod cert_demand;
mod cert_records;
mod certs;
mod cleanup;
mod clock;
mod copies;
mod dns;
mod firewall;
mod heartbeat;
mod ingress;
mod keys;
mod leases;
mod logs;
mod membership;
mod mesh;
mod network;
mod notify;
mod published;
mod rate_limits;
mod resync;
mod runtime;
mod scheduler;
mod usage;

use std::sync::Arc;
use std::time::Duration;

use jaco_core::node::engine_watch::EngineWatch;
use jaco_core::ports::BlobStore;
use jaco_core::time::Timestamp;

use super::supervisor::{Supervisor, TaskSet, without_deadline};
use super::wiring::{MemberStorage, NodeComponents};
use resync::Resync;

/// Starts every loop of a member.
pub(super) fn start(supervisor: &Arc<Supervisor>, node: &NodeComponents, storage: &MemberStorage) {
    start_front_ends(supervisor, node, Some(Arc::clone(&storage.blobs.store)));
    start_leader_loops(supervisor, node);
    start_container_loops(supervisor, node, storage);
    start_reporting_loops(supervisor, node, storage);
    start_storage_loops(supervisor, storage);
    start_copy_loops(supervisor, node, storage);
}

/// Starts the loops that serve clients and containers. They work without a writable disk.
pub(super) fn start_front_ends(
    supervisor: &Arc<Supervisor>,
    node: &NodeComponents,
    store: Option<Arc<dyn BlobStore>>,
) {
    let member = &node.member;
    let dns = dns::DnsLoop {
        node: member.name.clone(),
        config: Arc::clone(&node.config),
        dns: Arc::clone(&node.dns),
        signals: Arc::clone(&node.signals),
        published: None,
    };
    supervisor.spawn_loop(member, dns);
    let mesh = mesh::MeshLoop {
        member: member.clone(),
        mesh: Arc::clone(&node.mesh),
        host: Arc::clone(&node.host),
        hosts: Arc::clone(&node.hosts),
        signals: Arc::clone(&node.signals),
        resync: Resync::new(),
        applied: None,
    };
    supervisor.spawn_loop(member, mesh);
    let ingress = ingress::IngressLoop {
        member: member.clone(),
        ingress: Arc::clone(&node.ingress),
        signals: Arc::clone(&node.signals),
        published: None,
        store,
        blobs: Default::default(),
        was_cut_off: false,
        failed: Vec::new(),
    };
    supervisor.spawn_loop(member, ingress);
}

/// Starts the loops that act only while this node is the leader.
fn start_leader_loops(supervisor: &Arc<Supervisor>, node: &NodeComponents) {
    let member = &node.member;
    let scheduler = scheduler::SchedulerLoop {
        member: member.clone(),
        config: Arc::clone(&node.config),
        meter: Arc::clone(&node.meter),
        planner: Default::default(),
    };
    supervisor.spawn_loop(member, scheduler);
    let membership = membership::MembershipLoop {
        member: member.clone(),
        unreachable_after: node.config.node_unreachable_after,
        caught_up: Default::default(),
    };
    supervisor.spawn_loop(member, membership);
    let cert = certs::CertLoop {
        issuer: Arc::new(certs::CertIssuer {
            member: member.clone(),
            authority: Arc::clone(&node.authority),
            records: cert_records::ChallengeRecords::new(
                node.config.acme.zones.clone(),
                node.dns_providers.clone(),
                Arc::clone(&node.lookup),
            ),
            lookup: Arc::clone(&node.lookup),
            web: Arc::clone(&node.web),
            sealer: Arc::clone(&node.sealer),
            meter: Arc::clone(&node.meter),
        }),
        settings: node.config.acme.settings.clone(),
        tasks: TaskSet::new(supervisor, "cert_order"),
        warned: Default::default(),
    };
    supervisor.spawn_loop(member, cert);
    let notify = notify::NotifyLoop {
        member: member.clone(),
        notifier: Arc::clone(&node.notifier),
        tasks: TaskSet::new(supervisor, "notify_delivery"),
        watch: None,
    };
    supervisor.spawn_loop(member, notify);
}

fn start_container_loops(
    supervisor: &Arc<Supervisor>,
    node: &NodeComponents,
    storage: &MemberStorage,
) {
    let member = &node.member;
    let shared = Arc::default();
    let engine_event = runtime::EngineEventLoop {
        member: member.clone(),
        runtime: Arc::clone(&node.runtime),
        shared: Arc::clone(&shared),
        events: None,
    };
    supervisor.spawn_loop(member, engine_event);
    let runtime = runtime::RuntimeLoop {
        tasks: Arc::new(runtime::ReplicaTasks {
            member: member.clone(),
            config: Arc::clone(&node.config),
            shared,
            supervisor: Arc::clone(supervisor),
            signals: Arc::clone(&node.signals),
            runtime: Arc::clone(&node.runtime),
            logs: Arc::clone(&node.logs),
            archiver: Arc::clone(&node.archiver),
            system: Arc::clone(&node.system),
            meter: Arc::clone(&node.meter),
            images: Arc::clone(&node.images),
            blobs: Arc::clone(&storage.blobs),
            bridges: Arc::clone(&node.bridges),
            volumes: Arc::clone(&node.volumes),
            unnamed: Arc::clone(&node.unnamed),
            locks: Arc::clone(&node.locks),
            guard: Arc::clone(&node.guard),
        }),
        reported_term: 0,
        booted_at: booted_at(node),
    };
    supervisor.spawn_loop(member, runtime);
    let log = logs::LogLoop {
        archiver: Arc::clone(&node.archiver),
    };
    supervisor.spawn_loop(member, log);
    let network = network::NetworkLoop {
        member: member.clone(),
        bridges: Arc::clone(&node.bridges),
        resync: Resync::new(),
        applied: None,
    };
    supervisor.spawn_loop(member, network);
    let firewall = firewall::FirewallLoop {
        member: member.clone(),
        configured: node.config.local_rules(),
        firewall: Arc::clone(&node.firewall),
        hosts: Arc::clone(&node.hosts),
        signals: Arc::clone(&node.signals),
        resync: Resync::new(),
        verified: None,
        is_suspect: true,
        redirected: None,
    };
    supervisor.spawn_loop(member, firewall);
    let image = cleanup::ImageLoop {
        images: Arc::clone(&node.images),
    };
    supervisor.spawn_loop(member, image);
    let volume = cleanup::VolumeLoop {
        member: member.clone(),
        unnamed: Arc::clone(&node.unnamed),
    };
    supervisor.spawn_loop(member, volume);
    let volumes = Arc::clone(&node.volumes);
    // No deadline: recovery retries for as long as Docker is down.
    let recovery = without_deadline(async move { volumes.clean_up().await });
    supervisor.spawn_task("volume_recovery", "", recovery);
}

fn start_reporting_loops(
    supervisor: &Arc<Supervisor>,
    node: &NodeComponents,
    storage: &MemberStorage,
) {
    let member = &node.member;
    let heartbeat = heartbeat::HeartbeatLoop {
        engine: EngineWatch::new(node.config.node_unreachable_after),
        member: member.clone(),
        config: Arc::clone(&node.config),
        runtime: Arc::clone(&node.runtime),
        ingress: Arc::clone(&node.ingress),
        keys: Arc::clone(&storage.keys),
        supervisor: Arc::clone(supervisor),
        signals: Arc::clone(&node.signals),
        network: node.signals.network.subscribe(),
        key_hash: node.key_hash.clone(),
        program: std::env::current_exe().unwrap_or_default(),
        host: Default::default(),
    };
    supervisor.spawn_loop(member, heartbeat);
    let published = published::PublishedLoop {
        member: member.clone(),
        ingress: Arc::clone(&node.ingress),
        dns: Arc::clone(&node.dns),
        signals: Arc::clone(&node.signals),
    };
    supervisor.spawn_loop(member, published);
    let usage = usage::UsageLoop {
        member: member.clone(),
        interval: node.config.node_status_interval,
        system: Arc::clone(&node.system),
        runtime: Arc::clone(&node.runtime),
        ingress: Arc::clone(&node.ingress),
        earlier: None,
    };
    supervisor.spawn_loop(member, usage);
    let rate_limit = rate_limits::RateLimitLoop {
        node: member.name.clone(),
        ingress: Arc::clone(&node.ingress),
        dial: Arc::clone(&storage.link.dial),
        reported_at: None,
    };
    supervisor.spawn_loop(member, rate_limit);
    let cert_demand = cert_demand::CertDemandLoop {
        requester: Arc::new(cert_demand::CertRequester {
            member: member.clone(),
            ingress: Arc::clone(&node.ingress),
            web: Arc::clone(&node.web),
            signals: Arc::clone(&node.signals),
        }),
        supervisor: Arc::clone(supervisor),
        host: None,
    };
    supervisor.spawn_loop(member, cert_demand);
    let clock = clock::ClockLoop {
        clock: Arc::clone(&member.clock),
        signals: Arc::clone(&node.signals),
        offset: Default::default(),
        seen: None,
    };
    supervisor.spawn_loop(member, clock);
    let audit = audit::AuditLoop {
        logged: member.state().index,
    };
    supervisor.spawn_loop(member, audit);
}

/// Returns the time at which the host started, or the epoch if that is unknown.
fn booted_at(node: &NodeComponents) -> Timestamp {
    let uptime = node.helpers.uptime().unwrap_or(Duration::MAX);
    node.member.clock.now() - uptime
}

fn start_storage_loops(supervisor: &Arc<Supervisor>, storage: &MemberStorage) {
    let member = &storage.link.member;
    let key = keys::KeyLoop {
        keys: Arc::clone(&storage.keys),
    };
    supervisor.spawn_loop(member, key);
    let blob = blobs::BlobLoop {
        blobs: Arc::clone(&storage.blobs),
        uploads: storage.uploads.clone(),
        resync: Resync::new(),
        synced: None,
    };
    supervisor.spawn_loop(member, blob);
    let backup = backups::BackupLoop {
        member: member.clone(),
        backups: Arc::clone(&storage.backups),
    };
    supervisor.spawn_loop(member, backup);
}

fn start_copy_loops(supervisor: &Arc<Supervisor>, node: &NodeComponents, storage: &MemberStorage) {
    let member = &node.member;
    let copier = copies::Copier {
        member: member.clone(),
        store: node.store(storage),
        helpers: Arc::clone(&node.helpers),
        guard: Arc::clone(&node.guard),
        volumes: Arc::clone(&node.volumes),
        locks: Arc::clone(&node.locks),
        repositories: Arc::clone(&node.repositories),
        blobs: Arc::clone(&storage.blobs),
        node: Arc::clone(&node.api),
        dial: Arc::clone(&storage.link.dial),
        slots: Default::default(),
        overdue: Default::default(),
    };
    supervisor.spawn_loop(member, copies::CopyLoop::new(supervisor, copier));
    let lease = leases::LeaseLoop {
        member: member.clone(),
        helpers: Arc::clone(&node.helpers),
        guard: Arc::clone(&node.guard),
        locks: Arc::clone(&node.locks),
        renewed: None,
        unguarded_since: None,
    };
    supervisor.spawn_loop(member, lease);
}
