//! Checks that `pre_start`, `verify` and a canary suit their services.

use crate::compose::{Compose, service_path};
use crate::findings::Findings;
use crate::jaco::Jaco;
use crate::read::Located;
use crate::spec::{DeploymentSpec, ServiceKind};
use crate::values::id::ServiceName;

/// Maximum number of services with `pre_start`, `verify` or a canary, each key counted separately.
const MAX_UPDATE_KEYS: usize = 64;

/// A key that adds a stage to the updates of a service.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum UpdateKey {
    PreStart,
    Verify,
    Canary,
}

type UsedUpdateKey = Located<(ServiceName, UpdateKey)>;

/// Returns each use of such a key.
pub(crate) fn keys(jaco: &Jaco, compose: &Compose) -> Vec<UsedUpdateKey> {
    let mut keys = Vec::new();
    let mut add = |service: &str, key, at, path: &str| {
        keys.push(Located {
            value: (ServiceName::new(service), key),
            at,
            path: path.to_owned(),
        });
    };

    for service in &compose.services {
        if !service.pre_start.is_empty() {
            let path = service_path(&service.name, "pre_start");
            add(
                service.name.as_str(),
                UpdateKey::PreStart,
                service.pre_start_at,
                &path,
            );
        }
    }

    for entry in &jaco.overrides {
        let service = &entry.service.value;
        if let Some(verify) = &entry.verify {
            add(service, UpdateKey::Verify, verify.at, &verify.path);
        }
        if let Some(rollout) = &entry.rollout
            && rollout.value.canary.is_some()
        {
            add(service, UpdateKey::Canary, rollout.at, &rollout.path);
        }
    }

    keys
}

pub(crate) fn check(keys: &[UsedUpdateKey], spec: &DeploymentSpec, findings: &Findings) {
    if let Some(surplus) = keys.get(MAX_UPDATE_KEYS) {
        let message = format!(
            "pre_start, verify and canaries are used {} times; at most {MAX_UPDATE_KEYS} are \
             allowed",
            keys.len()
        );
        findings.invalid(surplus.at, &surplus.path, message);
        return;
    }

    for Located { value, at, path } in keys {
        let (name, key) = value;
        let Some(service) = spec.services.get(name) else {
            continue;
        };

        if let Some(message) = obstacle(spec, name, *key) {
            findings.invalid(*at, path, message);
        } else if *key == UpdateKey::PreStart
            && service.declares_unnamed_volume()
            && !findings.is_for_bundle.get()
        {
            let message = format!(
                "pre_start would not see the unnamed volumes of {name}; name them, or list their \
                 paths under `disposable` in jaco.yaml"
            );
            findings.invalid(*at, path, message);
        }
    }
}

fn obstacle(spec: &DeploymentSpec, name: &ServiceName, key: UpdateKey) -> Option<String> {
    let service = &spec.services[name];

    match key {
        UpdateKey::PreStart => service.schedule.is_some().then(|| {
            format!("{name} has a schedule, so it cannot have pre_start; extend its command")
        }),
        UpdateKey::Verify => (service.kind == ServiceKind::Job)
            .then(|| format!("{name} is a job, which its exit code verifies; remove verify")),
        UpdateKey::Canary if spec.routes.iter().all(|route| route.service != *name) => Some(
            format!("a canary gets a share of a route, and no route leads to {name}"),
        ),
        UpdateKey::Canary => {
            let reason = service
                .stop_first_reason(service.update.order, service.declares_unnamed_volume())?;
            Some(format!(
                "a canary runs next to the old version, but {name} stops first: {reason}"
            ))
        }
    }
}
