//! Decodes the `driver_opts` of a network. JACO creates its own bridges, so most options have no
//! effect. One that restricts access is honoured or refused, since ignoring it would open the
//! network.

use std::net::IpAddr;

use crate::nested_keys::NETWORK_OPTIONS;
use crate::read::View;
use crate::values::notice::Notice;

/// The option that sets the address of each published port that names none.
pub(crate) const BINDING_OPTION: &str = "com.docker.network.bridge.host_binding_ipv4";

/// Returns true if the network keeps published ports on loopback.
pub(super) fn binds_loopback(options: View<'_>) -> Option<bool> {
    let mut is_loopback = false;
    let mut has_ignored = false;

    options.each_entry(|name, _, view| {
        let value = view.node.as_text().unwrap_or_default();
        let advice = if name == BINDING_OPTION {
            match value.parse::<IpAddr>() {
                Ok(address) if address.is_loopback() => {
                    is_loopback = true;
                    return;
                }
                Ok(IpAddr::V4(address)) if address.is_unspecified() => return,
                _ if value.is_empty() => return,
                _ => "a port opens on every node; use 127.0.0.1, or remove the option",
            }
        } else if let Some(advice) = restriction(name, value) {
            advice
        } else {
            has_ignored = true;
            return;
        };

        if !view.findings.is_for_bundle.get() {
            view.invalid::<()>(format!("JACO cannot enforce {name}: {value}; {advice}"));
        }
    })?;

    if has_ignored {
        options.notice(&Notice::IgnoredKey {
            path: options.path.to_string(),
            note: NETWORK_OPTIONS.to_string(),
        });
    }
    Some(is_loopback)
}

/// Returns the alternative to an option that restricts the traffic of a bridge.
fn restriction(name: &str, value: &str) -> Option<&'static str> {
    const INTERNAL: &str = "use `internal: true` instead, or remove the option";

    // These are the spellings that Docker reads as true.
    let is_on = matches!(value, "1" | "t" | "T" | "true" | "True" | "TRUE");
    match name.strip_prefix("com.docker.network.bridge.")? {
        "enable_icc" if !is_on => {
            Some("give the services separate networks, and remove the option")
        }
        "enable_ip_masquerade" if !is_on => Some(INTERNAL),
        "inhibit_ipv4" if is_on => Some(INTERNAL),
        "gateway_mode_ipv4" if matches!(value, "isolated" | "routed") => Some(INTERNAL),
        _ => None,
    }
}
