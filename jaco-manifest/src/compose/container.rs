//! Decodes the service keys that configure its container.

use std::collections::BTreeMap;

use super::deploy::DeploySection;
use super::{Declared, health, mounts, parts, tuning, words};
use crate::extras::PreStartStep;
use crate::position::Positioned;
use crate::read::{
    Fields, View, boolean, bytes, choice, count, duration, environment, integer, key_values, list,
    map, non_empty, string, strings, thousandths,
};
use crate::size::Size;
use crate::spec::{ContainerSpec, Hook, Limits, VolumeSpec};
use crate::values::notice::Notice;

/// The label that allows a service to request privileges. Its value must be exactly `true`.
pub(crate) const ALLOW_PRIVILEGED: &str = "jaco.io/allow-privileged";

/// Decodes all container keys of a service.
pub(super) fn container(
    service: &str,
    fields: &mut Fields<'_>,
    declared: &Declared<'_>,
    deploy: &DeploySection,
) -> ContainerSpec {
    let read_only = fields.take_or_default("read_only", boolean);
    let mounts = mounts::mounts(service, read_only, fields, declared);
    let limits = limits(fields, deploy);
    let mut gpus = fields.take_or_default("gpus", parts::gpus);
    gpus.extend(deploy.devices.iter().cloned());
    let (healthcheck, start_interval) = fields
        .take("healthcheck", health::healthcheck)
        .map_or((None, None), |(check, interval)| (Some(check), interval));
    ContainerSpec {
        image: image(service, fields),
        digest: None,
        // An empty value clears the image's default.
        command: fields.take_text("command", words::command),
        entrypoint: fields.take_text("entrypoint", words::command),
        environment: fields.take_or_default("environment", environment),
        mounts,
        healthcheck,
        start_interval,
        labels: fields.take_or_default("labels", key_values),
        annotations: fields.take_or_default("annotations", key_values),
        user: fields.take("user", string),
        group_add: fields.take_or_default("group_add", list(string)),
        working_dir: fields.take("working_dir", string),
        cap_add: fields.take_or_default("cap_add", list(string)),
        cap_drop: fields.take_or_default("cap_drop", list(string)),
        privileged: fields.take_or_default("privileged", boolean),
        security_opt: fields.take_or_default("security_opt", list(string)),
        sysctls: fields.take_or_default("sysctls", key_values),
        ulimits: fields.take_or_default("ulimits", map(parts::ulimit)),
        read_only,
        logging: fields.take("logging", parts::logging),
        stop_signal: fields.take("stop_signal", string),
        stop_grace_period: fields.take("stop_grace_period", duration),
        hostname: fields.take("hostname", hostname),
        domainname: fields.take("domainname", string),
        extra_hosts: fields.take_or_default("extra_hosts", parts::extra_hosts),
        dns: fields.take_or_default("dns", strings),
        dns_search: fields.take_or_default("dns_search", strings),
        dns_opt: fields.take_or_default("dns_opt", strings),
        init: fields.take("init", boolean),
        shm_size: fields.take("shm_size", bytes),
        ipc: fields.take(
            "ipc",
            parts::namespace(&["none", "private", "shareable", "host"]),
        ),
        pid: fields.take("pid", parts::namespace(&["host"])),
        uts: fields.take("uts", parts::namespace(&["host"])),
        userns_mode: fields.take("userns_mode", string),
        cgroup: fields
            .take(
                "cgroup",
                choice(&[("host", "host"), ("private", "private")]),
            )
            .map(str::to_owned),
        cgroup_parent: fields.take("cgroup_parent", string),
        devices: fields.take_or_default("devices", list(parts::device)),
        gpus,
        tuning: Box::new(tuning::tuning(fields, &limits)),
        limits,
        platform: fields.take("platform", parts::platform),
        runtime: fields.take("runtime", string),
        stdin_open: fields.take_or_default("stdin_open", boolean),
        tty: fields.take_or_default("tty", boolean),
        post_start: fields.take_or_default("post_start", list(hook)),
        pre_stop: fields.take_or_default("pre_stop", list(hook)),
    }
}

fn image(service: &str, fields: &mut Fields<'_>) -> String {
    let image = fields.take("image", |view| Some(non_empty(view).unwrap_or_default()));
    image.unwrap_or_else(|| {
        let is_built = fields.view.node.get("build").is_some();
        let instead = if is_built {
            "; `jaco deploy` builds one"
        } else {
            ""
        };
        let message = format!("service {service:?} needs an `image`{instead}");
        let at = fields.view.at();
        fields
            .view
            .findings
            .invalid(at, format!("services.{service}.image"), message);
        String::new()
    })
}

/// Decodes resource limits. Each value in `deploy.resources` overrides its legacy key.
fn limits(fields: &mut Fields<'_>, deploy: &DeploySection) -> Limits {
    let cpus = fields.take("cpus", thousandths);
    let memory = fields.take("mem_limit", bytes);
    let reservation = fields.take("mem_reservation", bytes);
    let pids = fields.take("pids_limit", integer(-1, i64::MAX));
    Limits {
        cpu_millis: deploy.limits.cpu_millis.or(cpus),
        memory_bytes: deploy.limits.memory_bytes.or(memory),
        memory_reservation_bytes: deploy.reservations.memory_bytes.or(reservation),
        pids: deploy.limits.pids.or(pids),
        cpu_shares: fields.take("cpu_shares", count).map(u64::from),
        cpuset: fields.take("cpuset", string),
    }
}

fn hook(view: View<'_>) -> Option<Hook> {
    // Charge for all fields of a hook, since the spec stores them even if they are omitted.
    view.findings.charge_budget(Size::items(10), view.at())?;
    let mut fields = view.fields()?;
    let hook = Hook {
        command: fields
            .require("command", words::command)
            .unwrap_or_default(),
        user: fields.take("user", string),
        privileged: fields.take_or_default("privileged", boolean),
        working_dir: fields.take("working_dir", string),
        environment: fields.take_or_default("environment", environment),
    };
    fields.close();
    Some(hook)
}

/// Returns the key with which a service requests privileges without the required label.
///
/// `jaco.yaml` can grant them instead of the label. In either case, the caller also needs the
/// right.
pub(super) fn unlabelled_privilege(
    service: &str,
    fields: &Fields<'_>,
    container: &ContainerSpec,
    steps: &[PreStartStep],
    volumes: &BTreeMap<String, VolumeSpec>,
) -> Option<Positioned<()>> {
    let label = container.labels.get(ALLOW_PRIVILEGED);
    let key = container.privileged_key(steps, volumes)?;
    let is_labelled = label.is_some_and(|value| value == "true");
    (!is_labelled).then(|| Positioned {
        path: format!("services.{service}.{key}"),
        at: fields.at(&key),
        value: (),
        name: if key == "pre_start" {
            "privileged in pre_start".to_owned()
        } else {
            key
        },
    })
}

fn hostname(view: View<'_>) -> Option<String> {
    let name = string(view)?;
    if name.contains("{{") {
        view.notice(&Notice::HostnameTemplate);
    }
    Some(name)
}
