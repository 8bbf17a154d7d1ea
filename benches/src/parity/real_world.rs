//! Compares the containers created from real-world compose files (`jaco-core/tests/real_world`).
//!
//! The images of these files are not available, so each is replaced by an image that sleeps. Only
//! the container settings are compared.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use jaco_core::manifest::settings;
use jaco_testkit::bed::{Host, SOON, poll_ok};
use serde_json::{Map, Value, json};

use super::sides::{Topic, inspected};
use super::{Facts, Services, facts};

/// The stacks that docker-compose 1.29 can read, and that need neither a swarm nor four CPUs.
pub const STACKS: [&str; 8] = [
    "caddy-blog",
    "crm",
    "erp",
    "git-forge",
    "object-store",
    "password-vault",
    "school-radio",
    "wiki",
];

/// A domain for those that publish port 80 and name none.
const DOMAIN: &str = "app.example.org";

/// Creates the containers of a stack with docker-compose and with JACO, using `image` for every
/// service.
///
/// # Errors
///
/// Returns the error of either tool.
pub fn stack(name: &str, image: &str, theirs: &Host, ours: &Host) -> Result<(Services, Services)> {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../jaco-core/tests/real_world");
    let topic = Topic::copied(&corpus.join(name))?;
    let config = mapping(&topic.compose(theirs, &["config"])?);
    let services = config["services"].as_object().context("no services")?;
    for host in [theirs, ours] {
        let container = container_with_stubs(services, image, host)?;
        for service in services.values() {
            let named = service["image"].as_str().context("no image")?;
            host.docker_text(&["commit", &container, named])?;
        }
        host.docker_text(&["rm", &container])?;
    }
    for network in external(&config["networks"]) {
        theirs.docker_text(&["network", "create", &network])?;
        ours.jaco_text(&["network", "create", &network])?;
    }
    for volume in external(&config["volumes"]) {
        theirs.docker_text(&["volume", "create", &volume])?;
        ours.docker_text(&["volume", "create", &volume])?;
    }

    topic.compose(theirs, &["up", "--no-start"])?;
    let mut their = made(theirs, "com.docker.compose.service")?;
    topic.compose(theirs, &["down", "--volumes"])?;

    // Skip services that mount missing host paths, which the engine would create.
    their.retain(|_, facts| has_its_files(facts, topic.folder()));
    apply(&topic, name, services.keys(), &their, ours)?;
    let our = poll_ok(SOON, "every service has a container", || {
        let our = made(ours, "jaco.service")?;
        ensure!(our.keys().eq(their.keys()), "{name} has {:?}", our.keys());
        Ok(our)
    });
    let mut our = our.or_else(|error| {
        let status = ours.jaco_text(&["status", name])?;
        Err(error.context(status))
    })?;
    ours.jaco_text(&["delete", name])?;
    for (service, facts) in &mut their {
        let sent = from_folder(facts, topic.folder());
        for facts in [Some(facts), our.get_mut(service)].into_iter().flatten() {
            let is_of = |field: &str| sent.iter().any(|mount| field.starts_with(mount));
            facts.retain(|field, _| field.ends_with(".RW") || !is_of(field));
            // docker-compose connects additional networks only when the container starts.
            facts.retain(|field, _| !field.starts_with("Networks."));
        }
    }
    Ok((their, our))
}

/// Creates a container with the programs and users that the services refer to. The programs only
/// sleep.
fn container_with_stubs(services: &Map<String, Value>, image: &str, host: &Host) -> Result<String> {
    let tree = tempfile::tempdir()?;
    let mut users = "root:x:0:0::/:/bin/sh\n".to_owned();
    for service in services.values() {
        let words = [&service["entrypoint"], &service["command"]].into_iter();
        let program = words.filter_map(first_word).next();
        if let Some(program) = program.filter(|it| !matches!(*it, "sh" | "/bin/sh")) {
            let file = match program.strip_prefix('/') {
                Some(path) => tree.path().join(path),
                None => tree.path().join("bin").join(program),
            };
            fs::create_dir_all(file.parent().context("path without a parent folder")?)?;
            fs::write(&file, "#!/bin/sh\nexec sleep 3600\n")?;
            fs::set_permissions(&file, PermissionsExt::from_mode(0o755))?;
        }
        let user = service["user"].as_str().unwrap_or("0");
        if !user.starts_with(|c: char| c.is_ascii_digit()) && !user.starts_with("root") {
            users += &format!("{user}:x:1000:1000::/:/bin/sh\n");
        }
    }
    fs::create_dir_all(tree.path().join("etc"))?;
    fs::write(tree.path().join("etc/passwd"), users)?;
    let container = host.docker_text(&["create", image])?;
    let files = format!("{}/.", tree.path().display());
    host.docker_text(&["cp", &files, &format!("{container}:/")])?;
    Ok(container)
}

/// Returns the first word of a command, which is a string or a list.
fn first_word(line: &Value) -> Option<&str> {
    let first = line.as_str().or_else(|| line.get(0)?.as_str())?;
    first.split_whitespace().next()
}

/// Deploys the stack as the guide describes. `depends_on` is removed, because no service would
/// become healthy.
fn apply<'a>(
    topic: &Topic,
    name: &str,
    services: impl Iterator<Item = &'a String>,
    compared: &Services,
    host: &Host,
) -> Result<()> {
    let change = |service: &String| {
        if compared.contains_key(service) {
            format!("  {service}: {{depends_on: !reset null}}\n")
        } else {
            format!("  {service}: {{profiles: [left-out]}}\n")
        }
    };
    let changes: String = services.map(change).collect();
    let files = fs::read_dir(topic.folder())?;
    let names = files.map(|file| Ok(file?.file_name().to_string_lossy().into_owned()));
    let names: Vec<String> = names.collect::<Result<_>>()?;
    let mut stems = names.iter().filter_map(|name| name.split_once("compose.y"));
    let (before, after) = stems.next().context("no compose file")?;
    let over = format!("{before}compose.override.y{after}");
    fs::write(topic.folder().join(over), format!("services:\n{changes}"))?;
    if !names.iter().any(|name| name == "jaco.yaml") {
        let mut init = Command::new("jaco");
        init.args(["init", "--domain", DOMAIN])
            .current_dir(topic.folder());
        let output = host.run(&mut init)?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "jaco init of {name}: {errors}");
    }
    let applied = host.jaco_text(&["apply", &topic.jaco_yaml(), "--no-wait"]);
    applied.map(drop)
}

fn mapping(text: &str) -> Value {
    let (settings, _) = settings::read(text, "config");
    let settings = settings.into_iter().map(|it| (it.key, it.value));
    Value::Object(settings.collect())
}

/// Returns the names of the external resources.
fn external(declared: &Value) -> Vec<String> {
    let declared = declared.as_object().into_iter().flatten();
    let external = declared.filter(|(_, it)| it["external"] == json!(true));
    let name = |(key, it): (&String, &Value)| it["name"].as_str().unwrap_or(key).to_owned();
    external.map(name).collect()
}

/// Returns the settings of one container per service, running or not.
fn made(host: &Host, label: &str) -> Result<Services> {
    let mut services = Services::new();
    for (service, inspected) in inspected(host, label)? {
        services.insert(service, facts(&inspected));
    }
    Ok(services)
}

/// Returns the mounts of a container, each with its source on the host.
fn sources(facts: &Facts) -> impl Iterator<Item = (&str, &Path)> {
    facts.iter().filter_map(|(field, path)| {
        let mount = field.strip_suffix("Source")?;
        Some((mount, Path::new(path.trim_matches('"'))))
    })
}

fn has_its_files(facts: &Facts, folder: &Path) -> bool {
    sources(facts).all(|(_, path)| path.starts_with(folder) || path.exists())
}

/// Returns the mounts from the project folder, which nodes do not have. Only their destination and
/// writability are compared.
fn from_folder(facts: &Facts, folder: &Path) -> Vec<String> {
    let sent = sources(facts).filter(|(_, path)| path.starts_with(folder));
    sent.map(|(mount, _)| mount.to_owned()).collect()
}
