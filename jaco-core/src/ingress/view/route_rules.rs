//! Describes the rules of a route in a few words each, for `jaco get route` and the console.

use std::collections::BTreeMap;

use crate::cidr::Block;
use crate::cluster::deployment::Maintenance;
use crate::manifest::route_rules::RouteRules;
use crate::time::format_duration;

/// Maximum number of address blocks that are spelled out.
const LISTED_BLOCKS: usize = 4;

/// Returns the target of a route that only redirects, as written in `jaco.yaml`.
pub(super) fn redirect(rules: &RouteRules) -> Option<String> {
    let redirect = rules.redirect.as_ref()?;
    Some(format!("{}{}", redirect.origin, redirect.path))
}

/// Returns one description per rule. Header values are left out, since they may be credentials.
pub(super) fn describe(rules: &RouteRules, maintenance: Option<&Maintenance>) -> Vec<String> {
    let flag = |is_set: bool, name: &str| is_set.then(|| name.to_owned());
    let described = [
        maintenance.map(|maintenance| match maintenance.hold {
            Some(hold) => format!(
                "maintenance, holding requests for {}",
                format_duration(hold)
            ),
            None => "maintenance".to_owned(),
        }),
        blocks("allow", &rules.allow),
        blocks("deny", &rules.deny),
        rules.rate_limit.map(|limit| {
            let (requests, burst) = (limit.requests, limit.burst);
            let period = limit.period.as_secs_f64();
            format!("rate_limit {requests}/{period}s burst {burst}")
        }),
        (rules.basic_auth.as_ref()).map(|auth| format!("basic_auth {}", auth.secret)),
        (rules.forward_auth.as_ref()).map(|auth| format!("forward_auth {}", auth.host)),
        rules
            .max_body
            .map(|bytes| format!("max_body {bytes} bytes")),
        (rules.idle_timeout).map(|time| format!("idle_timeout {}", format_duration(time))),
        names("request_headers", &rules.request_headers),
        names("response_headers", &rules.response_headers),
        flag(rules.security_headers, "security_headers"),
        flag(rules.uncompressed, "compress off"),
        flag(rules.sticky, "sticky"),
        flag(rules.upstream_tls, "upstream_tls"),
        flag(rules.prefix_redirects, "prefix_redirects"),
        blocks("maintenance_allow", &rules.maintenance_allow),
        (rules.cors.as_ref()).map(|cors| format!("cors {}", cors.origins.join(" "))),
        names("error_pages", &rules.error_pages),
        (rules.canary.as_ref()).map(|it| format!("canary {} {}%", it.service, it.percent)),
        (rules.on_demand.as_ref()).map(|it| format!("on_demand {} limit {}", it.service, it.limit)),
    ];
    described.into_iter().flatten().collect()
}

fn blocks(key: &str, blocks: &[Block]) -> Option<String> {
    let listed = blocks.iter().take(LISTED_BLOCKS).map(Block::to_string);
    let listed = listed.collect::<Vec<_>>().join(" ");
    match blocks.len() {
        0 => None,
        1..=LISTED_BLOCKS => Some(format!("{key} {listed}")),
        count => Some(format!("{key} {listed} and {} more", count - LISTED_BLOCKS)),
    }
}

fn names(key: &str, entries: &BTreeMap<String, String>) -> Option<String> {
    let names: Vec<&str> = entries.keys().map(String::as_str).collect();
    (!names.is_empty()).then(|| format!("{key} {}", names.join(" ")))
}
