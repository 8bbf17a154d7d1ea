//! Reads a cluster's CA certificate from a file.

use std::path::Path;

use jaco_adapters::transport::pki;
use jaco_core::context::{Access, Remote};
use jaco_core::error::{Error, ErrorCode};

use crate::cli::exit::{self, Failure};

pub(super) fn read(path: &Path) -> Result<String, Failure> {
    let read = std::fs::read_to_string(path);
    read.map_err(|error| exit::file("read CA certificate", path, &error))
}

/// Builds a context for a cluster's API, with the CA certificate from the file `ca`.
pub(in crate::cli) fn remote_api(
    addresses: Vec<String>,
    ca: &Path,
    token: &str,
) -> Result<Remote, Failure> {
    let (ca_hash, ca_cert) = pki::authority(&read(ca)?).map_err(|error| {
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
