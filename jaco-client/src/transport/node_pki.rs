//! Implements `NodePki` for a member's TLS configuration.

use jaco_core::ports::node_pki::{CertifiedKey, NodePki, PkiError, SuccessorCa};
use jaco_core::secret::Secret;
use jaco_core::time::Timestamp;

use super::pki::{self, Authority};
use super::tls::MemberTls;

impl NodePki for MemberTls {
    fn split(&self, chain: &str) -> Vec<String> {
        pki::split(chain)
    }

    fn validity(&self, chain: &str) -> Result<(Timestamp, Timestamp), PkiError> {
        pki::validity(chain)
    }

    fn new_ca(&self, cluster: &str, current: CertifiedKey<'_>) -> Result<SuccessorCa, PkiError> {
        let (cert, key) = pki::new_authority(cluster)?;
        let key = Secret::from(key);
        let cross = pki::cross_sign(cluster, authority(current), &key)?;
        Ok(SuccessorCa { cert, key, cross })
    }

    fn renew(
        &self,
        ca: CertifiedKey<'_>,
        node: CertifiedKey<'_>,
        hostname: &str,
        address: Option<&str>,
    ) -> Result<String, PkiError> {
        pki::renew_node(authority(ca), &identity(node), hostname, address)
    }

    fn install(&self, cas: &str, node: CertifiedKey<'_>) -> Result<(), PkiError> {
        self.replace(cas, &identity(node))
            .map_err(|error| PkiError {
                what: "install the certificate",
                reason: error.to_string(),
            })
    }
}

fn authority(CertifiedKey { cert, key }: CertifiedKey<'_>) -> Authority<'_> {
    Authority { cert, key }
}

fn identity(node: CertifiedKey<'_>) -> pki::TlsIdentity {
    pki::TlsIdentity {
        chain: node.cert.to_owned(),
        key: node.key.to_owned(),
    }
}
