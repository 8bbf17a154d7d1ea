//! Creates and parses the cluster's certificates, and requests one from a member when joining.

use jaco_adapters::api::Client;
use jaco_adapters::transport::pki::{self, Authority};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::ports::control_plane::{Admission, AdmissionRequest};

/// Creates a CA and returns its certificate and key.
pub(in crate::daemon) fn new_authority(cluster: &str) -> Result<(String, String), Error> {
    pki::new_authority(cluster).map_err(Error::internal)
}

/// Generates a node key and returns it with a certificate signing request.
pub(in crate::daemon) fn new_request(hostname: &str) -> Result<(String, String), Error> {
    pki::new_request(hostname).map_err(Error::internal)
}

/// Signs a request and returns the certificate and its serial number.
///
/// # Errors
///
/// Returns `validation_failed` if the request is malformed.
pub(in crate::daemon) fn sign_node(
    cert: &str,
    key: &str,
    request: &str,
    hostname: &str,
    sans: &[String],
) -> Result<(String, String), Error> {
    pki::sign_node(Authority { cert, key }, request, hostname, sans).map_err(|error| {
        Error::new(ErrorCode::ValidationFailed, error.to_string()).with("field", "csr")
    })
}

/// Returns the hex SHA-256 of the public key of a chain's first certificate.
pub(in crate::daemon) fn key_hash(chain: &str) -> Result<String, Error> {
    let certificates = pki::certificates(chain).map_err(Error::internal)?;
    let hash = certificates.first().and_then(pki::public_key_hash);
    hash.ok_or_else(|| Error::internal("the certificate has no public key"))
}

/// Returns the hex SHA-256 of the public key of a chain's last certificate, and that certificate.
pub(in crate::daemon) fn authority_of(chain: &str) -> Result<(String, String), Error> {
    pki::authority(chain).map_err(|error| {
        Error::new(
            ErrorCode::TlsUntrusted,
            format!("cannot parse the CA certificate: {error}"),
        )
    })
}

/// Presents a join token to a member.
pub(in crate::daemon) async fn present_join_token(
    peer: &str,
    ca_hash: &str,
    request: AdmissionRequest,
) -> Result<Admission, Error> {
    let client = Client::joining(peer, ca_hash)?;
    client
        .present_join_token(request)
        .await
        .map_err(|error| match error {
            jaco_adapters::api::client::CallError::Refused(error) => error,
            unreachable => Error::new(ErrorCode::ValidationFailed, unreachable.to_string())
                .with("field", "peer"),
        })
}
