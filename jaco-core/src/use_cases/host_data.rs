//! The steps of `jaco volume forget`.

use super::receipt::HostDataForgotten;
use crate::access::Caller;
use crate::cluster::command::Command;
use crate::error::Error;
use crate::id::DeploymentName;
use crate::ports::ControlPlane;

/// Drops the recorded nodes of a path of the host or of an external volume. No file is touched.
///
/// # Errors
///
/// `validation_failed` if a container uses the data, or no node is recorded for it.
pub async fn forget(
    plane: &dyn ControlPlane,
    caller: &Caller,
    deployment: DeploymentName,
    volume: &str,
) -> Result<HostDataForgotten, Error> {
    let volume = volume.trim_end_matches('/').to_owned();
    if volume.is_empty() {
        return Err(Error::invalid(
            "volume",
            "name a path or an external volume",
        ));
    }

    let command = Command::ForgetHostData(deployment.clone(), volume.clone());
    plane.write(caller, command).await?;
    Ok(HostDataForgotten { deployment, volume })
}
