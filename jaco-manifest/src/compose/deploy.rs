//! Decodes `deploy`: replica count, placement, resources and update strategy.

use std::time::Duration;

use super::parts;
use crate::classify::IGNORED_DEPLOY_KEYS;
use crate::jaco::replicas;
use crate::nested_keys;
use crate::read::{View, bytes, choice, count, duration, integer, list, string, thousandths};
use crate::spec::{
    Attribute, Constraint, FailureAction, GpuRequest, RestartCondition, RestartPolicy,
    UpdateConfig, UpdateOrder,
};
use crate::values::notice::Notice;
use crate::yaml::At;

/// The `deploy` section of a service, or its defaults.
#[derive(Default)]
pub(crate) struct DeploySection {
    pub(crate) mode: Mode,
    pub(crate) replicas: Option<(u32, At)>,
    pub(crate) limits: ResourceAmounts,
    pub(crate) reservations: ResourceAmounts,
    /// GPUs requested in `resources.reservations.devices`.
    pub(crate) devices: Vec<GpuRequest>,
    pub(crate) update: UpdateConfig,
    /// The location of `update_config`, if the service sets it.
    pub(crate) update_at: Option<At>,
    pub(crate) rollback: Option<UpdateConfig>,
    /// `None` if the service has neither `restart` nor `restart_policy`.
    pub(crate) restart: Option<RestartPolicy>,
    pub(crate) constraints: Vec<Constraint>,
    /// Node labels over whose values the replicas are spread, in order of priority.
    pub(crate) spread_over: Vec<String>,
    pub(crate) max_replicas_per_node: Option<u32>,
}

/// The value of `deploy.mode`.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Mode {
    #[default]
    Replicated,
    Global,
    ReplicatedJob,
    GlobalJob,
}

impl Mode {
    pub(crate) fn is_global(self) -> bool {
        matches!(self, Mode::Global | Mode::GlobalJob)
    }

    pub(crate) fn is_job(self) -> bool {
        matches!(self, Mode::ReplicatedJob | Mode::GlobalJob)
    }
}

/// The `limits` or `reservations` of `deploy.resources`.
#[derive(Default)]
pub(crate) struct ResourceAmounts {
    pub(crate) cpu_millis: Option<u64>,
    pub(crate) memory_bytes: Option<u64>,
    pub(crate) pids: Option<i64>,
}

const MODES: &[(&str, Mode)] = &[
    ("replicated", Mode::Replicated),
    ("global", Mode::Global),
    ("replicated-job", Mode::ReplicatedJob),
    ("global-job", Mode::GlobalJob),
];

const ORDERS: &[(&str, UpdateOrder)] = &[
    ("start-first", UpdateOrder::StartFirst),
    ("stop-first", UpdateOrder::StopFirst),
];

const RESTART_CONDITIONS: &[(&str, RestartCondition)] = &[
    ("any", RestartCondition::Always),
    ("on-failure", RestartCondition::OnFailure),
    ("none", RestartCondition::Never),
];

const FAILURE_ACTIONS: &[(&str, FailureAction)] = &[
    ("pause", FailureAction::Pause),
    ("continue", FailureAction::Continue),
    ("rollback", FailureAction::Rollback),
];

pub(super) fn deploy(view: View<'_>) -> Option<DeploySection> {
    let mut fields = view.fields()?;
    let mut deploy = DeploySection {
        update_at: view.node.get("update_config").map(|config| config.at),
        mode: fields.take("mode", choice(MODES)).unwrap_or_default(),
        replicas: fields.take("replicas", |view| Some((replicas(view)?, view.at()))),
        update: fields
            .take("update_config", |view| {
                rollout(view, FailureAction::Rollback)
            })
            .unwrap_or_default(),
        rollback: fields.take("rollback_config", |view| {
            rollout(view, FailureAction::Pause)
        }),
        restart: fields.take("restart_policy", restart_policy),
        ..DeploySection::default()
    };
    fields.take("resources", |view| resources(view, &mut deploy));
    fields.take("placement", |view| placement(view, &mut deploy));
    for (key, note) in IGNORED_DEPLOY_KEYS {
        fields.ignore(key, note);
    }
    fields.close();
    Some(deploy)
}

/// Decodes `scale`, an alias for `deploy.replicas`.
pub(super) fn scale(view: View<'_>, deploy: &mut DeploySection) -> Option<()> {
    let scale = replicas(view)?;
    let (replicas, _) = *deploy.replicas.get_or_insert((scale, view.at()));
    if replicas != scale {
        return view.invalid(format!(
            "scale is {scale}, but deploy.replicas is {replicas}; keep one"
        ));
    }
    Some(())
}

fn resources(view: View<'_>, deploy: &mut DeploySection) -> Option<()> {
    let mut fields = view.fields()?;
    deploy.limits = fields.take_or_default("limits", |view| {
        let mut fields = view.fields()?;
        let limits = ResourceAmounts {
            cpu_millis: fields.take("cpus", thousandths),
            memory_bytes: fields.take("memory", bytes),
            pids: fields.take("pids", integer(-1, i64::MAX)),
        };
        fields.close();
        Some(limits)
    });
    deploy.reservations = fields.take_or_default("reservations", |view| {
        let mut fields = view.fields()?;
        let reservations = ResourceAmounts {
            cpu_millis: fields.take("cpus", thousandths),
            memory_bytes: fields.take("memory", bytes),
            pids: None,
        };
        deploy.devices = fields.take_or_default("devices", list(parts::gpu));
        fields.close_section(&nested_keys::RESERVATIONS);
        Some(reservations)
    });
    fields.close();
    Some(())
}

/// Decodes `update_config` or `rollback_config`, which differ only in the default failure action.
fn rollout(view: View<'_>, on_failure: FailureAction) -> Option<UpdateConfig> {
    let defaults = UpdateConfig::default();
    let mut fields = view.fields()?;
    let config = UpdateConfig {
        // Zero means all at once, as in Swarm.
        parallelism: match fields.take("parallelism", count) {
            Some(0) => u32::MAX,
            parallelism => parallelism.unwrap_or(defaults.parallelism),
        },
        delay: fields.take("delay", duration).unwrap_or(defaults.delay),
        monitor: fields.take("monitor", duration).unwrap_or(defaults.monitor),
        order: fields.take("order", choice(ORDERS)),
        failure_action: fields
            .take("failure_action", choice(FAILURE_ACTIONS))
            .unwrap_or(on_failure),
        max_failure_ratio_millis: fields.take_or_default("max_failure_ratio", ratio),
    };
    fields.close();
    Some(config)
}

fn ratio(view: View<'_>) -> Option<u32> {
    let millis = u32::try_from(thousandths(view)?).ok();
    millis
        .filter(|millis| *millis <= 1000)
        .or_else(|| view.expected("a number from 0 to 1"))
}

fn restart_policy(view: View<'_>) -> Option<RestartPolicy> {
    let defaults = RestartPolicy::default();
    let mut fields = view.fields()?;
    let policy = RestartPolicy {
        max_attempts: fields
            .take("max_attempts", count)
            .unwrap_or(defaults.max_attempts),
        delay: fields.take("delay", duration).unwrap_or(defaults.delay),
        condition: fields
            .take("condition", choice(RESTART_CONDITIONS))
            .unwrap_or_default(),
    };
    fields.close_section(&nested_keys::RESTART_POLICY);
    Some(policy)
}

/// Decodes `restart`, the short form of `deploy.restart_policy`.
pub(super) fn restart(view: View<'_>, policy: &mut RestartPolicy) -> Option<()> {
    let text = string(view)?;
    let (word, attempts) = match text.split_once(':') {
        Some((word, attempts)) => (word, Some(attempts.parse().ok())),
        None => (&*text, None),
    };
    let condition = match (word, attempts) {
        ("always" | "unless-stopped", None) => return Some(()),
        // YAML may parse an unquoted `no` as a string or as false.
        ("no" | "false", None) => RestartCondition::Never,
        ("on-failure", None | Some(Some(_))) => RestartCondition::OnFailure,
        _ => {
            return view.invalid(format!(
                "restart must be \"no\", always, unless-stopped, on-failure or \
                 on-failure:<attempts>, not {text:?}"
            ));
        }
    };
    if policy.condition.is_always() {
        policy.condition = condition;
    }

    // In Docker, `on-failure:0` sets no limit.
    let limit = attempts.flatten().filter(|attempts| *attempts > 0);
    policy.max_attempts = limit.unwrap_or(policy.max_attempts);
    Some(())
}

fn placement(view: View<'_>, deploy: &mut DeploySection) -> Option<()> {
    let mut fields = view.fields()?;
    deploy.constraints = fields.take_or_default("constraints", list(constraint));
    deploy.spread_over = fields.take_or_default("preferences", list(preference));
    deploy.max_replicas_per_node = fields
        .take("max_replicas_per_node", count)
        .filter(|most| *most > 0);
    fields.close();
    Some(())
}

/// Decodes a preference such as `{spread: node.labels.zone}`.
fn preference(view: View<'_>) -> Option<String> {
    let mut fields = view.fields()?;
    let label = fields.require("spread", |view| {
        let text = string(view)?;
        match text.strip_prefix("node.labels.") {
            Some(label) if !label.is_empty() => Some(label.to_owned()),
            _ => view.expected("node.labels.<key>"),
        }
    });
    fields.close();
    label
}

/// Decodes a constraint such as `node.hostname == db-1`. Returns `None` if it has no effect in
/// JACO.
fn constraint(view: View<'_>) -> Option<Constraint> {
    let text = string(view)?;
    let split = |operator| text.split_once(operator).map(|(l, r)| (l.trim(), r.trim()));
    let (equal, parts) = match split("!=") {
        Some(parts) => (false, Some(parts)),
        None => (true, split("==")),
    };
    let parts = parts.filter(|(_, value)| !value.is_empty());
    let Some((attribute, value)) = parts else {
        return view.invalid(format!("constraint {text:?} must compare with == or !="));
    };
    if attribute == "node.role" {
        let message = Notice::IgnoredRole {
            text: text.to_string(),
        };
        view.findings.notice(view.at(), view.path, &message);
        return None;
    }
    if attribute == "node.platform.os" {
        if value.eq_ignore_ascii_case("linux") == equal {
            return None;
        }
        return view.invalid(format!(
            "constraint {text:?} matches no node: every node runs linux"
        ));
    }
    let attribute = match attribute.strip_prefix("node.labels.") {
        Some(label) if !label.is_empty() => Attribute::Label(label.to_owned()),
        _ if attribute == "node.hostname" => Attribute::Hostname,
        _ if attribute == "node.platform.arch" => Attribute::Arch,
        _ => {
            return view.invalid(format!(
                "constraint {text:?} uses unknown attribute {attribute:?}; use node.hostname, \
                 node.labels.<key>, node.platform.arch or node.platform.os"
            ));
        }
    };
    let value = match attribute {
        Attribute::Arch => parts::architecture(value),
        _ => value.to_owned(),
    };
    Some(Constraint {
        attribute,
        equal,
        value,
    })
}

/// Returns the default rollback settings: those of an update, except that a failure pauses it.
pub(crate) fn default_rollback() -> UpdateConfig {
    UpdateConfig {
        failure_action: FailureAction::Pause,
        delay: Duration::ZERO,
        ..UpdateConfig::default()
    }
}
