//! The warning about a store that is reached without TLS.

use http::Uri;

use crate::cidr;
use crate::notice::Notice;

/// Returns a warning if an object store outside a private network is reached without TLS.
pub fn cleartext_warning(endpoint: &str) -> Option<Notice> {
    let url: Uri = endpoint.parse().ok()?;
    let host = url.host().filter(|_| url.scheme_str() == Some("http"))?;
    let host = host.trim_matches(['[', ']']);
    let is_private = match host.parse() {
        Ok(address) => cidr::private().any(|block| block.contains(address)),
        Err(_) => {
            let suffixes = [".internal", ".local", ".localhost", ".home.arpa"];
            !host.contains('.') || suffixes.iter().any(|suffix| host.ends_with(suffix))
        }
    };
    (!is_private).then(|| Notice::StoreWithoutTls {
        host: host.to_string(),
    })
}
