//! The deployments that the simulated clients apply.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::id::{DeploymentName, ServiceName, SpecHash};
use jaco_core::manifest::spec::{
    Condition, Dependency, DeploymentSpec, FailureAction, Placement, Protocol, PublishedPort,
    Resources, RouteSpec, ServiceKind, ServiceSpec, UpdateOrder, VolumeSpec,
};

use super::engine::BROKEN;
use crate::builders::{bundle, data_mount, deployment, service};
use crate::soak::Random;

/// The names of the deployments:
///
/// - `web`: spread replicas;
/// - `data`: a service with a volume, which is sometimes renamed, and its client;
/// - `ledger`: a service whose image declares a volume, and which waits for a migration;
/// - `agent`: a global service;
/// - `batch`: a job, a job that depends on it, and a service that depends on both;
/// - `large`: replicas of which two fit on a node;
/// - `pinned`: a service pinned to two hosts.
const NAMES: [&str; 7] = ["web", "data", "ledger", "agent", "batch", "large", "pinned"];

/// The deployments that sometimes use a missing image, and how rarely. The others are excluded
/// because their last apply can be rejected, for example after a pinned host has left.
const MISTYPED: ([&str; 3], usize) = (["data", "ledger", "agent"], 5);

/// The CPU reservation of a `large` replica in millicores. A node has two cores.
pub(super) const LARGE: u64 = 900;

/// The latest revision of each deployment.
#[derive(Clone, Debug, Default)]
pub(super) struct Workload(BTreeMap<&'static str, u32>);

impl Workload {
    /// Returns the next revision of a random deployment.
    pub(super) fn declare(&mut self, random: &mut Random) -> Command {
        let name = NAMES[random.below(NAMES.len())];
        let is_mistyped = MISTYPED.0.contains(&name) && random.below(MISTYPED.1) == 0;
        self.again(name, is_mistyped)
    }

    fn again(&mut self, name: &'static str, is_mistyped: bool) -> Command {
        let revision = self.0.entry(name).or_default();
        *revision += 1;
        let mut spec = declared(name, *revision);
        let services = spec.services.values_mut();
        let changed = services.filter(|it| is_mistyped && it.kind == ServiceKind::Service);
        for service in changed {
            service.container.image = format!("{BROKEN}:{revision}");
            service.spec_hash = SpecHash::new(format!("{}-{BROKEN}", service.spec_hash));
        }
        Command::Apply {
            bundle: Arc::new(bundle()),
            spec: Arc::new(spec),
            privileged: false,
        }
    }

    /// Returns a new revision of every deployment that was ever applied.
    pub(super) fn repeat(&mut self) -> Vec<Command> {
        let names: Vec<&'static str> = self.0.keys().copied().collect();
        let again = names.into_iter().map(|name| self.again(name, false));
        again.collect()
    }

    /// Restarts the pinned deployment, which cannot be reapplied once one of its hosts has left.
    pub(super) fn restart_pinned() -> Command {
        Command::Restart {
            deployment: DeploymentName::new("pinned"),
            service: None,
        }
    }

    /// Returns a random command that needs no files, such as a delete.
    pub(super) fn change(random: &mut Random) -> Command {
        let deployment = DeploymentName::new(["web", "batch", "large", "agent"][random.below(4)]);
        match random.below(5) {
            0 | 1 => Command::Delete { deployment },
            2 => Command::Restart {
                deployment,
                service: None,
            },
            3 => Command::Rollback {
                deployment,
                to: None,
            },
            _ => Command::Scale {
                deployment: DeploymentName::new("web"),
                service: ServiceName::new("web"),
                replicas: u32::try_from(random.below(6)).unwrap_or(0),
            },
        }
    }
}

fn declared(name: &str, revision: u32) -> DeploymentSpec {
    let hash = format!("{name}{revision}");
    match name {
        "data" => {
            let mut store = service(1, &hash);
            store.container.mounts = vec![data_mount()];
            let client = service(revision % 3, "client");
            let called = ["store", "base"][revision as usize / 3 % 2];
            let mut spec = deployment(name, [(called, store), ("client", client)]);
            let volume = VolumeSpec::of(name, "data");
            spec.volumes.insert("data".to_owned(), volume);
            spec
        }
        "ledger" => {
            let migrate = ServiceSpec {
                kind: ServiceKind::Job,
                ..service(1, &format!("migrate{}", revision / 2))
            };
            let mut book = service(1, &hash);
            book.depends_on.insert("migrate".into(), after_completion());
            deployment(name, [("migrate", migrate), ("book", book)])
        }
        "agent" => {
            let mut agent = service(0, &hash);
            agent.placement = Placement::Global;
            deployment(name, [("agent", agent)])
        }
        "batch" => batch(revision),
        "large" => {
            let mut large = rolled(service(1 + revision % 9, &hash), revision);
            large.reservations = Resources {
                cpu_millis: LARGE,
                memory_bytes: 0,
            };
            large.ports = published(revision);
            deployment(name, [("large", large)])
        }
        "pinned" => {
            let mut pinned = service(2, &format!("pinned{}", revision / 2));
            pinned.placement = Placement::Hosts(vec!["n1".into(), "n3".into()]);
            deployment(name, [("pinned", pinned)])
        }
        _ => {
            let mut web = rolled(service(1 + revision % 5, &hash), revision);
            web.ports = published(revision);
            let called = ["web", "site"][revision as usize / 4 % 2];
            let mut spec = deployment(name, [(called, web)]);
            spec.routes = vec![RouteSpec {
                domain: "web.test".into(),
                path: String::new(),
                service: called.into(),
                port: 80,
                tls: false,
                strip_path: false,
                response_timeout: None,
                rules: Default::default(),
            }];
            spec
        }
    }
}

fn after_completion() -> Dependency {
    Dependency {
        condition: Condition::ServiceCompletedSuccessfully,
        required: true,
    }
}

/// The first job changes with every second revision, the second with every third.
fn batch(revision: u32) -> DeploymentSpec {
    let job = |replicas: u32, hash: &str| ServiceSpec {
        kind: ServiceKind::Job,
        ..service(replicas, hash)
    };
    let done = after_completion();
    let half = revision / 2;
    let extract = job(1 + half % 2, &format!("extract{half}"));
    let mut transform = job(1, &format!("transform{}", revision / 3));
    transform.depends_on.insert("extract".into(), done);
    let mut serve = service(1 + revision % 2, &format!("serve{revision}"));
    serve.depends_on.insert("transform".into(), done);
    let services = [
        ("extract", extract),
        ("transform", transform),
        ("serve", serve),
    ];
    deployment("batch", services)
}

/// Varies the update settings of a service by revision.
fn rolled(mut service: ServiceSpec, revision: u32) -> ServiceSpec {
    let at = revision as usize;
    let orders = [
        None,
        Some(UpdateOrder::StopFirst),
        Some(UpdateOrder::StartFirst),
    ];
    // A service with a volume has one writer only unless it asks to start first.
    let orders = &orders[..if service.is_stateful() { 2 } else { 3 }];
    let (pause, go_on) = (FailureAction::Pause, FailureAction::Continue);
    for (update, action) in [
        (&mut service.update, [FailureAction::Rollback, pause, go_on]),
        (&mut service.rollback, [pause; 3]),
    ] {
        update.order = orders[at % orders.len()];
        update.parallelism = [1, 2, 1, 0][at % 4];
        update.delay = Duration::from_secs([0, 0, 1][at / 2 % 3]);
        update.failure_action = action[at / 3 % 3];
    }
    service
}

/// Returns a published port that two deployments sometimes compete for.
fn published(revision: u32) -> Vec<PublishedPort> {
    let port = PublishedPort {
        host: 9_000,
        container: 80,
        protocol: Protocol::Tcp,
        proxy_protocol: false,
        is_local: false,
    };
    Some(port)
        .filter(|_| revision.is_multiple_of(2))
        .into_iter()
        .collect()
}
