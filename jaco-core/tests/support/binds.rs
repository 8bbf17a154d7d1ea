//! The deployment `shop` with relative binds, of which the nodes report writes.

use std::sync::Arc;

use jaco_core::cluster::Command;
use jaco_core::cluster::command::ApplyOrigin;
use jaco_core::cluster::volume_copies::{CopyEvent, CopyFinding, CopyStep};
use jaco_core::error::Error;
use jaco_core::hash::sha256_hex;
use jaco_core::id::NodeName;
use jaco_core::volumes::bind_layout::arrange;
use jaco_testkit::builders::Cluster;

use super::shop::converge;
use super::{JACO, Project};

pub fn compose(services: &[&str]) -> String {
    format!("services: {{{}}}", services.join(", "))
}

pub fn deploy(cluster: &mut Cluster, services: &[&str]) -> Result<Vec<String>, Error> {
    deploy_with(cluster, JACO, services)
}

pub fn deploy_with(
    cluster: &mut Cluster,
    jaco: &str,
    services: &[&str],
) -> Result<Vec<String>, Error> {
    let resolved = Project::default()
        .file("config/users", "admin")
        .file("etc/app/users", "admin")
        .file("access.log", "")
        .resolve(jaco, &compose(services));
    let mut bundle = resolved.bundle.unwrap();
    let mut spec = resolved.spec.unwrap();
    let notices = arrange(&cluster.state, &mut bundle, &mut spec)?;

    run(
        cluster,
        Command::Apply {
            bundle: Arc::new(bundle),
            spec: Arc::new(spec),
            origin: ApplyOrigin::Files,
        },
    );
    Ok(super::texts(&notices))
}

pub fn run(cluster: &mut Cluster, command: Command) {
    cluster.must(command);
    converge(cluster, |_| {});
}

pub fn write(cluster: &mut Cluster, node: &NodeName) {
    write_to(cluster, node, "./config");
}

pub fn write_to(cluster: &mut Cluster, node: &NodeName, path: &str) {
    let report = write_report(node, path);
    run(cluster, report);
}

pub fn write_report(node: &NodeName, path: &str) -> Command {
    let name = path[2..].replace('/', "_");
    let volume = format!("jaco_shop_{name}-{:.8}", sha256_hex(path.as_bytes()));
    let report = CopyStep::Report {
        node: node.clone(),
        deployment: "shop".into(),
        event: CopyEvent::Found {
            volume,
            finding: CopyFinding::BindWritten,
        },
    };

    Command::VolumeCopies(report)
}

pub fn drain(cluster: &mut Cluster, node: &NodeName, drain: bool) {
    run(
        cluster,
        Command::NodeDrain {
            node: node.clone(),
            drain,
        },
    );
}
