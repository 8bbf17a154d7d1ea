use serde::{Deserialize, Serialize};

use crate::v3::id::{NodeName, ReplicaId};
use crate::v3::manifest::spec::{Healthcheck, Placement, ServiceKind, ServiceSpec};

pub const MAX_ONE_OFFS: usize = 32;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OneOff {
    pub number: u64,
    pub replica: ReplicaId,
    pub revision: u64,
    pub spec: ServiceSpec,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub terminal: Option<TerminalSize>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attendant: Option<NodeName>,
    pub is_placed: bool,
    pub is_over: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TerminalSize {
    pub rows: u16,
    pub columns: u16,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OneOffRequest {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub command: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub terminal: Option<TerminalSize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RunKind<'a> {
    Attached(&'a NodeName),
    Scheduled,
    Hook(HookKind),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum HookKind {
    PreStart,
    Verify,
}

impl HookKind {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::PreStart => "pre_start",
            Self::Verify => "verify",
        }
    }
}

impl OneOffRequest {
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
        if !self.command.is_empty() {
            container.command = Some(self.command.clone());
        }
        if self.user.is_some() {
            container.user.clone_from(&self.user);
        }
        spec
    }
}
