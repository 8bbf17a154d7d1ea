//! `jaco cluster from-go check`: inspects an installation of the Go version without changing it.

use std::path::Path;
use std::process::Command;

use jaco_client::project::{self, JACO};
use jaco_core::manifest::Builds;
use jaco_core::migration::{GoHost, Migration};

use super::doctor::EXIT_PROBLEMS_FOUND;
use crate::args::MigrateCommand;
use crate::printer::plain;
use crate::{Context, Failure};

const GO_MESH: &str = "/sys/class/net/wg-jaco";

pub(crate) fn run(context: &Context, command: MigrateCommand) -> Result<(), Failure> {
    let MigrateCommand::Check {
        mut deployments,
        compose,
        config,
    } = command;
    if deployments.is_empty() && Path::new(JACO).exists() {
        deployments.push(JACO.into());
    }

    let (mut host, report) = context.ports.daemon().examine(config.as_deref());
    host.has_mesh = Path::new(GO_MESH).exists();
    if observe_engine(&mut host).is_none() {
        host.unchecked.push("Docker".to_owned());
    }

    let mut migration = Migration::default();
    migration.add_violations(&report);
    migration.add_host(&host);
    for path in &deployments {
        let resolved = project::read(path, &compose)?.resolve(&[], false, Builds::Assumed);
        migration.add_violations(&resolved.report);
        if let (Some(spec), Some(document)) = (&resolved.spec, &resolved.document) {
            let file = path.display().to_string();
            migration.add_deployment(&file, spec, &document.printed(), &host);
        }
    }

    context.printer.document(&migration, render)?;
    if !migration.is_ready() {
        return Err(Failure::Silent(EXIT_PROBLEMS_FOUND));
    }
    Ok(())
}

/// Adds the Go version's containers, networks and volumes to `host`. Returns `None` if Docker does
/// not respond.
fn observe_engine(host: &mut GoHost) -> Option<()> {
    host.containers = list("ps --all --filter label=jaco.raft_index", "{{.Names}}")?;
    host.networks = list("network ls --filter label=jaco.subnet", "{{.Name}}")?;
    let volumes = list("volume ls", "{{if not .Labels}}{{.Name}}{{end}}")?;
    host.unlabelled_volumes = volumes.into_iter().collect();
    let format = r#"{{.Label "jaco.deployment"}} {{.Label "jaco.volume_key"}} {{.Name}}"#;
    let words = list("volume ls --filter label=jaco.volume_identity", format)?;
    host.hashed_volumes = words.as_chunks().0.to_vec();
    Some(())
}

/// Runs a Docker list command and splits its output at whitespace.
fn list(command: &str, format: &str) -> Option<Vec<String>> {
    let mut docker = Command::new("docker");
    docker.args(command.split(' ')).args(["--format", format]);
    let output = docker
        .output()
        .ok()
        .filter(|output| output.status.success())?;
    let text = String::from_utf8_lossy(&output.stdout);
    Some(text.split_whitespace().map(str::to_owned).collect())
}

fn render(migration: &Migration) -> String {
    if migration.changes.is_empty() {
        return "No changes\n".to_owned();
    }
    let changes = migration.changes.iter().map(|item| {
        let mark = if item.required { "to do" } else { "note" };
        format!(
            "{mark}: {}: {}\n  -> {}\n",
            item.place, item.change, item.advice
        )
    });
    plain(&changes.collect::<String>())
}
