//! Finds the protection that an earlier release lacks, and cannot simply be given.
//!
//! Old code may need root, or a service may have been removed by mistake. Only a person can decide
//! that, so going back is refused until one does.

use std::fmt;

use crate::container_spec::ContainerSpec;
use crate::host_access::{Allowed, HostAccessDemand, direct_demands};
use crate::openings::Opening;
use crate::spec::DeploymentSpec;
use crate::values::id::ServiceName;

/// Access that a service had in an earlier release, and has lost since.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RegainedAccess {
    /// A route or port, which was removed with the service.
    Address(String),
    /// A compose key and its value, which give access to the host.
    Host(String, String),
    Network(String),
    /// The compose key of a confinement that the earlier release lacks.
    Unconfined(&'static str),
}

impl fmt::Display for RegainedAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => write!(f, "was removed, and would serve {address} again"),
            Self::Host(key, value) => write!(f, "would get `{key}: {value:.200}` back"),
            Self::Network(name) => write!(f, "would join the network {name} again"),
            Self::Unconfined(key) => write!(f, "would lose the confinement of its `{key}`"),
        }
    }
}

impl DeploymentSpec {
    /// Returns a route or port of a service that `newer` has removed together with that service.
    pub fn reopened_address(&self, name: &ServiceName, newer: &Self) -> Option<RegainedAccess> {
        if !newer.heirs_of(self, name).is_empty() {
            return None;
        }

        let routes = self.routes.iter().filter(|route| {
            route.service == *name
                && route.rules.redirect.is_none()
                && !newer.replaces_route(self, route)
        });
        let ports = self.services.get(name)?.ports.iter();
        let ports = ports.filter(|port| !port.is_local && !newer.replaces_port(name, port));

        let mut openings = routes.map(Opening::Route).chain(ports.map(Opening::Port));
        Some(RegainedAccess::Address(openings.next()?.to_string()))
    }

    /// Returns a privilege of a service that its successor in `newer` has given up.
    pub fn weaker_confinement(&self, name: &ServiceName, newer: &Self) -> Option<RegainedAccess> {
        let old = self.services.get(name)?;
        let new = &newer.services[*newer.heirs_of(self, name).first()?];

        let remaining = direct_demands(newer, new, &Allowed::default());
        let demand = direct_demands(self, old, &Allowed::default())
            .into_iter()
            .find(|demand| !remaining.iter().any(|other| includes(other, demand)));

        // A network of its own that no longer exists may only have been renamed.
        let network = old.networks.keys().find(|network| {
            let is_shared = self
                .networks
                .get(*network)
                .is_some_and(|own| own.shared.is_some());
            !new.networks.contains_key(*network)
                && (is_shared || newer.networks.contains_key(*network))
        });
        let internal = (newer.is_enclosed(new) && !self.is_enclosed(old)).then_some("networks");

        demand
            .map(|demand| RegainedAccess::Host(demand.key, demand.value))
            .or_else(|| network.map(|name| RegainedAccess::Network(name.to_string())))
            .or_else(|| {
                let key = lost_confinement(&old.container, &new.container).or(internal);
                key.map(RegainedAccess::Unconfined)
            })
    }
}

/// Returns true if one demand grants as much as another. A path of the host may just have moved.
fn includes(new: &HostAccessDemand, old: &HostAccessDemand) -> bool {
    new.key == old.key && new.class >= old.class && (new.key == "volumes" || new.value == old.value)
}

fn lost_confinement(old: &ContainerSpec, new: &ContainerSpec) -> Option<&'static str> {
    let ContainerSpec {
        // These confine the container.
        user,
        read_only,
        cap_drop,
        security_opt,
        // These are compared as access to the host.
        mounts: _,
        cap_add: _,
        privileged: _,
        sysctls: _,
        logging: _,
        ipc: _,
        pid: _,
        uts: _,
        userns_mode: _,
        cgroup: _,
        cgroup_parent: _,
        devices: _,
        gpus: _,
        runtime: _,
        // These go back with the code.
        image: _,
        digest: _,
        command: _,
        entrypoint: _,
        environment: _,
        healthcheck: _,
        start_interval: _,
        labels: _,
        annotations: _,
        group_add: _,
        working_dir: _,
        ulimits: _,
        stop_signal: _,
        stop_grace_period: _,
        hostname: _,
        domainname: _,
        extra_hosts: _,
        dns: _,
        dns_search: _,
        dns_opt: _,
        init: _,
        shm_size: _,
        limits: _,
        tuning: _,
        platform: _,
        stdin_open: _,
        tty: _,
        post_start: _,
        pre_stop: _,
    } = new;

    let drops_all = old
        .cap_drop
        .iter()
        .any(|name| name.eq_ignore_ascii_case("all"));
    let lacks = |own: &[String], newer: &[String]| newer.iter().any(|item| !own.contains(item));
    // An option such as `seccomp=unconfined` takes a confinement away.
    let mut confining = security_opt.clone();
    confining.retain(|option| {
        !["unconfined", "disable", "false"]
            .iter()
            .any(|end| option.ends_with(end))
    });

    [
        (
            "user",
            may_be_root(old.user.as_deref()) && !may_be_root(user.as_deref()),
        ),
        ("read_only", *read_only && !old.read_only),
        ("cap_drop", !drops_all && lacks(&old.cap_drop, cap_drop)),
        ("security_opt", lacks(&old.security_opt, &confining)),
    ]
    .into_iter()
    .find_map(|(key, is_lost)| is_lost.then_some(key))
}

/// Returns true for root, and for the user of the image, which is unknown.
fn may_be_root(user: Option<&str>) -> bool {
    user.is_none_or(|user| matches!(user.split(':').next(), Some("" | "0" | "root")))
}
