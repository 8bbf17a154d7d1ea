//! Drivers: the loops that bring this node in line with the cluster state.
//!
//! Each pass of a driver takes a snapshot of the state, calls `jaco_core` for a decision, acts
//! through ports and reports the result. This module wires each driver to its ports. Every member
//! runs all of them, but those of `start_leader_loops` act only on the leader. A member that starts
//! with a full disk runs only `dns`, `mesh`, `ingress` and `floating`.
//!
//! A driver implements `Reconciler`. Its `LoopSpec` sets what wakes it and how long a pass may run
//! without progress. The supervisor retries a failed pass with back-off, and requests a restart of
//! the daemon if one panics or hangs. Slow work, such as a pull or a volume copy, runs in a
//! supervised task.
//!
//! # Invariants
//!
//! - A pass derives its work from the state, not from the event that woke it. A driver can
//!   therefore skip intermediate states, and the next pass makes up for a lost report.
//! - The state on disk may be stale after a restart. Drivers that remove containers, networks or
//!   volumes declare `Reads::CurrentState`, which delays their first pass until it has caught up.
//! - Loops wait for each other through the state or, on one node, through `Signals`.
//!
//! # Example: starting a replica
//!
//! 1. On the leader, `scheduler` commits a step that places a replica on node `b`.
//! 2. On `b`, the new state wakes `runtime`, which finds a replica without a container and spawns a
//!    task. The task fetches the image and the files, waits for the volumes and creates the
//!    bridges.
//! 3. The same state wakes `firewall` and `dns`. Each updates its tables, and publishes the log
//!    index that it has reached in `Signals`.
//! 4. The task waits for both signals, so that the container is isolated and can resolve names from
//!    the beginning. Then it starts the container.
//! 5. `runtime` observes the container and commits `Observe`. Once the replica is ready, `ingress`
//!    on every node routes to it.
//!
//! If the daemon on `b` restarts before the container exists, its first pass begins again at step
//! 2.

mod audit;
mod blobs;
mod cert_demand;
mod cert_records;
mod certs;
mod cleanup;
mod clock;
mod commit_statuses;
mod dns;
mod dns_records;
mod domain_lookups;
mod firewall;
pub(crate) mod floating;
mod heartbeat;
mod image_copies;
mod image_updates;
mod ingress;
mod keys;
mod leases;
mod logs;
mod lone_notices;
mod membership;
mod mesh;
mod network;
mod notify;
mod page_checks;
mod port_forwards;
mod previews;
mod published;
mod rate_limits;
mod responses;
mod resync;
mod runtime;
mod saved_states;
mod scheduler;
mod sources;
mod sync_pairs;
mod usage;
mod usage_history;
mod volume_copies;
mod zone_providers;

use std::sync::Arc;
use std::time::Duration;

use jaco_core::node::health::engine_watch::EngineWatch;
use jaco_core::ports::{BlobStore, ControlPlane};
use jaco_core::time::Timestamp;
use resync::Resync;
use tokio::time::Instant;

use crate::components::NodeComponents;
use crate::ports::DaemonPorts;
use crate::services::durable_file::DurableFile;
use crate::services::state_saver::StateSaver;
use crate::services::usage_files::UsageFiles;
use crate::storage::MemberStorage;
use crate::supervisor::{Supervisor, TaskSet, without_deadline};

/// Starts every loop of a member.
pub(crate) fn start(
    supervisor: &Arc<Supervisor>,
    node: &NodeComponents,
    storage: &MemberStorage,
    ports: &DaemonPorts,
    control_plane: Arc<dyn ControlPlane>,
) {
    let exposed = ports
        .exposed
        .clone()
        .map(|server| ingress::ExposedListener {
            server,
            supervisor: Arc::clone(supervisor),
            control_plane: Arc::clone(&control_plane),
            secret: ports.ids.secret(),
            address: None,
        });

    start_front_ends(
        supervisor,
        node,
        Some(Arc::clone(&storage.blobs.store)),
        exposed,
    );
    floating::FloatingLoop::start(supervisor, &node.member, &node.signals, &ports.floating);
    start_leader_loops(supervisor, node, storage);
    start_container_loops(supervisor, node, storage);
    start_reporting_loops(supervisor, node, storage);
    start_storage_loops(supervisor, storage);
    start_copy_loops(supervisor, node, storage, ports);
    start_disaster_loops(supervisor, node, storage);

    if let Some(git) = ports.git.clone() {
        let commit_status = commit_statuses::CommitStatusLoop {
            member: node.member.clone(),
            control_plane: Arc::clone(&control_plane),
            webhook: Arc::clone(&node.notifier.webhook),
            attempts: Default::default(),
            tasks: TaskSet::new(supervisor, "commit_status"),
        };
        supervisor.spawn_loop(&node.member, commit_status);

        let source = sources::SourceLoop {
            poller: Arc::new(sources::SourcePoller {
                member: node.member.clone(),
                control_plane,
                git,
                compute: Arc::clone(&ports.compute),
            }),
            times: Default::default(),
            tasks: TaskSet::new(supervisor, "source_poll"),
        };
        supervisor.spawn_loop(&node.member, source);
    }
}

/// Starts the loops that serve clients and containers. They work without a writable disk.
pub(crate) fn start_front_ends(
    supervisor: &Arc<Supervisor>,
    node: &NodeComponents,
    store: Option<Arc<dyn BlobStore>>,
    exposed: Option<ingress::ExposedListener>,
) {
    let member = &node.member;
    let dns = dns::DnsLoop {
        node: member.name.clone(),
        config: Arc::clone(&node.config),
        dns: Arc::clone(&node.ports.network.dns),
        signals: Arc::clone(&node.signals),
        published: None,
    };
    supervisor.spawn_loop(member, dns);

    let mesh = mesh::MeshLoop {
        member: member.clone(),
        mesh: Arc::clone(&node.ports.network.mesh),
        host: Arc::clone(&node.ports.network.host),
        hosts: Arc::clone(&node.hosts),
        signals: Arc::clone(&node.signals),
        resync: Resync::new(),
        applied: None,
    };
    supervisor.spawn_loop(member, mesh);

    let ingress = ingress::IngressLoop {
        member: member.clone(),
        ingress: Arc::clone(&node.ports.ingress.proxy),
        signals: Arc::clone(&node.signals),
        published: None,
        store,
        blobs: Default::default(),
        sources: None,
        was_cut_off: false,
        exposed,
        failed: Vec::new(),
    };
    supervisor.spawn_loop(member, ingress);

    let firewall = Arc::clone(&node.ports.network.firewall);
    let forwards = port_forwards::PortForwardLoop::new(firewall, Arc::clone(&node.signals));
    supervisor.spawn_loop(member, forwards);
}

/// Starts the loops that act only while this node is the leader.
fn start_leader_loops(
    supervisor: &Arc<Supervisor>,
    node: &NodeComponents,
    storage: &MemberStorage,
) {
    let member = &node.member;
    let evidence = Arc::default();
    let responses = responses::ResponseLoop {
        member: member.clone(),
        ingress: Arc::clone(&node.ports.ingress.proxy),
        web: Arc::clone(&node.ports.ingress.web),
        dial: Arc::clone(&storage.link.dial),
        evidence: Arc::clone(&evidence),
    };
    supervisor.spawn_loop(member, responses);

    let page_check = page_checks::PageCheckLoop {
        member: member.clone(),
        web: Arc::clone(&node.ports.ingress.web),
        checker: Default::default(),
    };
    supervisor.spawn_loop(member, page_check);

    let scheduler = scheduler::SchedulerLoop {
        evidence,
        member: member.clone(),
        config: Arc::clone(&node.config),
        meter: Arc::clone(&node.ports.health.meter),
        tracer: Arc::clone(&node.ports.health.tracer),
        planner: Default::default(),
    };
    supervisor.spawn_loop(member, scheduler);

    let membership = membership::MembershipLoop {
        member: member.clone(),
        unreachable_after: node.config.node_unreachable_after,
        caught_up: Default::default(),
    };
    supervisor.spawn_loop(member, membership);

    let floating = floating::FloatingAssignLoop {
        member: member.clone(),
        planned: Vec::new(),
    };
    supervisor.spawn_loop(member, floating);

    let providers = Arc::new(zone_providers::ZoneProviders::new(
        &node.ports.ingress.dns_providers,
    ));
    let cert = certs::CertLoop {
        issuer: Arc::new(certs::CertIssuer {
            member: member.clone(),
            authority: Arc::clone(&node.ports.ingress.authority),
            records: cert_records::ChallengeRecords {
                zones: node.config.acme.zones.clone(),
                providers: Arc::clone(&providers),
                lookup: Arc::clone(&node.ports.ingress.lookup),
            },
            lookup: Arc::clone(&node.ports.ingress.lookup),
            web: Arc::clone(&node.ports.ingress.web),
            sealer: Arc::clone(&node.sealer),
            meter: Arc::clone(&node.ports.health.meter),
            outage: Default::default(),
            binding: node.config.acme.bound_to.is_some().then(Default::default),
        }),
        settings: node.config.acme.settings.clone(),
        tasks: TaskSet::new(supervisor, "cert_order"),
        warned: Default::default(),
    };
    supervisor.spawn_loop(member, cert);

    let dns_record = dns_records::DnsRecordLoop {
        member: member.clone(),
        providers,
        tasks: TaskSet::new(supervisor, "dns_zone"),
        follower: Default::default(),
    };
    supervisor.spawn_loop(member, dns_record);

    let domain_lookup = domain_lookups::DomainLookupLoop {
        member: member.clone(),
        resolver: Arc::clone(&node.ports.ingress.lookup),
        web: Arc::clone(&node.ports.ingress.web),
        survey: Default::default(),
    };
    supervisor.spawn_loop(member, domain_lookup);

    let notify = notify::NotifyLoop {
        member: member.clone(),
        notifier: Arc::clone(&node.notifier),
        tasks: TaskSet::new(supervisor, "notify_delivery"),
        watch: None,
    };
    supervisor.spawn_loop(member, notify);

    let image_update = image_updates::ImageUpdateLoop {
        member: member.clone(),
        images: Arc::clone(&node.images),
    };
    supervisor.spawn_loop(member, image_update);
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
        runtime: Arc::clone(&node.ports.containers.runtime),
        shared: Arc::clone(&shared),
        events: None,
    };
    supervisor.spawn_loop(member, engine_event);

    let runtime = runtime::RuntimeLoop {
        tasks: Arc::new(runtime::ReplicaTasks {
            member: member.clone(),
            config: Arc::clone(&node.config),
            shared,
            restarted: DurableFile::open_or_default(
                Arc::clone(&member.files),
                node.config.data_dir.join("restarted-containers.json"),
            ),
            facts: Arc::clone(&node.facts),
            supervisor: Arc::clone(supervisor),
            signals: Arc::clone(&node.signals),
            runtime: Arc::clone(&node.ports.containers.runtime),
            logs: Arc::clone(&node.ports.containers.logs),
            archiver: Arc::clone(&node.archiver),
            system: Arc::clone(&node.ports.health.system),
            meter: Arc::clone(&node.ports.health.meter),
            images: Arc::clone(&node.images),
            copies: node.image_copies(storage),
            tracer: Arc::clone(&node.ports.health.tracer),
            blobs: Arc::clone(&storage.blobs),
            bridges: Arc::clone(&node.bridges),
            volumes: Arc::clone(&node.volumes),
            unnamed: Arc::clone(&node.unnamed),
            locks: Arc::clone(&node.locks),
            guard: Arc::clone(&node.ports.volumes.guard),
            sealer: Arc::clone(&node.sealer),
        }),
        open_ports_probed_at: Instant::now(),
        reported_term: 0,
        booted_at: booted_at(node),
    };
    let alone = runtime::AloneLoop {
        tasks: Arc::clone(&runtime.tasks),
        outage: None,
    };
    supervisor.spawn_loop(member, runtime);
    supervisor.spawn_loop(member, alone);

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
        firewall: Arc::clone(&node.ports.network.firewall),
        hosts: Arc::clone(&node.hosts),
        signals: Arc::clone(&node.signals),
        resync: Resync::new(),
        verified: None,
        inputs: None,
        facts: Arc::clone(&node.facts),
        is_suspect: true,
        redirected: None,
        has_stale_flows: false,
        resets: Default::default(),
        redirects_dns: node.ports.network.dns.needs_redirect(),
        preview_entrances: node.signals.preview_entrances.subscribe(),
    };
    supervisor.spawn_loop(member, firewall);

    let image = cleanup::ImageLoop {
        images: Arc::clone(&node.images),
    };
    supervisor.spawn_loop(member, image);

    let volume = cleanup::VolumeLoop {
        member: member.clone(),
        volumes: Arc::clone(&node.volumes),
        measured_at: tokio::time::Instant::now(),
        unnamed: Arc::clone(&node.unnamed),
    };
    supervisor.spawn_loop(member, volume);

    let preview = previews::PreviewLoop {
        member: member.clone(),
        store: Arc::clone(&node.ports.volumes.store),
        helpers: Arc::clone(&node.ports.volumes.helpers),
        volumes: Arc::clone(&node.volumes),
        may_have_volumes: true,
    };
    supervisor.spawn_loop(member, preview);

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
        runtime: Arc::clone(&node.ports.containers.runtime),
        ingress: Arc::clone(&node.ports.ingress.proxy),
        keys: Arc::clone(&storage.keys),
        supervisor: Arc::clone(supervisor),
        signals: Arc::clone(&node.signals),
        network: node.signals.network.subscribe(),
        key_hash: node.key_hash.clone(),
        facts: Arc::clone(&node.facts),
        volumes: Arc::clone(&node.volumes),
        host: Default::default(),
    };
    supervisor.spawn_loop(member, heartbeat);

    let published = published::PublishedLoop {
        firewall: Arc::clone(&node.ports.network.firewall),
        member: member.clone(),
        ingress: Arc::clone(&node.ports.ingress.proxy),
        dns: Arc::clone(&node.ports.network.dns),
        signals: Arc::clone(&node.signals),
    };
    supervisor.spawn_loop(member, published);

    let usage = usage::UsageLoop {
        member: member.clone(),
        interval: node.config.node_status_interval,
        system: Arc::clone(&node.ports.health.system),
        runtime: Arc::clone(&node.ports.containers.runtime),
        ingress: Arc::clone(&node.ports.ingress.proxy),
        earlier: None,
        due_at: None,
    };
    supervisor.spawn_loop(member, usage);

    let history = usage_history::HistoryLoop {
        member: member.clone(),
        files: UsageFiles::new(&member.files, &node.config.data_dir),
    };
    supervisor.spawn_loop(member, history);

    let rate_limit = rate_limits::RateLimitLoop {
        node: member.name.clone(),
        ingress: Arc::clone(&node.ports.ingress.proxy),
        dial: Arc::clone(&storage.link.dial),
        reported_at: None,
        reports: Default::default(),
    };
    supervisor.spawn_loop(member, rate_limit);

    let cert_demand = cert_demand::CertDemandLoop {
        requester: Arc::new(cert_demand::CertRequester {
            member: member.clone(),
            ingress: Arc::clone(&node.ports.ingress.proxy),
            web: Arc::clone(&node.ports.ingress.web),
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
    let uptime = node.ports.volumes.helpers.uptime().unwrap_or(Duration::MAX);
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
}

fn start_copy_loops(
    supervisor: &Arc<Supervisor>,
    node: &NodeComponents,
    storage: &MemberStorage,
    ports: &DaemonPorts,
) {
    let member = &node.member;
    let copier = volume_copies::Copier {
        member: member.clone(),
        store: node.store(storage),
        images: Arc::clone(&node.images),
        image_copies: node.image_copies(storage),
        helpers: Arc::clone(&node.ports.volumes.helpers),
        guard: Arc::clone(&node.ports.volumes.guard),
        volumes: Arc::clone(&node.volumes),
        locks: Arc::clone(&node.locks),
        repositories: Arc::clone(&node.repositories),
        blobs: Arc::clone(&storage.blobs),
        node: Arc::clone(&node.api),
        dial: Arc::clone(&storage.link.dial),
        slots: volume_copies::WorkerSlots::new(&member.executor),
        idle_workers: Default::default(),
        overdue: Default::default(),
        creating: Default::default(),
    };
    supervisor.spawn_loop(member, volume_copies::CopyLoop::new(supervisor, copier));

    let lease = leases::LeaseLoop {
        member: member.clone(),
        helpers: Arc::clone(&node.ports.volumes.helpers),
        guard: Arc::clone(&node.ports.volumes.guard),
        locks: Arc::clone(&node.locks),
        renewed: None,
        unguarded_since: None,
    };
    supervisor.spawn_loop(member, lease);

    let pair = sync_pairs::PairLoop {
        services: Arc::new(sync_pairs::PairServices {
            member: member.clone(),
            node: Arc::clone(&node.api),
            sealer: Arc::clone(&node.sealer),
            ids: Arc::clone(&ports.ids),
            locks: Arc::clone(&node.locks),
        }),
        agents: TaskSet::new(supervisor, "sync_pair"),
    };
    supervisor.spawn_loop(member, pair);
}

/// Starts the loops that prepare for the loss of nodes, and that report the loss of the majority.
fn start_disaster_loops(
    supervisor: &Arc<Supervisor>,
    node: &NodeComponents,
    storage: &MemberStorage,
) {
    let member = &node.member;
    let image_copy = image_copies::ImageCopyLoop {
        copies: node.image_copies(storage),
        checks: Default::default(),
        started_at: Instant::now(),
    };
    supervisor.spawn_loop(member, image_copy);

    let saved_state = saved_states::SavedStateLoop {
        saver: StateSaver {
            chunk_checks: Default::default(),
            backup_checks: Default::default(),
            copies: node.image_copies(storage),
            blobs: Arc::clone(&storage.blobs),
        },
        attempted: None,
        refreshed_at: Instant::now(),
        work: Default::default(),
        started_at: Instant::now(),
    };
    supervisor.spawn_loop(member, saved_state);

    let lone_notice = lone_notices::LoneNoticeLoop {
        member: member.clone(),
        notifier: Arc::clone(&node.notifier),
        path: node.config.data_dir.join(lone_notices::FILE),
        alone_since: None,
    };
    supervisor.spawn_loop(member, lone_notice);
}
