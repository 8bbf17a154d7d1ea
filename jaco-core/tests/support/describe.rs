//! Describes a deployment in the format of `tests/real_world/*/expected.yaml`: each service by how
//! it differs from a service with only an image.

use jaco_core::manifest::spec::{
    Attribute, Constraint, DeploymentSpec, FileKind, FileTree, Mount, MountSource, PublishedPort,
    ServiceSpec, VolumeSpec,
};
use jaco_core::manifest::{Bundle, parse};
use serde::Serialize;
use serde_json::{Map, Value, json};

/// Describes every non-default setting of a deployment.
pub fn deployment(spec: &DeploymentSpec) -> Map<String, Value> {
    let mut got = json!({});
    for route in &spec.routes {
        let from = format!("{}{}", route.domain, route.path);
        got["routes"][from] = format!("{}:{}", route.service, route.port).into();
    }
    for (name, network) in &spec.networks {
        match strip(value(network)) {
            Value::Object(own) if own.is_empty() => {}
            own => got["networks"][name.as_str()] = own,
        }
    }
    for (key, volume) in &spec.volumes {
        let usual = VolumeSpec::of(spec.name.as_str(), key);
        if *volume != usual && !spec.has_project_files(key) {
            got["volumes"][key] = strip(beyond(value(volume), &value(&usual)));
        }
    }
    for (name, service) in &spec.services {
        got["services"][name.as_str()] = described(service);
    }
    got.as_object().cloned().unwrap_or_default()
}

/// Describes the non-default settings of a service and its container.
fn described(service: &ServiceSpec) -> Value {
    let Value::Object(mut got) = beyond(value(service), &plain_service()) else {
        return Value::Null;
    };
    if let Some(Value::Object(container)) = got.remove("container") {
        got.extend(container);
    }
    for implied in ["bind_volumes", "unnamed_volumes", "is_sharing_implied"] {
        got.remove(implied);
    }
    if service.networks.is_empty() {
        got.remove("networks"); // implied by `network_mode`
    }
    let container = &service.container;
    let ports: Vec<String> = service.ports.iter().map(port).collect();
    let constraints: Vec<String> = service.constraints.iter().map(constraint).collect();
    let depends_on = service.depends_on.iter().map(|(name, it)| {
        let condition = value(&it.condition).as_str().unwrap().to_owned();
        let optional = if it.required { "" } else { ", if it exists" };
        (name.to_string(), Value::from(condition + optional))
    });
    let devices = container.devices.iter();
    let devices = devices.map(|it| format!("{}:{}:{}", it.host, it.container, it.permissions));
    let mounts = container.mounts.iter();
    let mounts = mounts.map(|it| (it.target.clone(), Value::from(mount(it))));
    for (key, told) in [
        ("ports", json!(ports)),
        ("constraints", json!(constraints)),
        ("depends_on", Value::Object(depends_on.collect())),
        ("devices", devices.collect()),
        ("mounts", Value::Object(mounts.collect())),
    ] {
        if let Some(own) = got.get_mut(key) {
            *own = told;
        }
    }
    for (key, own) in &mut got {
        if let Some(test) = own.get_mut("test").filter(|_| key == "healthcheck") {
            *own = test.take();
        }
        // An empty variable, label or command is significant.
        if !["environment", "labels", "command", "entrypoint"].contains(&key.as_str()) {
            (_, *own) = amount(key.clone(), strip(own.take()));
        }
    }
    Value::Object(got)
}

/// Describes a server that has only an image. The defaults of workers differ from it.
fn plain_service() -> Value {
    let bundle = Bundle {
        jaco: "deployment: a\nroutes: [{domain: a.test, service: a, port: 80}]".to_owned(),
        compose: "services: {a: {image: a}}".to_owned(),
        ..Bundle::default()
    };
    let mut plain = value(&parse(&bundle).unwrap().services["a"]);
    plain["container"]["image"] = Value::Null;
    plain
}

/// Formats a port as `80:8080`, followed by any non-default options.
fn port(port: &PublishedPort) -> String {
    let address = if port.is_local { "127.0.0.1:" } else { "" };
    let protocol = match port.protocol.to_string() {
        tcp if tcp == "tcp" => String::new(),
        other => format!("/{other}"),
    };
    let proxy = if port.proxy_protocol { " v2" } else { "" };
    let PublishedPort {
        host, container, ..
    } = port;
    format!("{address}{host}:{container}{protocol}{proxy}")
}

/// Formats a constraint as in `deploy.placement.constraints`.
fn constraint(constraint: &Constraint) -> String {
    let attribute = match &constraint.attribute {
        Attribute::Hostname => "node.hostname".to_owned(),
        Attribute::Label(label) => format!("node.labels.{label}"),
        Attribute::Arch => "node.platform.arch".to_owned(),
    };
    let sign = if constraint.equal { "==" } else { "!=" };
    format!("{attribute} {sign} {}", constraint.value)
}

/// Describes the source of a mount.
fn mount(mount: &Mount) -> String {
    let mut words = match &mount.source {
        MountSource::Volume {
            key,
            nocopy,
            subpath,
        } => {
            let nocopy = if *nocopy { ", nocopy" } else { "" };
            let subpath = subpath.iter().map(|path| format!(", only {path}"));
            format!("volume {key}{nocopy}{}", subpath.collect::<String>())
        }
        MountSource::Anonymous => "volume".to_owned(),
        MountSource::Bind(bind) => {
            let propagation = bind.propagation.iter().map(|word| format!(" {word}"));
            format!("bind {}{}", bind.path, propagation.collect::<String>())
        }
        MountSource::Tmpfs {
            size_bytes,
            mode,
            options,
        } => {
            let size = size_bytes.map(size);
            let mode = mode.map(|mode| format!("{mode:o}"));
            let words = [Some("tmpfs".to_owned()), size, mode, options.clone()];
            words.into_iter().flatten().collect::<Vec<_>>().join(" ")
        }
        MountSource::Files(tree) => files(tree),
    };
    let is_implied = !matches!(&mount.source, MountSource::Files(it) if it.kind != FileKind::Bind);
    if mount.read_only && is_implied {
        words += ", ro";
    }
    words
}

/// Describes a bundled file or directory.
fn files(tree: &FileTree) -> String {
    let mut words = match tree.kind {
        FileKind::Secret => "secret".to_owned(),
        FileKind::Config => "config".to_owned(),
        FileKind::Bind if tree.is_file() => return "file".to_owned(),
        FileKind::Bind => return format!("folder of {}", tree.files.len()),
    };
    for file in &tree.files {
        if let Some(name) = &file.shared {
            words += &format!(" {name} of the cluster");
        }
        if (file.mode, file.uid, file.gid) != (0o444, 0, 0) {
            words += &format!(" {:o} {}:{}", file.mode, file.uid, file.gid);
        }
    }
    words
}

fn value(of: &impl Serialize) -> Value {
    serde_json::to_value(of).unwrap()
}

/// Returns the parts of `own` that differ from `usual`. Networks are compared as a unit, because
/// one of them is the default.
fn beyond(own: Value, usual: &Value) -> Value {
    let Value::Object(own) = own else { return own };
    let own = own.into_iter().filter_map(|(key, own)| {
        let usual = usual.get(&key).unwrap_or(&Value::Null);
        let is_hash = matches!(&*key, "spec_hash" | "manifest_hash");
        // A duration serialises as an object, but is compared as a single value.
        let is_whole = key == "networks" || usual.get("secs").is_some() || !usual.is_object();
        let differs = own != *usual && !is_hash;
        let own = if is_whole { own } else { beyond(own, usual) };
        differs.then_some((key, own))
    });
    Value::Object(own.collect())
}

/// Removes empty fields and converts amounts to their usual notation.
fn strip(value: Value) -> Value {
    let is_blank = |value: &Value| match value {
        Value::Null | Value::Bool(false) => true,
        Value::Array(items) => items.is_empty(),
        Value::Object(members) => members.is_empty(),
        _ => false,
    };
    match value {
        Value::Object(members) => {
            if let (Some(secs), Some(nanos)) = (members.get("secs"), members.get("nanos")) {
                let millis = nanos.as_u64().unwrap() / 1_000_000;
                return match millis {
                    0 => format!("{secs}s").into(),
                    _ => format!("{secs}.{millis:03}s").into(),
                };
            }
            let members = members.into_iter().filter(|(_, value)| !is_blank(value));
            Value::Object(
                members
                    .map(|(key, value)| amount(key, strip(value)))
                    .collect(),
            )
        }
        Value::Array(items) => items.into_iter().map(strip).collect(),
        other => other,
    }
}

/// Converts `memory_bytes: 1073741824` to `memory: 1g`, and `cpu_millis: 500` to `cpu: 0.5`.
fn amount(key: String, value: Value) -> (String, Value) {
    match (key.rsplit_once('_'), value.as_u64()) {
        (Some((name, "bytes")), Some(bytes)) => (name.to_owned(), size(bytes).into()),
        (_, Some(bytes)) if key == "shm_size" => (key, size(bytes).into()),
        (Some((name, "millis")), Some(millis)) => {
            let text = format!("{}.{:03}", millis / 1000, millis % 1000);
            let text = text.trim_end_matches('0').trim_end_matches('.');
            (name.to_owned(), text.into())
        }
        _ => (key, value),
    }
}

fn size(bytes: u64) -> String {
    let units = [(30, "g"), (20, "m"), (10, "k")];
    let unit = units
        .iter()
        .find(|(bits, _)| bytes > 0 && bytes.is_multiple_of(1 << bits));
    unit.map_or(bytes.to_string(), |(bits, unit)| {
        format!("{}{unit}", bytes >> bits)
    })
}
