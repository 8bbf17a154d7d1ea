//! Decodes `previews` in `jaco.yaml`, and stores it in the spec.

use std::collections::BTreeMap;
use std::time::Duration;

use super::extras::{PreviewData, PreviewPolicy};
use super::findings::Findings;
use super::host_access::{is_below, normal};
use super::read::{Located, View, boolean, bytes, integer, located, map, non_empty, string};
use super::spec::{DeploymentSpec, MountSource, ServiceSpec};
use super::volume_keys::{at_least, command};
use super::{route_keys, variable_sources};
use crate::values::error::Error;
use crate::values::id::{ServiceName, is_domain};

const DEFAULT_TTL: Duration = Duration::from_secs(3 * 86_400);
const MIN_TTL: Duration = Duration::from_secs(10);
const DEFAULT_MAX: usize = 10;
const MAX_PREVIEWS: i64 = 64;
const DEFAULT_MEMORY: u64 = 1 << 30;
/// The smallest limit that Docker accepts.
const MIN_MEMORY: u64 = 6 << 20;
/// Leaves room for the longest label in a name of 253 characters.
const MAX_ZONE: usize = 189;

pub(crate) struct PreviewKey {
    /// The settings other than `data`.
    policy: PreviewPolicy,
    data: BTreeMap<String, Located<PreviewData>>,
}

pub(super) fn decode(view: View<'_>) -> Option<PreviewKey> {
    let mut fields = view.fields()?;
    let policy = PreviewPolicy {
        zone: fields.require("domain", zone).unwrap_or_default(),
        ttl: fields.take("ttl", at_least(MIN_TTL)).unwrap_or(DEFAULT_TTL),
        max: fields
            .take("max", integer(1, MAX_PREVIEWS))
            .and_then(|max| usize::try_from(max).ok())
            .unwrap_or(DEFAULT_MAX),
        memory: fields.take("memory", memory).unwrap_or(DEFAULT_MEMORY),
        egress: fields.take_or_default("egress", boolean),
        basic_auth: fields.take("basic_auth", route_keys::basic_auth),
        data: BTreeMap::new(),
    };
    let data = fields.take_or_default("data", map(located(data)));

    // Only the client reads this.
    fields.take("environment", variable_sources::sources);
    fields.close_without_extensions();

    Some(PreviewKey { policy, data })
}

fn zone(view: View<'_>) -> Option<String> {
    let pattern = string(view)?.to_ascii_lowercase();

    match pattern.strip_prefix("{name}.") {
        Some(zone) if is_domain(zone) && zone.len() <= MAX_ZONE => Some(zone.to_owned()),
        _ => view.expected("a pattern such as \"{name}.preview.example.com\""),
    }
}

fn memory(view: View<'_>) -> Option<u64> {
    match bytes(view)? {
        limit @ MIN_MEMORY.. => Some(limit),
        _ => view.expected("at least 6m"),
    }
}

fn data(view: View<'_>) -> Option<PreviewData> {
    let mut fields = view.fields()?;
    let scrub = fields.require("scrub", |view| match view.node.as_text() {
        Some("none") => Some(Vec::new()),
        _ => Some(command(view)?)
            .filter(|words| !words.is_empty())
            .or_else(|| view.expected("a command, or none")),
    });
    let service = fields.take("service", non_empty).map(ServiceName::new);
    let scrub_from = fields.take("scrub_from", mount_path);
    fields.close_without_extensions();

    Some(PreviewData {
        scrub: scrub?,
        service,
        scrub_from,
    })
}

fn mount_path(view: View<'_>) -> Option<String> {
    let path = string(view)?;

    if path.starts_with('/') {
        Some(normal(&path))
    } else {
        view.expected("an absolute path such as /copy")
    }
}

impl PreviewKey {
    /// Checks `data`, and stores the policy where [`DeploymentSpec::preview_policy`] finds it.
    pub(super) fn store(mut self, spec: &mut DeploymentSpec, findings: &Findings) {
        for (key, entry) in self.data {
            if let Some(message) = mistake(spec, &key, &entry.value) {
                findings.invalid(entry.at, &entry.path, message);
            } else if !findings.is_for_bundle.get()
                && let Err(error) = entry.value.check_scrub(spec, &key)
            {
                findings.invalid(entry.at, &entry.path, error.message);
            }
            self.policy.data.insert(key, entry.value);
        }

        spec.previews = Some(self.policy);
    }
}

impl PreviewData {
    /// Checks that `scrub` fills a new volume, so that no file reaches the preview by oversight.
    /// It must see the entire volume, since a preview can mount any part of it.
    pub fn check_scrub(&self, spec: &DeploymentSpec, key: &str) -> Result<(), Error> {
        let Some(service) = self
            .scrub_service(spec, key)
            .filter(|_| !self.scrub.is_empty())
        else {
            return Ok(());
        };

        if self.scrub_from.is_none() {
            let message = format!(
                "in {}, add `scrub_from: /copy` for volume {key:?}, and let `scrub` copy from \
                 there only what a preview may have; its own volume starts empty",
                spec.name
            );
            return Err(Error::invalid("data", message));
        }

        let mut entire = None;
        let mut targets = Vec::new();
        for mount in &service.container.mounts {
            if let MountSource::Volume {
                key: own, subpath, ..
            } = &mount.source
                && own == key
            {
                targets.push(normal(&mount.target));
                if subpath.is_none() {
                    entire = Some(format!("{}/", normal(&mount.target)));
                }
            }
        }

        // A mount inside the volume would hide the files below it.
        if entire.is_some_and(|root| !targets.iter().any(|target| target.starts_with(&root))) {
            return Ok(());
        }
        let message = format!(
            "`scrub` would see only a part of volume {key:?}, and a preview gets all of it; in {}, \
             let the service of `scrub` also mount it at a separate path without `subpath`",
            spec.name
        );
        Err(Error::invalid("data", message))
    }
}

fn mistake(spec: &DeploymentSpec, key: &str, data: &PreviewData) -> Option<String> {
    let has_backup = spec
        .policy(key)
        .is_some_and(|policy| policy.backup.is_some());

    if !spec.volumes.contains_key(key) {
        Some(format!("no service mounts a volume {key:?}"))
    } else if spec.has_project_files(key) {
        Some(format!(
            "{key} gets the files of each preview's own commit; to fill it from a backup, \
             set it to `data` in `binds`"
        ))
    } else if !has_backup {
        Some(format!(
            "previews get their data from a backup; turn on `backup` for volume {key:?}"
        ))
    } else if !data.scrub.is_empty() && data.scrub_service(spec, key).is_none() {
        Some(format!(
            "set `service` to the one whose image runs `scrub`; it must mount volume {key:?}"
        ))
    } else if data.scrub.is_empty() && data.scrub_from.is_some() {
        Some("`scrub_from` needs a `scrub` command that fills the preview's volume".to_owned())
    } else {
        let path = data.scrub_from.as_ref()?;
        let mounts = &data.scrub_service(spec, key)?.container.mounts;
        let target = mounts
            .iter()
            .map(|mount| &mount.target)
            .find(|target| is_below(target, path) || is_below(path, target))?;

        Some(format!(
            "`scrub_from` overlaps the mount at {target}; choose a separate path"
        ))
    }
}

impl PreviewData {
    /// Returns the service whose image runs `scrub`, unless several could.
    pub fn scrub_service<'a>(
        &self,
        spec: &'a DeploymentSpec,
        key: &'a str,
    ) -> Option<&'a ServiceSpec> {
        let mut users = spec
            .mounting(key)
            .filter(|(name, _)| self.service.as_ref().is_none_or(|wanted| wanted == *name));
        let (_, first) = users.next()?;

        users.next().is_none().then_some(first)
    }
}
