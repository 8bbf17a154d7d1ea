//! The deployment `shop` with relative binds.

use std::sync::Arc;

use jaco_core::cluster::Command;
use jaco_core::cluster::command::ApplyOrigin;
use jaco_core::error::Error;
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
    let (command, notices) = apply(cluster, jaco, services)?;

    run(cluster, command);
    Ok(notices)
}

/// Returns the command that applies the services, and its notices.
pub fn apply(
    cluster: &Cluster,
    jaco: &str,
    services: &[&str],
) -> Result<(Command, Vec<String>), Error> {
    let resolved = Project::default()
        .file("config/users", "admin")
        .file("etc/app/users", "admin")
        .file("access.log", "")
        .resolve(jaco, &compose(services));
    let mut bundle = resolved.bundle.unwrap();
    let mut spec = resolved.spec.unwrap();
    let notices = arrange(&cluster.state, &mut bundle, &mut spec)?;

    let command = Command::Apply {
        bundle: Arc::new(bundle),
        spec: Arc::new(spec),
        origin: ApplyOrigin::Files,
    };
    Ok((command, super::texts(&notices)))
}

pub fn run(cluster: &mut Cluster, command: Command) {
    cluster.must(command);
    converge(cluster, |_| {});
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
