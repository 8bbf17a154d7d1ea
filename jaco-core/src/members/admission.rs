//! Admission checks for a joining host: its version and the names in its certificate.

use std::net::IpAddr;

use crate::cluster::state::ClusterState;
use crate::cluster::token::JoinToken;
use crate::error::{Error, ErrorCode};
use crate::id::{NodeName, is_dns_label};
use crate::release::Version;

/// The identity that a joining host claims, and the origin of its request.
#[derive(Clone, Copy, Debug)]
pub struct Joiner<'a> {
    /// The hostname of the joining host.
    pub name: &'a NodeName,
    /// The peer address of the connection, or `None` for a local request.
    pub from: Option<IpAddr>,
    /// The hosts at which other members should reach it.
    pub advertised: [&'a str; 2],
}

/// Returns the subject alternative names for the joiner's certificate, excluding its hostname.
///
/// These are the names listed in the token or, if there are none, the source address of the
/// request.
///
/// # Errors
///
/// `validation_failed` if the hostname is invalid, a name or address belongs to another member, or
/// the certificate would not cover an advertised host.
pub fn sans(
    state: &ClusterState,
    token: &JoinToken,
    joiner: Joiner<'_>,
) -> Result<Vec<String>, Error> {
    let invalid = |field: &str, message: String| {
        Err(Error::new(ErrorCode::ValidationFailed, message).with("field", field))
    };
    let name = joiner.name.as_str();
    let labels = name.split('.').map(str::to_ascii_lowercase);
    let is_name = name.len() <= 253 && labels.into_iter().all(|label| is_dns_label(&label, 63));
    if !is_name || name.parse::<IpAddr>().is_ok() {
        return invalid("hostname", format!("\"{name}\" is not a valid hostname"));
    }
    let from = joiner.from.map(|from| from.to_canonical().to_string());
    let sans: Vec<String> = if token.sans.is_empty() {
        from.into_iter().collect()
    } else {
        token.sans.clone()
    };
    let is_others = |san: &&String| {
        let mut members = state.nodes.values();
        members.any(|node| san.eq_ignore_ascii_case(node.name.as_str()) || **san == node.host())
    };
    if let Some(taken) = sans.iter().find(is_others) {
        return invalid(
            "sans",
            format!("\"{taken}\" already belongs to another member"),
        );
    }
    let is_good = |host: &str| host == name || sans.iter().any(|san| san == host);
    let wrong = joiner.advertised.into_iter().find(|host| !is_good(host));
    let Some(wrong) = wrong.filter(|_| joiner.from.is_some()) else {
        return Ok(sans);
    };
    let message = format!(
        "\"{name}\" advertises {wrong}, but its certificate would cover only {}; issue the join \
         token with --san {wrong}",
        if sans.is_empty() {
            name.to_owned()
        } else {
            sans.join(", ")
        },
    );
    invalid("advertise_addr", message)
}

/// Checks that a joining host's JACO version is compatible with that of every member.
///
/// # Errors
///
/// `validation_failed`, naming both versions.
pub fn check_version(state: &ClusterState, name: &NodeName, version: &str) -> Result<(), Error> {
    // Builds before the first release did not report a version.
    let Ok(own) = version.parse::<Version>() else {
        return Ok(());
    };
    let reports = state.nodes.values().filter_map(|node| node.report.as_ref());
    let mut members = reports.filter_map(|report| report.version.parse::<Version>().ok());
    let Some(other) = members.find(|member| own < *member || !own.works_with(*member)) else {
        return Ok(());
    };
    let message = format!(
        "{name} runs JACO {own}, which is not compatible with {other} in this cluster; install \
         {other} on {name} first"
    );
    Err(Error::new(ErrorCode::ValidationFailed, message).with("field", "version"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::Timestamp;

    fn token(sans: &[&str]) -> JoinToken {
        JoinToken {
            node: None,
            sans: sans.iter().map(|san| (*san).to_owned()).collect(),
            issued_at: Timestamp(0),
            expires_at: Timestamp(1),
            used: None,
        }
    }

    fn check(name: &str, sans_of_token: &[&str], host: &str) -> Result<Vec<String>, Error> {
        let state = ClusterState::default();
        let joiner = Joiner {
            name: &NodeName::new(name),
            from: Some([10, 0, 0, 9].into()),
            advertised: [host, host],
        };
        sans(&state, &token(sans_of_token), joiner)
    }

    #[test]
    fn sans_come_from_token_or_source_address() {
        assert_eq!(
            check("node-9", &[], "10.0.0.9").ok(),
            Some(vec!["10.0.0.9".to_owned()])
        );
        assert!(check("node-9", &["192.0.2.1"], "192.0.2.1").is_ok());
        let other = check("node-9", &[], "10.0.0.1").map_err(|error| error.message);
        assert!(other.is_err_and(|message| message.contains("--san 10.0.0.1")));
        for name in ["10.0.0.1", "", "a b", "-a", "x.-y", "a\u{1b}[31m"] {
            assert!(check(name, &[], "10.0.0.9").is_err(), "{name}");
        }
    }
}
