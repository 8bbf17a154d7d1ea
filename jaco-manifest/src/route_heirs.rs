//! Finds the routes of a stored bundle that would inherit an access rule.

use std::collections::BTreeMap;

use super::bundle::{Bundle, BundleFiles};
use super::findings::Findings;
use super::read::{Path, View};
use super::route_rules::RouteRules;
use super::{jaco, yaml};

/// Returns the routes of a bundle that inherit a rule and do not set `public`, by domain and path.
pub fn unmarked_heirs(bundle: &Bundle) -> BTreeMap<(String, String), RouteRules> {
    let findings = Findings::default();
    findings.accepts_previews.set(true);
    let settings = yaml::parse(&bundle.jaco, findings.open(""), &findings).and_then(|node| {
        let view = View {
            node: &node,
            path: &Path::Root,
            findings: &findings,
        };
        jaco::jaco(view, &BundleFiles::new(bundle))
    });

    settings
        .into_iter()
        .flat_map(|settings| settings.routes)
        .filter(|route| route.inherits && route.is_public.is_none())
        .map(|route| ((route.domain, route.path), route.rules))
        .collect()
}
