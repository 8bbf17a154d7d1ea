//! One-off containers, which run next to the replicas of a service: for `jaco run`, on a schedule,
//! or as a stage of an update.
//!
//! Each has its own synthetic service name, so it is never routed to, counted or replaced.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::id::{HookKind, NodeName, ReplicaId, ServiceName};
use crate::manifest::spec::{Healthcheck, Placement, ServiceKind, ServiceSpec};

/// Maximum number of concurrent one-off containers per deployment. Scheduled ones and those of
/// `jaco run` are counted separately.
pub const MAX_ONE_OFFS: usize = 32;

/// A one-off container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OneOff {
    /// The number in its id, which is never reused.
    pub number: u64,
    /// The replica id, which also names the container.
    pub replica: ReplicaId,
    /// The revision that it was created from.
    pub revision: u64,
    /// The spec of its container.
    pub spec: ServiceSpec,
    /// The initial size of its terminal, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub terminal: Option<TerminalSize>,
    /// The node through which a client is attached.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attendant: Option<NodeName>,
    /// True if `jaco run --detach` has started it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_detached: bool,
    /// The time after which its node stops it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<Duration>,
    /// True once it has been placed. It is never placed a second time.
    pub is_placed: bool,
    /// True once it is no longer needed and should be removed.
    pub is_over: bool,
}

/// The size of a terminal, in characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TerminalSize {
    pub rows: u16,
    pub columns: u16,
}

/// A caller's overrides for a one-off container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OneOffRequest {
    /// The command to run. If empty, the service's command is used.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub command: Vec<String>,
    /// Replaces the entrypoint. As under docker compose, the service's command is then dropped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entrypoint: Option<Vec<String>>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub environment: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub working_dir: Option<String>,
    /// A user name or id. Defaults to the service's user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The size of the terminal to allocate, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub terminal: Option<TerminalSize>,
}

/// The kinds of one-off container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RunKind<'a> {
    /// A container of `jaco run`, whose client is attached through this node.
    Attached(&'a NodeName),
    /// A container of `jaco run --detach`.
    Detached,
    /// A run of a service that has a schedule.
    Scheduled,
    /// A stage of an update.
    Hook(HookKind),
}

impl OneOffRequest {
    /// Derives the spec of a one-off container from that of its service.
    ///
    /// The container runs once and has no published ports or aliases. It ignores `depends_on`,
    /// since its purpose may be to repair those services.
    pub fn spec(&self, service: &ServiceSpec) -> ServiceSpec {
        let mut spec = service.clone();
        spec.schedule = None;
        spec.kind = ServiceKind::Job;
        spec.replicas = 1;
        spec.restart.max_attempts = 0;
        spec.max_replicas_per_node = None;
        spec.ports.clear();
        spec.depends_on.clear();
        if spec.placement == Placement::Global {
            spec.placement = Placement::Spread;
        }
        for attachment in spec.networks.values_mut() {
            attachment.aliases.clear();
        }
        let container = &mut spec.container;
        container.healthcheck = Some(Healthcheck::Disabled);
        container.post_start.clear();
        container.pre_stop.clear();
        container.tty = self.terminal.is_some();
        container.environment.extend(self.environment.clone());
        if !self.command.is_empty() || self.entrypoint.is_some() {
            container.command = Some(self.command.clone());
        }
        if self.entrypoint.is_some() {
            container.entrypoint.clone_from(&self.entrypoint);
        }
        if self.working_dir.is_some() {
            container.working_dir.clone_from(&self.working_dir);
        }
        if self.user.is_some() {
            container.user.clone_from(&self.user);
        }
        spec
    }
}

impl OneOff {
    /// Returns the kind of the container that is placed under `name`.
    pub(crate) fn kind(&self, name: &ServiceName) -> RunKind<'_> {
        match (&self.attendant, name.hook_kind()) {
            (Some(node), _) => RunKind::Attached(node),
            (None, Some(hook)) => RunKind::Hook(hook),
            (None, None) if self.is_detached => RunKind::Detached,
            (None, None) => RunKind::Scheduled,
        }
    }

    /// Returns true for a container of `jaco run`, whose exit code is a result and no crash.
    pub(crate) fn is_manual(&self) -> bool {
        self.is_detached || self.attendant.is_some()
    }
}
