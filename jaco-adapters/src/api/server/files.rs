//! The `File` service: cluster-wide secrets and configs, and the variables of deployments.

use jaco_client::transport::convert::{JsonReply, answer, invalid};
use jaco_core::access::limits;
use jaco_core::cluster::Command;
use jaco_core::cluster::variables::VariableChange;
use jaco_core::deployments::view::file::{self, FileList};
use jaco_core::id::DeploymentName;
use jaco_core::manifest::spec::FileKind;
use jaco_core::status::variables::VariableList;
use jaco_core::use_cases::receipt::{FileRemoved, FileStored};
use jaco_core::use_cases::variables;
use tonic::{Request, Status, async_trait};

use super::{Api, refuse};
use crate::transport::proto::v1 as proto;
use crate::transport::proto::v1::file_server::File;

#[allow(clippy::result_large_err)] // the generated traits return `Status`
fn kind(text: &str) -> Result<FileKind, Status> {
    match text {
        "secret" => Ok(FileKind::Secret),
        "config" => Ok(FileKind::Config),
        _ => Err(invalid(
            "kind",
            format!("\"{text}\" is neither secret nor config"),
        )),
    }
}

#[async_trait]
impl File for Api {
    async fn list(&self, request: Request<proto::FileRequest>) -> JsonReply<FileList> {
        let (caller, request) = self.authenticated(request)?;
        let state = self.visible_state(&caller, request.consistent).await?;
        answer(&file::list(&state, kind(&request.kind)?))
    }

    async fn set(&self, request: Request<proto::SetFileRequest>) -> JsonReply<FileStored> {
        let (caller, request) = self.authenticated(request)?;
        let state = self.control_plane.state(false).await.map_err(refuse)?;
        caller.require_all(&state).map_err(refuse)?;
        let proto::SetFileRequest {
            kind: of,
            name,
            data,
        } = request;
        limits::check_file_size(data.len()).map_err(refuse)?;
        let set = self
            .control_plane
            .set_file(&caller, kind(&of)?, name.clone(), data);
        set.await.map_err(refuse)?;
        answer(&FileStored {
            kind: kind(&of)?,
            name,
        })
    }

    async fn variables(
        &self,
        request: Request<proto::VariablesRequest>,
    ) -> JsonReply<VariableList> {
        let (caller, request) = self.authenticated(request)?;
        let deployment = DeploymentName::new(request.deployment);

        let list = variables::list(
            &*self.control_plane,
            &caller,
            &deployment,
            request.show_secrets,
        );
        answer(&list.await.map_err(refuse)?)
    }

    async fn change_variables(
        &self,
        request: Request<proto::ChangeVariablesRequest>,
    ) -> JsonReply<VariableList> {
        let (caller, request) = self.authenticated(request)?;
        let deployment = DeploymentName::new(request.deployment);
        let change = VariableChange::new(
            request.set.into_iter().collect(),
            request.remove.into_iter().collect(),
        );

        let list = variables::change(&*self.control_plane, &caller, &deployment, &change);
        answer(&list.await.map_err(refuse)?)
    }

    async fn remove(&self, request: Request<proto::FileRequest>) -> JsonReply<FileRemoved> {
        let (caller, request) = self.authenticated(request)?;
        let command = Command::FileRemove {
            kind: kind(&request.kind)?,
            name: request.name.clone(),
        };
        self.write(&caller, command).await?;
        answer(&FileRemoved {
            kind: kind(&request.kind)?,
            name: request.name,
            removed: true,
        })
    }
}
