//! Finds what a change would lose, and refuses it unless a person has accepted that.
//!
//! Every new set of files passes through [`find`]: those of the command line, the API, the
//! console, a preview and a git source. A source holds such a commit, and all others get an error.
//!
//! Suppose that the volume `data` of the service `db` is renamed. The database would start empty,
//! so the deploy fails. The error has the line that keeps the data, `name: jaco_shop_data`, and the
//! flag that accepts the loss, `--accept-loss db`. That flag names its subject, so a pipeline that
//! keeps it is still protected against other losses.

mod data;
mod exposure;
mod files;
mod loss;
mod project;

mod variables;

pub(crate) use exposure::wider_access;
pub use files::check_unedited;
pub(crate) use loss::accept;
pub use loss::{ForeignSign, Loss, LostPlace, check_accepted};
pub use project::{check_generated_settings, check_new_project, check_project_name};

use crate::cluster::ClusterState;
use crate::cluster::deployment::Deployment;
use crate::deployments::postgres;
use crate::error::Error;
use crate::ingress::login_servers;
use crate::manifest::Bundle;
use crate::manifest::spec::DeploymentSpec;

/// Removes the accepted losses from a bundle, so that no later change inherits them, and returns
/// what it loses.
///
/// # Errors
///
/// `loss_not_accepted`.
pub fn check(
    state: &ClusterState,
    bundle: &mut Bundle,
    spec: &DeploymentSpec,
) -> Result<Vec<Loss>, Error> {
    let losses = find(state, bundle, spec);

    check_accepted(&std::mem::take(&mut bundle.accepted), &losses)?;
    Ok(losses)
}

/// Returns everything that the deployment would lose with these files.
pub fn find(state: &ClusterState, bundle: &Bundle, spec: &DeploymentSpec) -> Vec<Loss> {
    let running = state.lasting_deployment(&spec.name).map(AsRef::as_ref);
    let mut losses = variables::find(running, bundle, spec);
    losses.extend(variables::ignored_store(state, bundle, spec));
    losses.extend(files::unshared_networks(state, running, bundle, spec));
    losses.extend(exposure::find(running, spec));

    if let Some(running) = running {
        losses.extend(project::find(running, bundle, spec));
        losses.extend(files::find(running, bundle, spec));
        losses.extend(data::find(state, running, bundle, spec));

        let databases = postgres::unsaved(state, running, spec).into_iter();
        losses.extend(databases.map(|service| Loss::UnsavedUpgrade { service }));

        let servers = login_servers::taken_over(state, running.spec(), spec);
        losses.extend(servers.map(|(domain, owner)| Loss::LoginServer {
            domain: domain.to_owned(),
            owner: owner.clone(),
        }));
    }
    losses.into_iter().collect()
}

/// Returns the data that services would no longer find after a rollback from a release that has
/// served. A service that the rollback removes does not run without its data.
pub(crate) fn of_rollback(
    state: &ClusterState,
    running: &Deployment,
    bundle: &Bundle,
    spec: &DeploymentSpec,
) -> Vec<Loss> {
    let mut losses = data::find(state, running, bundle, spec);

    losses.retain(|loss| {
        matches!(loss, Loss::Data { service, .. } if spec.services.contains_key(service))
            && running.release().has_served()
    });
    losses
}
