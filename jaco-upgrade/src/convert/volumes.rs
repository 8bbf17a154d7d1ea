//! Turns the old accounts of data into volumes and instances, and adds the volumes of binds and
//! those without a name to the stored specs.
//!
//! The old state lacks the Docker names of those two kinds. Their instances get a provisional name,
//! and are `Unverified` until the node has reported the real one.

use std::collections::{BTreeMap, BTreeSet};

use jaco_core::cluster::volumes::{
    Instance, InstanceState, Volume, VolumeHistory, VolumeLoss, VolumeSource, Volumes,
};
use jaco_core::id::{NodeName, ServiceName};
use jaco_core::manifest::data_volumes::{KnownVolumes, hashed_name, is_path_key, split_unnamed};
use jaco_core::manifest::spec::{DeploymentSpec, ServiceSpec, VolumeSpec};
use jaco_core::manifest::{Bundle, parse};
use serde::Deserialize;
use serde_json::{Error, Value, json};

use super::{each, migrations, take};

/// The index of the last use on each node, by volume.
type Holders = BTreeMap<String, BTreeMap<NodeName, u64>>;

/// The keys of a stored spec that follow from its files, and that no later command changes.
const SPEC_KEYS: [&str; 2] = ["policies", "default_policy"];
const SERVICE_KEYS: [&str; 4] = [
    "bind_volumes",
    "unnamed_volumes",
    "shares_volumes",
    "is_sharing_implied",
];

/// The old accounts of one deployment.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Accounts {
    volumes: Holders,
    records: BTreeMap<String, CopyAccount>,
    generations: Generations,
    host_data: HostData,
    per_node_losses: PerNodeLosses,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct CopyAccount {
    lost_with: Option<NodeName>,
    former: BTreeMap<NodeName, InstanceState>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Generations {
    outdated: BTreeSet<String>,
    adopted: BTreeMap<String, Value>,
    marked: BTreeMap<String, Value>,
    restored: BTreeMap<String, Value>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct HostData {
    places: Holders,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct PerNodeLosses {
    volumes: Holders,
}

pub(super) fn convert(new: &mut Value) -> Result<(), Error> {
    let members: BTreeSet<String> = keys(&new["nodes"]).collect();
    let tables = ["deployments", "deleted", "volumes", "host_data"];
    let names: BTreeSet<String> = tables
        .iter()
        .flat_map(|table| keys(&new[table]))
        .chain(keys(&new["volume_copies"]["records"]))
        .collect();

    for name in names {
        let accounts = take_accounts(new, &name)?;
        let pointers = [
            format!("/deployments/{name}"),
            format!("/deleted/{name}/deployment"),
        ];
        let stored = Vec::from_iter(pointers.iter().filter_map(|pointer| new.pointer(pointer)));
        let mut volumes = instances(&name, &accounts, &stored, &members)?;

        for pointer in &pointers {
            if let Some(deployment) = new.pointer_mut(pointer) {
                convert_deployment(deployment, &mut volumes, &members)?;
                migrations::convert(deployment)?;
            }
        }
        if !volumes.is_empty() {
            new["volumes"][name] = json!(volumes);
        }
    }

    // A copy's owners are in its volume, which is now kept.
    for table in ["generations", "host_data", "per_node_losses", "bind_owners"] {
        take(Some(new), table);
    }
    Ok(())
}

/// Keeps the replicas of a backup's release apart, if they each had their own volumes.
pub(super) fn pin_saved_scopes(bundle: &mut Bundle) {
    if let Ok(spec) = parse(bundle) {
        let services = spec.services.iter();
        let split =
            services.filter(|(_, service)| service.replicas > 1 && has_own_data(&spec, service));
        bundle.facts.known_volumes.per_node = split.map(|(name, _)| name.clone()).collect();
    }
}

fn keys(json: &Value) -> impl Iterator<Item = String> {
    json.as_object()
        .into_iter()
        .flat_map(|fields| fields.keys().cloned())
}

fn take_accounts(new: &mut Value, name: &str) -> Result<Accounts, Error> {
    let mut accounts = json!({});
    for table in ["volumes", "generations", "host_data", "per_node_losses"] {
        if let Some(account) = take(new.get_mut(table), name) {
            accounts[table] = account;
        }
    }

    let pointer = format!("/volume_copies/records/{name}");
    if let Some(records) = new.pointer_mut(&pointer) {
        accounts["records"] = records.clone();
        for record in each(Some(records)) {
            take(Some(record), "lost_with");
            take(Some(record), "former");
        }
    }
    serde_json::from_value(accounts)
}

/// Returns the volumes that the accounts have. `stored` has the deployment, live or deleted.
fn instances(
    deployment: &str,
    accounts: &Accounts,
    stored: &[&Value],
    members: &BTreeSet<String>,
) -> Result<Volumes, Error> {
    let keys = keys_by_name(deployment, stored);
    let mut volumes = Volumes::new();

    for name in BTreeSet::from_iter(accounts.volumes.keys().chain(accounts.records.keys())) {
        let key = keys.get(name).unwrap_or(name);
        let (source, new_name) = match split_unnamed(key) {
            Some(_) => (VolumeSource::Unnamed, hashed_name(deployment, key)),
            None if is_path_key(key) => (VolumeSource::Bind, name.clone()),
            None => (VolumeSource::Named, name.clone()),
        };

        // A written copy that has become `data` lives on under the other name.
        let as_data = VolumeSpec::of(deployment, key).engine_name;
        if source == VolumeSource::Bind
            && as_data != *name
            && accounts.volumes.contains_key(&as_data)
            && keys.get(&as_data) == Some(key)
        {
            continue;
        }

        let generations = &accounts.generations;
        let volume = Volume {
            key: key.clone(),
            source,
            instances: accounts.instances(name),
            history: serde_json::from_value(json!({
                "adopted": generations.adopted.get(name),
                "marked_by": generations.marked.get(name),
                "restored": generations.restored.get(name),
            }))?,
        };
        if !volume.instances.is_empty() {
            volumes.insert(new_name, volume);
        }
    }

    for (path, holders) in &accounts.host_data.places {
        for (node, last_used) in holders {
            add_host_instance(&mut volumes, path, node, *last_used, members);
        }
    }
    Ok(volumes)
}

impl Accounts {
    fn instances(&self, name: &str) -> BTreeMap<NodeName, Instance> {
        let record = self.records.get(name);
        let lost_with = record.and_then(|record| record.lost_with.as_ref());

        let former = record.into_iter().flat_map(|record| &record.former);
        let mut instances: BTreeMap<NodeName, Instance> = former
            .map(|(node, state)| (node.clone(), instance(*state, 0)))
            .collect();
        if let Some(node) = lost_with {
            instances.insert(
                node.clone(),
                instance(InstanceState::Lost(VolumeLoss::NodeRemoved), 0),
            );
        }

        for (node, last_used) in self.volumes.get(name).into_iter().flatten() {
            let missing_since = self
                .per_node_losses
                .volumes
                .get(name)
                .and_then(|nodes| nodes.get(node));
            let state = if lost_with != Some(node) && missing_since == Some(last_used) {
                InstanceState::Lost(VolumeLoss::MissingPerNode)
            } else if lost_with != Some(node) {
                InstanceState::Unverified
            } else if self.generations.outdated.contains(name) {
                InstanceState::Lost(VolumeLoss::Outdated)
            } else {
                InstanceState::Lost(VolumeLoss::Missing)
            };
            instances.insert(node.clone(), instance(state, *last_used));
        }
        instances
    }
}

fn instance(state: InstanceState, last_used: u64) -> Instance {
    Instance {
        state,
        first_used: 0,
        last_used,
    }
}

fn add_host_instance(
    volumes: &mut Volumes,
    path: &str,
    node: &NodeName,
    last_used: u64,
    members: &BTreeSet<String>,
) {
    let state = if members.contains(node.as_str()) {
        InstanceState::Ready
    } else {
        InstanceState::Lost(VolumeLoss::NodeRemoved)
    };
    let volume = volume_of(volumes, path, path, VolumeSource::Host);

    volume.source = VolumeSource::Host;
    volume
        .instances
        .insert(node.clone(), instance(state, last_used));
}

fn volume_of<'a>(
    volumes: &'a mut Volumes,
    name: &str,
    key: &str,
    source: VolumeSource,
) -> &'a mut Volume {
    volumes.entry(name.to_owned()).or_insert_with(|| Volume {
        key: key.to_owned(),
        source,
        instances: BTreeMap::new(),
        history: VolumeHistory::default(),
    })
}

/// Returns the key of each volume and each written copy that a revision has, by its old name.
fn keys_by_name(deployment: &str, stored: &[&Value]) -> BTreeMap<String, String> {
    let revisions = stored
        .iter()
        .filter_map(|stored| stored["revisions"].as_object());
    let mut found = BTreeMap::new();

    for revision in revisions.flat_map(|revisions| revisions.values()) {
        for path in keys(&revision["bundle"]["binds"]) {
            found.insert(hashed_name(deployment, &path), path);
        }
        for (key, volume) in revision["spec"]["volumes"]
            .as_object()
            .into_iter()
            .flatten()
        {
            found.extend(
                volume["engine_name"]
                    .as_str()
                    .map(|name| (name.to_owned(), key.clone())),
            );
        }
    }
    found
}

/// Adds the volumes to each revision, and gives every replica an instance of those that it mounts.
fn convert_deployment(
    deployment: &mut Value,
    volumes: &mut Volumes,
    members: &BTreeSet<String>,
) -> Result<(), Error> {
    let mut known = KnownVolumes::default();
    for (name, volume) in volumes
        .iter()
        .filter(|(_, volume)| matches!(volume.source, VolumeSource::Bind | VolumeSource::Unnamed))
    {
        known.names.insert(volume.key.clone(), name.clone());
    }

    let specs = convert_revisions(deployment, &known)?;
    for replica in each(deployment.get_mut("replicas")) {
        let node = NodeName::deserialize(&replica["node"])?;
        let service = ServiceName::deserialize(&replica["service"])?;
        let spec = specs
            .get(&replica["revision"].to_string())
            .filter(|_| members.contains(node.as_str()));
        if let Some((spec, service)) =
            spec.and_then(|spec| Some((spec, spec.services.get(&service)?)))
        {
            add_used_instances(volumes, spec, service, &node, replica, members);
        }
    }

    // The first pass has shown which copies are spread over several nodes.
    if let Some(spec) = specs.get(&deployment["current"].to_string()) {
        for (name, service) in &spec.services {
            let mut own = spec
                .local_volumes(service)
                .filter(|name| spec.unnamed_volumes(service).all(|other| other != *name));
            let is_spread = own.any(|name| {
                volumes
                    .get(name)
                    .is_some_and(|volume| volume.holders().count() > 1)
            });
            if service.is_sharing_implied
                && (is_spread || service.replicas > 1 && has_own_data(spec, service))
            {
                known.per_node.insert(name.clone());
            }
        }
    }
    if !known.per_node.is_empty() {
        convert_revisions(deployment, &known)?;
    }

    let revisions = deployment["revisions"].clone();
    let runs = deployment
        .get_mut("one_offs")
        .and_then(Value::as_object_mut);
    for (name, run) in runs.into_iter().flatten() {
        let service = &revisions[run["revision"].to_string()]["spec"]["services"]
            [ServiceName::new(name).base().as_str()];
        copy_keys(service, &mut run["spec"], &SERVICE_KEYS);
        take(run.get_mut("spec"), "backup_on_update");
    }
    Ok(())
}

/// Returns true if a service has data of which each node had its own by default.
fn has_own_data(spec: &DeploymentSpec, service: &ServiceSpec) -> bool {
    let mut keys = service.volume_keys();

    keys.any(|key| split_unnamed(key).is_none() && !spec.has_project_files(key))
        || !spec.host_data(service).is_empty()
}

/// Adds the copies and the host data that a replica has, and that no account has recorded.
fn add_used_instances(
    volumes: &mut Volumes,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
    node: &NodeName,
    replica: &Value,
    members: &BTreeSet<String>,
) {
    for key in service.volume_keys().filter(|key| is_path_key(key)) {
        let source = split_unnamed(key).map_or(VolumeSource::Bind, |_| VolumeSource::Unnamed);
        let volume = volume_of(volumes, &spec.volumes[key].engine_name, key, source);
        let state = InstanceState::Unverified;

        volume
            .instances
            .entry(node.clone())
            .or_insert(instance(state, 0));
        volume.history.files_of = replica["revision"]
            .as_u64()
            .filter(|_| source == VolumeSource::Bind);
    }

    let has_container = replica["observed"]["container_id"].is_string()
        && replica["observed"]["state"] == "running";
    for path in spec
        .host_data(service)
        .iter()
        .filter(|_| has_container && !service.spans_nodes())
    {
        if volumes
            .get(path)
            .is_none_or(|volume| !volume.instances.contains_key(node))
        {
            let latest = volumes.get(path).and_then(|volume| {
                volume
                    .instances
                    .values()
                    .map(|instance| instance.last_used)
                    .max()
            });
            add_host_instance(
                volumes,
                path,
                node,
                latest.map_or(0, |index| index + 1),
                members,
            );
        }
    }
}

/// Gives each stored spec the volumes and policies that its files have now. Returns the specs by
/// revision.
fn convert_revisions(
    deployment: &mut Value,
    known: &KnownVolumes,
) -> Result<BTreeMap<String, DeploymentSpec>, Error> {
    let revisions = deployment
        .get_mut("revisions")
        .and_then(Value::as_object_mut);
    let mut specs = BTreeMap::new();

    for (number, revision) in revisions.into_iter().flatten() {
        revision["bundle"]["facts"]["known_volumes"] = json!(known);
        let bundle = Bundle::deserialize(&revision["bundle"])?;
        let stored = &mut revision["spec"];

        for service in each(stored.get_mut("services")) {
            take(Some(service), "backup_on_update");
        }
        // The spec of an exposed API has no files.
        if let Ok(parsed) = parse(&bundle) {
            merge(&parsed, stored);
        }
        specs.insert(number.clone(), DeploymentSpec::deserialize(&*stored)?);
    }
    Ok(specs)
}

fn merge(parsed: &DeploymentSpec, stored: &mut Value) {
    let new = json!(parsed);
    if parsed.name.is_ordinary() {
        copy_keys(&new, stored, &SPEC_KEYS);
    }

    for key in parsed.volumes.keys().filter(|key| is_path_key(key)) {
        if parsed.name.is_ordinary() || stored["volumes"].get(key).is_none() {
            stored["volumes"][key] = new["volumes"][key].clone();
        }
    }
    for (name, service) in stored["services"].as_object_mut().into_iter().flatten() {
        let new = &new["services"][name];
        copy_keys(new, service, &SERVICE_KEYS);

        if new["bind_volumes"].is_object() && new["rollout"]["canary"].is_object() {
            service["update"]["order"] = new["update"]["order"].clone();
        }
    }
}

fn copy_keys(from: &Value, to: &mut Value, keys: &[&str]) {
    for key in keys {
        match from.get(key) {
            Some(value) => to[key] = value.clone(),
            None => drop(take(Some(to), key)),
        }
    }
}
