//! The reasons to hold a commit that only a git source has, in addition to
//! [`crate::deployments::losses`].

use crate::cluster::deployment::Deployment;
use crate::manifest::Bundle;
use crate::manifest::spec::DeploymentSpec;

/// Describes what a new source would undo, because it has neither the `--compose` of the last
/// deploy, nor an override file that git ignores.
pub(crate) fn of_new_source(running: &Deployment, bundle: &Bundle) -> Option<String> {
    let before = &running.revision().bundle.facts.compose_variants;
    let files = Vec::from_iter(before ^ &bundle.facts.compose_variants).join(", ");

    (!files.is_empty()).then(|| {
        format!(
            "the source and the last deploy read different compose files ({files:.300}); commit \
             those of the deploy, and list them in the variable COMPOSE_FILE"
        )
    })
}

/// Describes the migrations that would run on newer data if the branch is reset to `commit`.
pub(crate) fn of_earlier_commit(
    running: &Deployment,
    commit: &str,
    spec: &DeploymentSpec,
) -> Vec<String> {
    // The return from a failed commit is a later revision, but has earlier files.
    let newest_files = |is_own: bool| {
        let revisions = running.revisions.values().filter(|revision| {
            let applied = revision.bundle.facts.commit.as_ref();
            applied.is_some_and(|applied| (applied.id == commit) == is_own)
        });
        revisions.map(|revision| revision.release.files).max()
    };
    let has_successor = newest_files(true).is_some_and(|own| Some(own) < newest_files(false));

    spec.services
        .iter()
        .filter(|(name, _)| has_successor && spec.changes_service(running.spec(), name))
        .filter(|(name, service)| spec.is_migration_job(name) || !service.pre_start.is_empty())
        .map(|(name, _)| {
            format!(
                "the branch went back, so an older migration of {name} would run on newer data; \
                 `jaco rollback` skips it"
            )
        })
        .collect()
}
