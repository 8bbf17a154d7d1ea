//! Starts helper containers on volumes, whose directories the daemon itself cannot read (ADR 0029).
//!
//! A helper runs the host's `jaco` in an empty image, with the host's libraries and no network.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bollard::models::{ContainerCreateBody, HostConfig, HostConfigLogConfig, Mount, MountType};
use bollard::query_parameters::{
    CreateContainerOptionsBuilder, LogsOptionsBuilder, StartContainerOptions,
};
use futures::StreamExt;
use jaco_core::node::containers::labels::{HELPER_IMAGE, HELPER_LABEL, helper_name};
use jaco_core::ports::volume_copies::COMMAND_TIMEOUT;
use jaco_core::ports::{Ids, RuntimeError};

use super::attached;
use super::engine::{DockerEngine, LONG_TIMEOUT};
use super::error::DockerFailure;
use super::idle_helper::{ensure_image, remove};
use crate::system::SystemIds;

/// The directories with the libraries that `jaco` needs.
const LIBRARIES: [&str; 3] = ["/usr", "/lib", "/lib64"];
/// Number of lines of a helper's output that are reported.
const LAST_LINES: &str = "5";

#[derive(Clone, Debug)]
pub(super) struct HelperLauncher {
    pub(super) engine: Arc<DockerEngine>,
    /// The path of `jaco` on the host.
    pub(super) program: PathBuf,
}

/// A container that is removed when this is dropped.
pub(super) struct HelperContainer {
    engine: Arc<DockerEngine>,
    name: String,
}

impl HelperContainer {
    /// Waits for the container to exit. Returns its exit code and its last lines.
    pub(super) async fn ended(&self) -> Result<(i64, String), DockerFailure> {
        let code = attached::exit_code_within(&self.engine, &self.name, COMMAND_TIMEOUT).await?;
        let docker = self.engine.client().await?.docker;
        let options = LogsOptionsBuilder::new().stdout(true).stderr(true);
        let lines = docker.logs(&self.name, Some(options.tail(LAST_LINES).build()));
        let lines = lines.filter_map(|line| {
            std::future::ready(line.ok().map(|line| format!("{:.300}", line.to_string())))
        });
        let lines: Vec<String> = lines.take(10).collect().await;
        Ok((code, lines.concat().trim().replace('\n', "; ")))
    }

    pub(super) async fn remove(mut self) {
        if remove(&self.engine, &self.name).await.is_ok() {
            self.name.clear();
        }
    }
}

impl Drop for HelperContainer {
    fn drop(&mut self) {
        let (engine, name) = (Arc::clone(&self.engine), std::mem::take(&mut self.name));
        if !name.is_empty() {
            // After a failure, it is removed with its volume or at the next start of the daemon.
            tokio::spawn(async move { remove(&engine, &name).await });
        }
    }
}

pub(super) fn bind(source: &Path, target: &str) -> Mount {
    Mount {
        source: Some(source.display().to_string()),
        target: Some(target.to_owned()),
        typ: Some(MountType::BIND),
        read_only: Some(true),
        ..Default::default()
    }
}

pub(super) fn local_error(error: &io::Error) -> RuntimeError {
    RuntimeError::Refused(format!("cannot prepare a helper container: {error}"))
}

/// Returns the settings that all helpers share.
pub(super) fn confined(mounts: Vec<Mount>) -> HostConfig {
    let limit = HashMap::from([("max-size".to_owned(), "1m".to_owned())]);
    HostConfig {
        mounts: Some(mounts),
        network_mode: Some("none".to_owned()),
        security_opt: Some(vec!["no-new-privileges".to_owned()]),
        pids_limit: Some(1_000),
        log_config: Some(HostConfigLogConfig {
            typ: Some("json-file".to_owned()),
            config: Some(limit),
        }),
        ..Default::default()
    }
}

pub(super) fn unique_name(kind: &str) -> String {
    helper_name(kind, &SystemIds.secret())
}

impl HelperLauncher {
    /// Returns the settings of a container that runs `jaco <command>` as root.
    pub(super) async fn body(
        &self,
        command: &str,
        mut mounts: Vec<Mount>,
    ) -> Result<(ContainerCreateBody, HostConfig), RuntimeError> {
        if !self.program.exists() {
            let message = format!(
                "{} is missing: install it next to jacod",
                self.program.display()
            );
            return Err(RuntimeError::Refused(message));
        }
        ensure_image(&self.engine).await?;
        let libraries = LIBRARIES.into_iter().filter(|it| Path::new(it).exists());
        mounts.extend(libraries.map(|it| bind(Path::new(it), it)));
        mounts.push(bind(&self.program, "/jaco"));
        let mut host = confined(mounts);
        host.userns_mode = Some("host".to_owned());
        (host.security_opt.get_or_insert_default()).push("label=disable".to_owned());
        let body = ContainerCreateBody {
            image: Some(format!("{}:{}", HELPER_IMAGE.0, HELPER_IMAGE.1)),
            cmd: Some(vec!["/jaco".to_owned(), command.to_owned()]),
            ..Default::default()
        };
        Ok((body, host))
    }

    pub(super) async fn start(
        &self,
        name: &str,
        mut body: ContainerCreateBody,
        host: HostConfig,
    ) -> Result<(), DockerFailure> {
        let engine = &self.engine;
        let docker = engine.client().await?.docker;
        body.host_config = Some(host);
        let options = CreateContainerOptionsBuilder::new().name(name).build();
        let created = docker.create_container(Some(options), body);
        engine.within(LONG_TIMEOUT, created).await?;
        let started = docker.start_container(name, None::<StartContainerOptions>);
        engine.within(LONG_TIMEOUT, started).await?;
        Ok(())
    }

    /// Starts a container that does not outlive the daemon's next start.
    pub(super) async fn start_temporary(
        &self,
        name: String,
        mut body: ContainerCreateBody,
        host: HostConfig,
    ) -> Result<HelperContainer, DockerFailure> {
        let engine = Arc::clone(&self.engine);
        let container = HelperContainer { engine, name };
        let labels = body.labels.get_or_insert_default();
        labels.insert(HELPER_LABEL.to_owned(), String::new());
        self.start(&container.name, body, host).await?;
        Ok(container)
    }
}
