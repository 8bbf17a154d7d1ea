//! Lists what changes when migrating from the Go version of JACO (`jaco cluster from-go check`).

use std::collections::BTreeSet;

use serde::Serialize;
use serde_json::Value;

use crate::error::Report;
use crate::id::ServiceName;
use crate::manifest::host_access::{Allowed, demands};
use crate::manifest::managed_volumes::of_service;
use crate::manifest::spec::{DeploymentSpec, Placement};
use crate::shell::Suggestion;
use crate::volumes::ownership::split_name;

const HOST: &str = "host";

/// The result of `jaco cluster from-go check`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Migration {
    /// The differences, with required changes first.
    pub changes: Vec<Difference>,
}

/// A difference from the Go version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Difference {
    /// The affected file, or `host`.
    pub place: String,
    /// True if the operator must act before the first `jaco deploy`.
    pub required: bool,
    pub change: String,
    pub advice: String,
}

/// A host that the Go version ran on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GoHost {
    pub hostname: String,
    /// The data directory, if it contains state from the Go version.
    pub state_directory: Option<String>,
    /// True if the host has joined a cluster of this version.
    pub is_member: bool,
    /// The containers of the Go version.
    pub containers: Vec<String>,
    /// The networks of both versions, which use the same labels.
    pub networks: Vec<String>,
    /// True if the interface `wg-jaco` exists.
    pub has_mesh: bool,
    pub unlabelled_volumes: BTreeSet<String>,
    /// The deployment, key and name of each volume that is named by a hash.
    pub hashed_volumes: Vec<[String; 3]>,
    /// The parts of the host that could not be read.
    pub unchecked: Vec<String>,
}

impl Migration {
    /// Returns true if no change is required.
    pub fn is_ready(&self) -> bool {
        self.changes.iter().all(|change| !change.required)
    }

    /// Adds each violation in `report` as a required change.
    pub fn add_violations(&mut self, report: &Report) {
        for violation in &report.violations {
            let at = violation
                .span
                .map(|at| format!(":{}:{}", at.line, at.column));
            let place = format!("{}{}", violation.file, at.unwrap_or_default());
            let change = format!("{}: {}", violation.code, violation.message);
            self.require(&place, change, violation.code.hint());
        }
    }

    /// Adds the leftovers that must be removed from a host. Volumes are kept.
    pub fn add_host(&mut self, host: &GoHost) {
        for part in &host.unchecked {
            let advice = "run this command as root on each node";
            self.inform(HOST, format!("{part} could not be checked"), advice);
        }
        if let Some(directory) = &host.state_directory {
            let change =
                format!("{directory} has the Go version's state, which cannot be imported");
            let advice = format!(
                "stop its daemon, then {mv}",
                mv = Suggestion::new("mv")
                    .arg(directory)
                    .arg(format!("{directory}.go"))
            );
            self.require(HOST, change, &advice);
        }
        if !host.containers.is_empty() {
            let names = host.containers.join(" ");
            let change = "containers of the Go version would write to the same volumes as new ones";
            let advice = format!("`docker stop {names} && docker rm {names}`");
            self.require(HOST, change.to_owned(), &advice);
        }
        if !host.networks.is_empty() && !host.is_member {
            let change = "networks of the Go version have the names and addresses of new ones";
            let advice = format!("`docker network rm {}`", host.networks.join(" "));
            self.require(HOST, change.to_owned(), &advice);
        }
        if host.has_mesh {
            let change = "the interface wg-jaco uses the port of the mesh";
            self.require(HOST, change.to_owned(), "`ip link delete wg-jaco`");
        }
    }

    /// Adds the differences for a deployment. `compose` is its resolved compose file.
    pub fn add_deployment(
        &mut self,
        file: &str,
        spec: &DeploymentSpec,
        compose: &Value,
        host: &GoHost,
    ) {
        for (name, service) in &spec.services {
            self.add_data(file, spec, name, host);
            for demand in demands(spec, service, &Allowed::default()) {
                let (key, value, right) = (&demand.key, &demand.value, demand.class.as_str());
                let change = format!("{name}: `{key}: {value}` needs the right `{right}`");
                let advice = format!("apply on a node, or with a token from `--allow-{right}`");
                self.inform(file, change, &advice);
            }
            if service.placement == Placement::Pack {
                let change = format!("{name}: `placement: pack` fills one node before the next");
                self.inform(
                    file,
                    change,
                    "set `placement: spread` to prefer empty nodes",
                );
            }
            if !service.restart.condition.is_always() {
                let change = format!("{name} is no longer restarted after exit code 0");
                self.inform(file, change, "set `restart: always` for a server");
            }
            let path = format!("/services/{name}/deploy");
            self.add_keys(
                file,
                compose,
                &path,
                &["placement", "update_config", "rollback_config"],
            );
        }
        for (key, volume) in &spec.volumes {
            self.add_keys(
                file,
                compose,
                &format!("/volumes/{key}"),
                &["driver", "driver_opts"],
            );
            for [deployment, own_key, name] in &host.hashed_volumes {
                let is_used = volume.external && volume.engine_name == *name;
                if deployment == spec.name.as_str() && own_key == key && !is_used {
                    let change = format!("volume {key} would start empty: its data is in {name}");
                    let advice = format!(
                        "set `external: true` and `name: {name}`, and pin its services to {}",
                        host.hostname
                    );
                    self.require(file, change, &advice);
                }
            }
        }
    }

    /// Adds advice on a service's existing volumes, which an apply can locate only by their default
    /// names.
    fn add_data(&mut self, file: &str, spec: &DeploymentSpec, name: &ServiceName, host: &GoHost) {
        let service = &spec.services[name];
        let is_pinned = match &service.placement {
            Placement::Hosts(hosts) => hosts.len() == 1,
            Placement::Global => true,
            Placement::Spread | Placement::Pack => false,
        };
        let pin = format!("set `placement: hosts` and `hosts: [{}]`", host.hostname);
        for volume in of_service(spec, service).filter(|it| host.unlabelled_volumes.contains(*it)) {
            let change = format!("{name} keeps its data in {volume}");
            match (is_pinned, split_name(volume)) {
                (true, Some(_)) => self.inform(file, change, "nothing to do"),
                (true, None) => self.inform(file, change, "apply it with the right `host`"),
                (false, Some(_)) => {
                    let advice = format!("if another host has an older volume of that name, {pin}");
                    self.inform(file, change, &advice);
                }
                (false, None) => self.require(file, change + " only if it runs here", &pin),
            }
        }
    }

    /// Adds a difference for each of `keys` that is set under `pointer`. The Go version ignored
    /// them.
    fn add_keys(&mut self, file: &str, compose: &Value, pointer: &str, keys: &[&str]) {
        for path in keys.iter().map(|key| format!("{pointer}/{key}")) {
            if compose.pointer(&path).is_some() {
                let change = format!("{} now takes effect", path[1..].replace('/', "."));
                self.inform(file, change, "remove the key to keep the behaviour");
            }
        }
    }

    fn require(&mut self, place: &str, change: String, advice: &str) {
        let index = self.changes.partition_point(|it| it.required);
        self.changes
            .insert(index, Difference::new(place, true, change, advice));
    }

    fn inform(&mut self, place: &str, change: String, advice: &str) {
        self.changes
            .push(Difference::new(place, false, change, advice));
    }
}

impl Difference {
    fn new(place: &str, required: bool, change: String, advice: &str) -> Self {
        Self {
            place: place.to_owned(),
            required,
            change,
            advice: advice.to_owned(),
        }
    }
}
