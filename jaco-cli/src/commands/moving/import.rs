//! Checks and reads the folder of `jaco volume import`.

use std::path::Path;

use jaco_client::project::{self, JACO};
use jaco_core::error::Error;
use jaco_core::manifest::spec::DeploymentSpec;
use jaco_core::manifest::{Builds, is_same_path};
use jaco_core::moving::inbound::check_import;
use jaco_core::notice::Notice;
use jaco_core::ports::container_runtime::Archive;

use super::{compose, sender};
use crate::args::VolumeName;
use crate::commands::target::find_deployment;
use crate::commands::waiting;
use crate::{Context, Failure, archive, exit};

pub(in crate::commands) async fn archive(
    context: &Context,
    volume: &VolumeName,
    folder: &Path,
) -> Result<Box<dyn Archive>, Failure> {
    let mut entries =
        std::fs::read_dir(folder).map_err(|error| exit::file("read", folder, &error))?;
    if entries.next().is_none() {
        // The node rejects this archive.
        return archive::from_directory(folder);
    }

    // The cluster checks the volumes of a deployment that it has.
    let (deployment, key) = &volume.name;
    if let Some(spec) = local_spec(deployment, false)
        && find_deployment(context, deployment).await?.is_none()
    {
        check_import(&spec, key)?;
    }
    if let Ok(Some(writer)) = compose::writer_of(vec![(folder.to_owned(), None)]).await {
        let message = format!(
            "the container {writer} may write to {} later; stop it, or use `jaco deploy --move-in`",
            folder.display()
        );
        return Err(Error::invalid("directory", message).into());
    }

    if let Some(program) = context.ports.folder_sender() {
        return sender::still(&program, folder);
    }

    context.printer.notice(&Notice::PlainImport);
    archive::from_directory(folder)
}

/// Returns the key of a volume that the project in this folder adds to its running deployment.
pub(in crate::commands) async fn upcoming_key(
    context: &Context,
    volume: &VolumeName,
) -> Result<Option<String>, Failure> {
    let (deployment, wanted) = &volume.name;
    let Some(spec) = local_spec(deployment, true) else {
        return Ok(None);
    };
    let key = spec.volumes.keys().find(|key| is_same_path(key, wanted));

    if let Some(key) = key
        && find_deployment(context, deployment).await?.is_some()
        && let Some(parts) = waiting::read(context, deployment).await?.parts
        && !parts.volumes.iter().any(|other| is_same_path(other, key))
    {
        check_import(&spec, key)?;
        return Ok(Some(key.clone()));
    }
    Ok(None)
}

/// Resolves the project in this folder. If it needs stored variables, that takes `is_offline`, and
/// the result may lack the files that they select.
fn local_spec(deployment: &str, is_offline: bool) -> Option<DeploymentSpec> {
    let mut manifests = project::read(Path::new(JACO), &[]).ok()?;
    manifests.inputs_mut().is_offline = is_offline;

    manifests
        .resolve(&[], false, Builds::Assumed)
        .spec
        .filter(|spec| spec.name.as_str() == deployment)
}
