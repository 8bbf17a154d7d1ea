//! Read-only support for `clusters.yaml`, where the Go version of JACO stores its contexts.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use jaco_core::context::{Access, Remote};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::manifest::settings;
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::files::{file_error, read_ca};
use crate::transport::pki;

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct ClustersFile {
    pub(super) current_context: Option<String>,
    contexts: Vec<GoContext>,
}

#[derive(Debug, Deserialize)]
struct GoContext {
    name: String,
    server_addrs: Vec<String>,
    ca_cert_path: PathBuf,
    token: String,
}

impl ClustersFile {
    /// Reads the file. A missing file is treated as empty.
    pub(super) fn read(path: &Path) -> Result<Self, Error> {
        let text = match std::fs::read_to_string(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Self::default()),
            text => text.map_err(|error| file_error("read", path, &error))?,
        };

        let (settings, report) = settings::read(&text, &path.display().to_string());
        let values = settings
            .into_iter()
            .map(|setting| (setting.key, setting.value));
        let file = Value::Object(values.collect::<Map<_, _>>());
        let file = match report.violations.first() {
            Some(violation) => Err(violation.message.clone()),
            None => Self::deserialize(&file).map_err(|error| error.to_string()),
        };

        file.map_err(|reason| {
            let message = format!("{}: {reason}", path.display());
            let error = Error::new(ErrorCode::ValidationFailed, message);
            error.with("file", path.display())
        })
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.contexts.iter().map(|context| context.name.as_str())
    }

    pub(super) fn context(&self, name: &str) -> Option<Result<Remote, Error>> {
        let listed = self.contexts.iter().find(|context| context.name == name)?;
        let GoContext {
            server_addrs,
            ca_cert_path,
            token,
            ..
        } = listed;
        Some(remote_api(server_addrs.clone(), ca_cert_path, token))
    }
}

/// Builds a context for a cluster's API, with the CA certificate from the file `ca`.
fn remote_api(addresses: Vec<String>, ca: &Path, token: &str) -> Result<Remote, Error> {
    let (ca_hash, ca_cert) = pki::authority(&read_ca(ca)?).map_err(|error| {
        let message = format!("{}: {error}", ca.display());
        Error::new(ErrorCode::ValidationFailed, message).with("file", ca.display())
    })?;
    Ok(Remote::Api(Access {
        addresses,
        ca_hash,
        ca_cert: Some(ca_cert),
        token: token.to_owned().into(),
    }))
}
