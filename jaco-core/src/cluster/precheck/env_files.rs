//! Rejects an apply that loses variables because an env file has gone, as in a fresh checkout, or
//! has appeared, as on a developer's machine. Also rejects one that resets a password to its
//! default.

use std::collections::BTreeSet;

use crate::cluster::state::ClusterState;
use crate::error::Error;
use crate::manifest::Bundle;
use crate::manifest::spec::DeploymentSpec;

/// The endings of words that mark a variable as a credential, as in `PGPASSWORD` or `KEY_BASE`.
const CREDENTIALS: [&str; 7] = [
    "KEY", "PASS", "PASSWD", "PASSWORD", "PWD", "SECRET", "TOKEN",
];

pub(super) fn check(
    state: &ClusterState,
    bundle: &Bundle,
    spec: &DeploymentSpec,
) -> Result<(), Error> {
    // A source holds such a commit until it is approved.
    if bundle.is_from_source() {
        return Ok(());
    }
    if let Some(warning) = hidden_variables(bundle) {
        let advice = "move the file away to use the stored values, or make both the same";
        return Err(Error::invalid("env_file", format!("{warning}; {advice}")));
    }

    let Some(running) = state.lasting_deployment(&spec.name) else {
        return Ok(());
    };
    check_defaults(&running.revision().bundle, bundle)?;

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
        let displaced = displaced_variables(state, bundle, spec);
        return displaced.first().map_or(Ok(()), |warning| {
            let advice = "move the file away, or store its values with `jaco env set --apply`";
            Err(Error::invalid("env_file", format!("{warning}; {advice}")))
        });
    }

    let message = format!(
        "{}; store them with `jaco env set`, and write `environment: [cluster]` in jaco.yaml; to \
         drop them, first apply with a file that lacks them",
        losses.join("; ")
    );
    Err(Error::invalid("env_file", message))
}

/// Rejects a credential that falls back to its default, which every reader of the files has. For
/// other variables, that is the usual way to undo a setting.
fn check_defaults(old: &Bundle, new: &Bundle) -> Result<(), Error> {
    let is_credential = |word: &str| CREDENTIALS.into_iter().any(|end| word.ends_with(end));
    let mut names = new.reverted_variables(old);
    names.retain(|name| name.to_uppercase().split('_').any(is_credential));
    if names.is_empty() {
        return Ok(());
    }

    let message = format!(
        "defaults would replace the values of {:.500}; set them in an env file or with \
         `jaco env set`; to use a default, set the variable to it",
        names.join(", ")
    );
    Err(Error::invalid("environment", message))
}

/// Describes the stored variables that `.env` contradicts. That file is usually a developer's own,
/// or older than a rotation.
fn hidden_variables(bundle: &Bundle) -> Option<String> {
    let names = Vec::from_iter(bundle.hidden_variables()).join(", ");

    (!names.is_empty())
        .then(|| format!("a service would read .env in place of the stored {names:.500}"))
}

/// Describes the stored variables that an env file takes from the services.
pub(crate) fn displaced_variables(
    state: &ClusterState,
    bundle: &Bundle,
    spec: &DeploymentSpec,
) -> Vec<String> {
    if let Some(warning) = hidden_variables(bundle) {
        return vec![warning];
    }

    let Some(running) = state.lasting_deployment(&spec.name) else {
        return Vec::new();
    };
    let (Some(before), Some(after)) = (
        running.revision().bundle.variable_uses(),
        bundle.variable_uses(),
    ) else {
        return Vec::new();
    };

    let describe = |service: String| {
        let old = &running
            .spec()
            .services
            .get(service.as_str())?
            .container
            .environment;
        let new = &spec.services.get(service.as_str())?.container.environment;
        let names: Vec<&str> = before
            .supplied
            .keys()
            .filter(|name| old.get(*name) != new.get(*name))
            .map(String::as_str)
            .collect();

        (!names.is_empty()).then(|| {
            format!(
                "{service} would read an env file in place of the stored {:.500}",
                names.join(", ")
            )
        })
    };
    bundle
        .absent_env_files()
        .into_keys()
        .filter(|service| {
            before.stand_ins.contains_key(service) && !after.stand_ins.contains_key(service)
        })
        .filter_map(describe)
        .collect()
}
