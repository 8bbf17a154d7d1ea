//! Merges the manifests into the effective deployment. `jaco.yaml` overrides the compose file,
//! which overrides the defaults.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use super::blob_source::ContentSource;
use super::compose::{
    self, Compose, ComposeService, DeploySection, default_rollback, platform_architecture,
};
use super::findings::Findings;
use super::image_update_key;
use super::jaco::{self, Jaco, Located, Override, PlacementValue};
use super::position::At;
use super::route_entry::RouteEntry;
use super::route_rules::{Redirect, RouteRules};
use super::size::Size;
use super::spec::{
    Attribute, Condition, Constraint, DeploymentSpec, MountSource, NetworkAttachment, NetworkMode,
    NetworkSpec, Placement, Resources, RestartCondition, RestartPolicy, RouteSpec, ServiceKind,
    ServiceSpec, UpdateOrder, VolumeSpec,
};
use super::spec_hash::spec_hash;
use super::validate::{self, Rules};
use super::volume_policy::VolumePolicy;
use super::yaml::YamlNode;
use super::{bind_list, bounds, read};
use crate::values::id::{
    DEFAULT_NETWORK, DeploymentName, Domain, NetworkName, NodeName, ServiceName,
};
use crate::values::notice::Notice;

/// Decodes, validates and merges both documents. Returns `None` if there are any violations.
///
/// A document that failed to parse is passed as `None`, and the other is still checked.
pub(crate) fn assemble(
    jaco_document: Option<&YamlNode>,
    compose: Option<&YamlNode>,
    inactive: &BTreeSet<String>,
    contents: &dyn ContentSource,
    findings: &Findings,
) -> Option<DeploymentSpec> {
    let view = |node| read::View {
        node,
        path: &read::Path::Root,
        findings,
    };
    let jaco = jaco_document.and_then(|node| jaco::jaco(view(node), contents));
    let document = compose.map(|node| with_own_ports(node, jaco_document));
    let compose = document
        .as_deref()
        .and_then(|node| compose::compose(view(node), contents));
    match (&jaco, &compose) {
        _ if findings.is_stopped() => {}
        (Some(jaco), None) => {
            Rules::new(jaco, &Compose::default(), inactive, findings).check_jaco();
        }
        (None, Some(compose)) => Rules::new(&Jaco::default(), compose, inactive, findings).check(),
        (Some(jaco), Some(compose)) => Rules::new(jaco, compose, inactive, findings).check(),
        (None, None) => {}
    }
    let (mut jaco, compose) = (jaco?, compose?);
    if findings.has_violations() {
        return None;
    }

    let updates = updates_at(&compose);
    let mut services = document.as_ref()?.section("services").iter();
    let has_unknown_mounts = services.any(|service| {
        service
            .value
            .get("volumes")
            .is_some_and(YamlNode::has_unknown)
    });
    let document = document?;
    let start = document.at;
    let volumes = std::mem::take(&mut jaco.volumes);
    let previews = jaco.previews.take();
    let sharing = volume_sharing(&jaco);
    let update_keys = validate::updates::keys(&jaco, &compose);
    let watched: Vec<_> = jaco
        .overrides
        .iter()
        .filter_map(|entry| Some((entry.service.value.clone(), entry.update.clone()?)))
        .collect();
    let mut spec = deployment(jaco, compose, contents, |size| {
        findings.charge_budget(size, start)
    })?;
    validate::updates::check(&update_keys, &spec, findings);
    report_ignored_orders(&spec, &updates, findings);

    let known = contents.known_volumes();
    let binds = bind_list::list_in(&document, &contents.binds(), &spec);
    spec.add_data_volumes(&binds, &known);
    for (name, service) in &mut spec.services {
        let chosen = sharing.get(name).map(|choice| choice.value);
        service.shares_volumes = chosen.unwrap_or(!known.per_node.contains(name));
        service.is_sharing_implied = chosen.is_none();
    }

    volumes.store_policies(&mut spec);
    volumes.store_timeouts(&mut spec);
    image_update_key::check(&watched, &spec, findings);
    if !has_unknown_mounts {
        validate::volumes::check(&volumes, &spec, findings);
        validate::volumes::check_sharing(&sharing, &spec, findings);
        if let Some(previews) = previews {
            previews.store(&mut spec, findings);
        }
    }
    if findings.has_violations() {
        return None;
    }
    if let Err(error) = bounds::check(&spec) {
        findings.invalid_file(start.file, error.message);
        return None;
    }
    Some(spec)
}

/// Returns the location of each service's `update_config`.
fn updates_at(compose: &Compose) -> Vec<(ServiceName, At)> {
    let services = compose.services.iter();
    services
        .filter_map(|service| Some((service.name.clone(), service.deploy.update_at?)))
        .collect()
}

/// Adds a notice for each `order: start-first` that can have no effect.
fn report_ignored_orders(
    spec: &DeploymentSpec,
    updates: &[(ServiceName, At)],
    findings: &Findings,
) {
    for (name, at) in updates {
        let service = &spec.services[name];
        let order = service.update.order;

        if order == Some(UpdateOrder::StartFirst)
            && let Some(reason) =
                service.stop_first_reason(order, service.declares_unnamed_volume())
        {
            let path = compose::service_path(name, "deploy.update_config.order");
            let message = Notice::StartFirstOverruled {
                name: name.clone(),
                reason: reason.to_string(),
            };
            findings.notice(*at, &path, &message);
        }
    }
}

/// Returns the `volumes` key of each service that has one.
fn volume_sharing(jaco: &Jaco) -> BTreeMap<ServiceName, Located<bool>> {
    let chosen = jaco.overrides.iter().filter_map(|entry| {
        let sharing = entry.shares_volumes.clone()?;
        Some((ServiceName::new(&entry.service.value), sharing))
    });
    chosen.collect()
}

/// Returns the compose document with `ports` replaced by the overrides in `jaco.yaml`.
///
/// The original ports are not validated, so a compose file that publishes port 80 needs no change.
fn with_own_ports<'a>(compose: &'a YamlNode, jaco: Option<&YamlNode>) -> Cow<'a, YamlNode> {
    let entries = jaco.into_iter().flat_map(|jaco| jaco.items("services"));
    let own =
        entries.filter_map(|entry| Some((entry.get("name")?.as_text()?, entry.get("ports")?)));
    let own: BTreeMap<&str, &YamlNode> = own.filter(|(_, ports)| !ports.is_null()).collect();
    if own.is_empty() {
        return Cow::Borrowed(compose);
    }
    let mut compose = compose.clone();
    for entry in compose.section_mut("services") {
        if let (Some(ports), Some(service)) = (own.get(&*entry.key), entry.value.as_mapping_mut()) {
            service.set("ports", ports.at, (*ports).clone());
        }
    }
    Cow::Owned(compose)
}

fn deployment(
    jaco: Jaco,
    compose: Compose,
    contents: &dyn ContentSource,
    charge_budget: impl Fn(Size) -> Option<()>,
) -> Option<DeploymentSpec> {
    let jobs = awaited_jobs(&compose.services);
    let mut overrides: BTreeMap<String, Override> = jaco
        .overrides
        .into_iter()
        .map(|entry| (entry.service.value.clone(), entry))
        .collect();
    let shared = compose.networks.iter().filter_map(|(key, network)| {
        let name = network.shared.as_deref()?;
        let name = if name.is_empty() { key } else { name };
        Some((key.clone(), NetworkName::shared(name)))
    });
    let declared = ClusterResources {
        shared: shared.collect(),
        networks: declared_networks(compose.networks),
        volumes: engine_volumes(&jaco.deployment, compose.volumes, &compose.services),
    };
    let mut deployment = DeploymentSpec {
        name: DeploymentName::new(&jaco.deployment),
        acme: jaco.acme,
        acme_email: jaco.acme_email,
        routes: routes(jaco.routes, jaco.acme),
        services: BTreeMap::new(),
        networks: BTreeMap::new(),
        volumes: BTreeMap::new(),
        policies: BTreeMap::new(),
        default_policy: VolumePolicy::default(),
        contents: contents.taken(),
        previews: None,
    };
    let routed: BTreeSet<String> = deployment
        .routes
        .iter()
        .flat_map(RouteSpec::backends)
        .map(|(service, _)| service.to_owned())
        .collect();
    let needed = needed_services(&compose.services);
    let servers = awaited_servers(&compose.services);

    for composed in compose.services {
        let name = composed.name.clone();
        let entry = overrides.remove(name.as_str());
        let role = ServiceRole {
            is_job: jobs.contains(&name),
            is_routed: routed.contains(name.as_str()),
            is_awaited_server: servers.contains(&name),
            has_dependents: needed.contains(&name),
        };
        let service = service(composed, entry.as_ref(), role, &declared);
        for name in service.networks.keys() {
            let network = declared.network(name);
            // The hash of each service covers the labels of its networks.
            charge_budget(Size::of_pairs(&network.labels))?;
            deployment.networks.insert(name.clone(), network);
        }
        for (key, volume) in declared.used(&service) {
            deployment.volumes.insert(key.to_owned(), volume.clone());
        }
        deployment.services.insert(name, service);
    }
    Some(deployment)
}

/// The networks and volumes that services refer to, under their cluster names.
struct ClusterResources {
    /// The shared networks, by their keys in the compose file.
    shared: BTreeMap<String, NetworkName>,
    networks: BTreeMap<NetworkName, NetworkSpec>,
    volumes: BTreeMap<String, VolumeSpec>,
}

impl ClusterResources {
    /// Maps a compose network key to its cluster name, resolving shared networks.
    fn network_name(&self, name: &str) -> NetworkName {
        let key = if name == DEFAULT_NETWORK {
            "default"
        } else {
            name
        };
        let shared = self.shared.get(key).cloned();
        shared.unwrap_or_else(|| network_name(name))
    }

    fn network(&self, name: &NetworkName) -> NetworkSpec {
        self.networks.get(name).cloned().unwrap_or_default()
    }

    fn used<'a>(&'a self, service: &'a ServiceSpec) -> BTreeMap<&'a str, &'a VolumeSpec> {
        let keys = service.volume_keys();
        keys.filter_map(|key| Some((key, self.volumes.get(key)?)))
            .collect()
    }
}

/// Maps compose's `default` network to the cluster's `_default`.
fn network_name(name: &str) -> NetworkName {
    NetworkName::new(if name == "default" {
        DEFAULT_NETWORK
    } else {
        name
    })
}

fn declared_networks(
    networks: BTreeMap<String, NetworkSpec>,
) -> BTreeMap<NetworkName, NetworkSpec> {
    networks
        .into_iter()
        .map(|(name, network)| (network_name(&name), network))
        .collect()
}

/// Assigns a Docker name to each volume. An explicit `name` is used verbatim, and external volumes
/// default to their key, as in compose. Relative binds that become volumes are keyed by path.
fn engine_volumes(
    deployment: &str,
    mut volumes: BTreeMap<String, VolumeSpec>,
    services: &[ComposeService],
) -> BTreeMap<String, VolumeSpec> {
    for mount in services.iter().flat_map(|it| &it.container.mounts) {
        if let MountSource::Volume { key, .. } = &mount.source {
            volumes.entry(key.clone()).or_default();
        }
    }
    for (key, volume) in volumes
        .iter_mut()
        .filter(|(_, volume)| volume.engine_name.is_empty())
    {
        volume.engine_name = if volume.external {
            key.clone()
        } else {
            VolumeSpec::of(deployment, key).engine_name
        };
    }
    volumes
}

/// Returns the services whose dependents all wait for them to complete.
fn awaited_jobs(services: &[ComposeService]) -> BTreeSet<ServiceName> {
    let mut only_completion: BTreeMap<&str, bool> = BTreeMap::new();
    for dependency in services.iter().flat_map(|service| &service.depends_on) {
        let completion = dependency.value.spec.condition == Condition::ServiceCompletedSuccessfully;
        *only_completion.entry(&dependency.name).or_insert(true) &= completion;
    }
    let jobs = only_completion.into_iter().filter(|(_, only)| *only);
    jobs.map(|(name, _)| ServiceName::new(name)).collect()
}

/// Returns the services that a dependent waits for until they are healthy.
fn awaited_servers(services: &[ComposeService]) -> BTreeSet<ServiceName> {
    services
        .iter()
        .flat_map(|service| &service.depends_on)
        .filter(|dependency| dependency.value.spec.condition == Condition::ServiceHealthy)
        .map(|dependency| ServiceName::new(&dependency.name))
        .collect()
}

/// Returns the services that another one depends on, links to, or shares the network of.
fn needed_services(services: &[ComposeService]) -> BTreeSet<ServiceName> {
    let mut needed = BTreeSet::new();

    for service in services {
        let dependencies = service.depends_on.iter().map(|dependency| &dependency.name);
        needed.extend(
            dependencies
                .chain(service.links.values())
                .map(ServiceName::new),
        );
        if let NetworkMode::Service(owner) = &service.network_mode {
            needed.insert(owner.clone());
        }
    }
    needed
}

/// Returns the routes in file order, followed by one redirect for each alias.
fn routes(entries: Vec<RouteEntry>, acme: bool) -> Vec<RouteSpec> {
    let mut routes = Vec::new();
    let mut aliases = BTreeMap::new();
    for entry in entries {
        let service = entry.service.map(|service| service.value);
        let route = RouteSpec {
            domain: Domain::new(entry.domain),
            service: ServiceName::new(service.unwrap_or_default()),
            port: entry.port,
            tls: entry.tls.unwrap_or(acme),
            path: entry.path,
            strip_path: entry.strip_path,
            response_timeout: entry.response_timeout,
            rules: entry.rules,
        };
        for name in entry.aliases {
            aliases.insert(name.value.clone(), alias(name.value, &route));
        }
        routes.push(route);
    }
    routes.extend(aliases.into_values());
    routes
}

fn alias(name: String, of: &RouteSpec) -> RouteSpec {
    let scheme = if of.tls { "https" } else { "http" };
    RouteSpec {
        domain: Domain::new(name),
        service: ServiceName::new(""),
        port: 0,
        tls: of.tls,
        path: String::new(),
        strip_path: false,
        response_timeout: None,
        rules: RouteRules {
            redirect: Some(Redirect {
                origin: format!("{scheme}://{}", of.domain),
                path: String::new(),
                permanent: true,
            }),
            security_headers: of.rules.security_headers,
            ..RouteRules::default()
        },
    }
}

/// The part that a service has in its deployment, from which some defaults follow.
#[derive(Clone, Copy)]
struct ServiceRole {
    /// True if its dependents wait for it to complete.
    is_job: bool,
    is_routed: bool,
    /// True if a dependent waits for it to be healthy.
    is_awaited_server: bool,
    has_dependents: bool,
}

fn service(
    mut composed: ComposeService,
    keys: Option<&Override>,
    role: ServiceRole,
    declared: &ClusterResources,
) -> ServiceSpec {
    let networks = attachments(&composed, keys, declared);
    let interfaces = composed.networks.iter().filter_map(|network| {
        let name = declared.network_name(&network.name);
        let interface = network.value.interface_name.clone()?;
        networks
            .contains_key(&name)
            .then(|| (name.to_string(), interface))
    });
    composed.container.tuning.interface_names = interfaces.collect();
    let triggers = composed.job.as_ref().map(|job| job.triggers);
    let restarts_with = composed
        .depends_on
        .iter()
        .filter(|dependency| dependency.value.restart)
        .map(|dependency| ServiceName::new(&dependency.name))
        .collect();
    let own_replicas = keys.and_then(|entry| entry.replicas.as_ref());
    let composed_replicas = composed.deploy.replicas.map(|(replicas, _)| replicas);
    let deploy = composed.deploy;
    let schedule = keys
        .and_then(|entry| Some(entry.schedule.clone()?.value))
        .or_else(|| composed.job.as_ref()?.schedule.clone());
    let is_triggered = schedule.is_some() || composed.job.is_some();
    let is_job = deploy.mode.is_job() || role.is_job || is_triggered;
    let constraints = constraints(&deploy, composed.container.platform.as_deref());
    let disposable = keys.map(|entry| entry.disposable.clone());
    let disposable = disposable.unwrap_or_default();
    let mut ports: Vec<_> = composed.ports.into_iter().map(|port| port.value).collect();
    // Docker publishes no port of a container whose networks are all internal.
    if networks
        .keys()
        .all(|network| declared.network(network).internal)
    {
        for port in &mut ports {
            port.is_local = true;
        }
    }
    ports.sort();
    let has_clients = role.is_routed || !ports.is_empty();
    let is_server = has_clients || role.is_awaited_server || composed.container.runs_postgres();
    let mut service = ServiceSpec {
        kind: if is_job {
            ServiceKind::Job
        } else {
            ServiceKind::Service
        },
        replicas: if is_triggered {
            0
        } else {
            own_replicas
                .map(|own| own.value)
                .or(composed_replicas)
                .unwrap_or(1)
        },
        schedule,
        placement: placement(&deploy, keys),
        constraints,
        spread_over: deploy.spread_over,
        max_replicas_per_node: match composed.network_mode {
            // Two replicas on one node would conflict on their ports.
            NetworkMode::Host => Some(1),
            _ => deploy.max_replicas_per_node,
        },
        reservations: Resources {
            cpu_millis: deploy.reservations.cpu_millis.unwrap_or(0),
            memory_bytes: composed
                .container
                .limits
                .memory_reservation_bytes
                .unwrap_or(0),
        },
        container: composed.container,
        network_mode: composed.network_mode,
        networks,
        ports,
        depends_on: composed
            .depends_on
            .into_iter()
            .map(|dependency| (ServiceName::new(&dependency.name), dependency.value.spec))
            .collect(),
        update: deploy.update,
        rollback: deploy.rollback.unwrap_or_else(default_rollback),
        restart: deploy
            .restart
            .unwrap_or_else(|| default_restart(is_job, is_server)),
        pull_policy: composed.pull_policy,
        spec_hash: crate::values::id::SpecHash::new(""),
        manifest_hash: None,
        disposable,
        group: keys.and_then(|keys| keys.group.clone()),
        bind_volumes: BTreeMap::new(),
        unnamed_volumes: BTreeMap::new(),
        shares_volumes: true,
        is_sharing_implied: true,
        restarts_with,
        backup_timeouts: BTreeMap::new(),
        pre_start: composed.pre_start,
        verify: keys
            .and_then(|keys| Some(keys.verify.clone()?.value))
            .unwrap_or_default(),
        hook_timeout: keys.and_then(|keys| keys.hook_timeout),
        rollout: keys
            .and_then(|keys| Some(keys.rollout.as_ref()?.value))
            .unwrap_or_default(),

        image_update: keys.and_then(|keys| Some(keys.update.clone()?.value)),
        triggers,
        host_ports: composed.host_ports,
        links: composed.links,
        stopped_global: false,
        stopped_schedule: false,
    };
    service.spec_hash = hash(&service, declared);
    if !has_clients && !role.has_dependents && service.rollout.canary.is_none() {
        run_one_at_a_time(&mut service);
    }

    // This does not affect the container, so it is added after the hash.
    let alias = composed.container_name;
    let alias = alias.filter(|alias| alias != composed.name.as_str());
    for attachment in service.networks.values_mut() {
        attachment.aliases.extend(alias.clone());
    }
    service
}

/// Returns the policy of a service that sets none. As with docker compose, a job runs once, and so
/// does a seed that exits with 0. A server that has clients must run however it exits.
fn default_restart(is_job: bool, has_clients: bool) -> RestartPolicy {
    RestartPolicy {
        max_attempts: if is_job { 0 } else { RestartPolicy::UNLIMITED },
        condition: if is_job || has_clients {
            RestartCondition::Always
        } else {
            RestartCondition::OnFailure
        },
        ..RestartPolicy::default()
    }
}

/// Stops a single worker before its replacement starts, as docker compose does. Two schedulers
/// would each send every invoice, and no client gains from the overlap.
fn run_one_at_a_time(service: &mut ServiceSpec) {
    let has_other_clients = service.networks.keys().any(NetworkName::is_shared);
    let would_overlap = service.update.order.is_none()
        && service
            .stop_first_reason(None, service.declares_unnamed_volume())
            .is_none();

    if service.replicas <= 1 && would_overlap && !has_other_clients {
        service.update.order = Some(UpdateOrder::StopFirst);
        service.rollback.order.get_or_insert(UpdateOrder::StopFirst);
    }
}

fn hash(service: &ServiceSpec, declared: &ClusterResources) -> crate::values::id::SpecHash {
    let networks = service.networks.iter();
    let networks =
        networks.map(|(name, attached)| (name.clone(), (attached, declared.network(name))));
    spec_hash(service, &networks.collect(), &declared.used(service))
}

fn placement(deploy: &DeploySection, entry: Option<&Override>) -> Placement {
    let (word, hosts) = match entry {
        Some(entry) => (
            entry.placement.as_ref().map(|p| p.value),
            entry.hosts.clone().map(|h| h.value),
        ),
        None => (None, None),
    };
    match word {
        Some(PlacementValue::Spread) => Placement::Spread,
        Some(PlacementValue::Pack) => Placement::Pack,
        Some(PlacementValue::Global) => Placement::Global,
        Some(PlacementValue::Hosts) => Placement::Hosts(
            hosts
                .unwrap_or_default()
                .into_iter()
                .map(NodeName::new)
                .collect(),
        ),
        None if deploy.mode.is_global() => Placement::Global,
        None => Placement::Spread,
    }
}

/// Returns the `deploy.placement` constraints, plus one for the architecture of `platform`.
fn constraints(deploy: &DeploySection, platform: Option<&str>) -> Vec<Constraint> {
    let of_platform = platform.map(|platform| Constraint {
        attribute: Attribute::Arch,
        equal: true,
        value: platform_architecture(platform),
    });
    deploy
        .constraints
        .iter()
        .cloned()
        .chain(of_platform)
        .collect()
}

/// Returns the service's networks: from `jaco.yaml`, else from the compose file, else the default.
/// Aliases always come from the compose file.
fn attachments(
    service: &ComposeService,
    entry: Option<&Override>,
    declared: &ClusterResources,
) -> BTreeMap<NetworkName, NetworkAttachment> {
    if service.network_mode != NetworkMode::Networks {
        return BTreeMap::new();
    }
    let composed = service
        .networks
        .iter()
        .map(|n| (declared.network_name(&n.name), n.value.spec.clone()));
    let mut composed: BTreeMap<NetworkName, NetworkAttachment> = composed.collect();
    let mut networks = match entry.and_then(|entry| entry.networks.as_ref()) {
        None => composed,
        Some(listed) => {
            let names = listed.iter().map(|it| declared.network_name(&it.value));
            names
                .map(|name| (name.clone(), composed.remove(&name).unwrap_or_default()))
                .collect()
        }
    };
    if networks.is_empty() {
        let default = declared.network_name(DEFAULT_NETWORK);
        networks.insert(default, NetworkAttachment::default());
    }
    networks
}
