//! Decodes `update` of a service in `jaco.yaml`, and checks that it suits the service.

use std::collections::BTreeMap;
use std::time::Duration;

use super::extras::ImageUpdatePolicy;
use super::findings::Findings;
use super::read::schedule::schedule;
use super::read::{Fields, Located, View, choice};
use super::route_keys::short_or_long;
use super::spec::{DeploymentSpec, Healthcheck, MountSource, PullPolicy, ServiceKind, ServiceSpec};
use super::volume_keys::at_least;
use crate::values::image_reference::built_for;
use crate::values::notice::Notice;

/// Maximum number of services with the key in one deployment.
pub(super) const MAX_WATCHED_SERVICES: usize = 64;

/// The default wait of `roll`, in which a publisher can withdraw a bad or malicious image.
const DEFAULT_WAIT: Duration = Duration::from_secs(86_400);

const MODES: &[(&str, bool)] = &[("notify", false), ("roll", true)];

pub(super) fn decode(view: View<'_>) -> Option<ImageUpdatePolicy> {
    let options = |fields: &mut Fields<'_>| {
        let after = fields.take("after", at_least(Duration::ZERO));
        let schedule = fields.take("schedule", |view| match view.node.get("concurrency") {
            Some(_) => view.invalid("image updates never overlap; remove concurrency"),
            None => schedule(view),
        });
        (after, schedule)
    };
    let (rolls, (after, schedule)) = short_or_long(view, "mode", choice(MODES), options)?;

    Some(ImageUpdatePolicy {
        rolls,
        after: after.unwrap_or(if rolls { DEFAULT_WAIT } else { Duration::ZERO }),
        schedule,
    })
}

/// Checks each use of the key, given with the name of its service.
pub(super) fn check(
    keys: &[(String, Located<ImageUpdatePolicy>)],
    spec: &DeploymentSpec,
    findings: &Findings,
) {
    if let Some((_, surplus)) = keys.get(MAX_WATCHED_SERVICES) {
        let message = format!("at most {MAX_WATCHED_SERVICES} services can have `update`");
        findings.invalid(surplus.at, &surplus.path, message);
        return;
    }

    let mut first_of_image = BTreeMap::new();
    for (name, key) in keys {
        let Some(service) = spec.services.get(name.as_str()) else {
            continue;
        };
        let image = &service.container.image;
        let (first, policy) = *first_of_image.entry(image).or_insert((name, &key.value));

        if *policy != key.value {
            let message = format!(
                "{name} and {first} have the same image and are updated together; give them the \
                 same `update`"
            );
            findings.invalid(key.at, &key.path, message);
        } else if first == name {
            for message in mistakes(spec, image, policy) {
                findings.invalid(key.at, &key.path, message);
            }
        }

        if let Some(risk) = unattended_risk(name, service).filter(|_| policy.rolls) {
            findings.notice(key.at, &key.path, &risk);
        }
    }
}

fn unattended_risk(name: &str, service: &ServiceSpec) -> Option<Notice> {
    let is_checked = matches!(
        service.container.healthcheck,
        Some(Healthcheck::Test { .. })
    );

    if service.rollout.canary.is_some() && service.rollout.promote_after.is_none() {
        Some(Notice::UpdatesHoldAtCanary {
            name: name.to_owned(),
        })
    } else if service.kind == ServiceKind::Service && !is_checked && service.verify.is_empty() {
        Some(Notice::UpdatesUnchecked {
            name: name.to_owned(),
        })
    } else {
        None
    }
}

fn mistakes(spec: &DeploymentSpec, image: &str, policy: &ImageUpdatePolicy) -> Vec<String> {
    let mistakes = spec.services_with_image(image).filter_map(|(name, service)| {
        let reason = if image.contains('@') {
            "has a digest in its image"
        } else if built_for(image).is_some() {
            "is built"
        } else if service.pull_policy == PullPolicy::Never {
            "is never pulled"
        } else {
            let path = unsaved_path(spec, service).filter(|_| policy.rolls)?;
            return Some(format!(
                "a new image of {name} may convert its data in {path}; give that volume a backup \
                 with `on_update`, list the path as `disposable`, or use `update: notify`"
            ));
        };

        Some(format!(
            "`update` follows a tag in a registry, but {name} {reason}"
        ))
    });

    mistakes.collect()
}

/// Returns a path at which the service writes to a named volume that no update takes a snapshot of.
fn unsaved_path<'a>(spec: &DeploymentSpec, service: &'a ServiceSpec) -> Option<&'a str> {
    let is_saved = |key: &str| {
        let backup = spec.policy(key).and_then(|policy| policy.backup.as_ref());
        backup.is_some_and(|backup| backup.on_update != Some(false))
    };

    service
        .container
        .mounts
        .iter()
        .filter(|mount| !mount.read_only && !service.disposable.contains(&mount.target))
        .find(|mount| matches!(&mount.source, MountSource::Volume { key, .. } if !is_saved(key)))
        .map(|mount| mount.target.as_str())
}
