//! Rejects an apply that loses variables because an env file is absent, as in a fresh checkout.

use std::collections::BTreeSet;

use crate::cluster::state::ClusterState;
use crate::error::Error;
use crate::manifest::Bundle;
use crate::manifest::spec::DeploymentSpec;

pub(super) fn check(
    state: &ClusterState,
    bundle: &Bundle,
    spec: &DeploymentSpec,
) -> Result<(), Error> {
    // A source holds such a commit until it is approved.
    let Some(running) = state
        .deployments
        .get(&spec.name)
        .filter(|running| !running.deleting && !bundle.is_from_source())
    else {
        return Ok(());
    };
    let absent_before = running.revision().bundle.absent_env_files();

    let describe = |(service, files): (&String, &BTreeSet<String>)| {
        let before = absent_before.get(service);
        let file = files
            .iter()
            .find(|file| before.is_none_or(|before| !before.contains(*file)))?;

        let old = running.spec().services.get(service.as_str())?;
        let lost = spec.services.get(service.as_str())?.lost_variables(old);
        (!lost.is_empty()).then(|| {
            format!(
                "without {file:.100}, {service} would lose {:.500}",
                lost.join(", ")
            )
        })
    };
    let losses: Vec<String> = bundle
        .absent_env_files()
        .iter()
        .filter_map(describe)
        .collect();
    if losses.is_empty() {
        return Ok(());
    }

    let message = format!(
        "{}; store them with `jaco env set`, and write `environment: [cluster]` in jaco.yaml; to \
         drop them, first apply with a file that lacks them",
        losses.join("; ")
    );
    Err(Error::invalid("env_file", message))
}
