//! Decodes `networks`, `network_mode`, `depends_on` and `links` of a service.

use std::collections::{BTreeMap, BTreeSet};

use crate::bounds::{MAX_NETWORKS, is_name};
use crate::nested_keys;
use crate::position::Positioned;
use crate::read::{View, boolean, choice, list, string};
use crate::size::Size;
use crate::spec::{Condition, Dependency, NetworkAttachment, NetworkMode};
use crate::values::id::ServiceName;

/// The settings of a service for one of its networks.
#[derive(Default)]
pub(crate) struct Attachment {
    pub(crate) spec: NetworkAttachment,
    pub(crate) interface_name: Option<String>,
}

/// An entry of `depends_on`.
#[derive(Clone, Copy)]
pub(crate) struct DependsOn {
    pub(crate) spec: Dependency,
    /// True if the service is restarted after this dependency has been replaced.
    pub(crate) restart: bool,
}

/// Decodes `networks`: a list of names, or a mapping from names to settings.
pub(super) fn networks(view: View<'_>) -> Option<Vec<Positioned<Attachment>>> {
    let mut networks = Vec::new();
    let mut seen = BTreeSet::new();
    named(view.at_most(MAX_NETWORKS)?, |name, view| {
        if !seen.insert(name.clone()) {
            view.invalid::<()>(format!("network {name:?} is listed twice"));
            return;
        }
        let attachment = view.node.as_mapping().and_then(|_| attachment(view));
        networks.extend(placed(name, view, attachment.unwrap_or_default()));
    })?;
    Some(networks)
}

fn attachment(view: View<'_>) -> Option<Attachment> {
    let mut fields = view.fields()?;
    let aliases = fields.take_or_default("aliases", list(string));
    let interface_name = fields.take("interface_name", |view| {
        let name = Some(string(view)?).filter(|name| is_name(name) && name.len() <= 15);
        name.or_else(|| view.expected("1 to 15 letters, digits, `.`, `_` or `-`"))
    });
    fields.close_section(&nested_keys::ATTACHMENT);
    Some(Attachment {
        spec: NetworkAttachment { aliases },
        interface_name,
    })
}

/// Decodes `network_mode`: `none`, `host` or `service:<name>`. `bridge` is treated as unset.
pub(super) fn network_mode(view: View<'_>) -> Option<NetworkMode> {
    let text = string(view)?;
    match text.strip_prefix("service:") {
        Some(name) if !name.is_empty() => Some(NetworkMode::Service(ServiceName::new(name))),
        _ if text == "none" => Some(NetworkMode::None),
        _ if text == "host" => Some(NetworkMode::Host),
        _ if text == "bridge" || text == "default" => {
            view.invalid_unless_stored(format!(
                "network_mode {text} keeps a container apart from the project's other services, \
                 and JACO has no such network; remove the line to join them, or give the service a \
                 network of its own under `networks`"
            ));
            None
        }
        _ => view.invalid(format!(
            "network_mode {text:?} is not supported; omit it, or use none, host or service:<name>"
        )),
    }
}

/// Decodes `depends_on`: a list of services, or a mapping from services to conditions.
pub(super) fn depends_on(view: View<'_>) -> Option<Vec<Positioned<DependsOn>>> {
    let mut dependencies = BTreeMap::new();
    named(view, |name, view| {
        let dependency = match view.node.as_mapping() {
            Some(_) => dependency(view).unwrap_or(STARTED),
            None => STARTED,
        };
        dependencies.extend(placed(name, view, dependency).map(|it| (it.name.clone(), it)));
    })?;
    Some(dependencies.into_values().collect())
}

const STARTED: DependsOn = DependsOn {
    spec: Dependency {
        condition: Condition::ServiceStarted,
        required: true,
    },
    restart: false,
};

fn dependency(view: View<'_>) -> Option<DependsOn> {
    let mut fields = view.fields()?;
    let condition = fields.take(
        "condition",
        choice(&[
            ("service_started", Condition::ServiceStarted),
            ("service_healthy", Condition::ServiceHealthy),
            (
                "service_completed_successfully",
                Condition::ServiceCompletedSuccessfully,
            ),
        ]),
    );
    let required = fields.take("required", boolean).unwrap_or(true);
    let restart = fields.take_or_default("restart", boolean);
    fields.close_section(&nested_keys::DEPENDENCY);

    let spec = Dependency {
        condition: condition.unwrap_or(Condition::ServiceStarted),
        required,
    };
    Some(DependsOn { spec, restart })
}

/// Visits each name in a list of names, or in a mapping from names to settings.
fn named(view: View<'_>, mut visit: impl FnMut(String, View<'_>)) -> Option<()> {
    if view.node.as_sequence().is_some() {
        return view.each_item(|item| {
            if let Some(name) = string(item) {
                visit(name, item);
            }
        });
    }
    view.each_entry(|name, key_at, value| {
        let known = value.node.is_null() || value.node.as_mapping().is_some();
        if !known {
            value.expected::<()>("a mapping or null");
            return;
        }
        // Errors about a name should point at the key, not at its value.
        let mut node = value.node.clone();
        node.at = key_at;
        visit(
            name.to_owned(),
            View {
                node: &node,
                ..value
            },
        );
    })
}

fn placed<T>(name: String, view: View<'_>, value: T) -> Option<Positioned<T>> {
    // A name in a list is short for a mapping of settings.
    view.findings.charge_budget(Size::items(3), view.at())?;
    Some(Positioned {
        name,
        path: view.path.to_string(),
        at: view.at(),
        value,
    })
}

/// Decodes the `service:alias` entries of `links`. A service's own name resolves without a link.
pub(super) fn links(view: View<'_>) -> Option<BTreeMap<String, String>> {
    let Some(entries) = view.node.as_sequence() else {
        view.invalid_unless_stored("links must be a list");
        return None;
    };

    let aliases = entries
        .iter()
        .filter_map(|entry| entry.as_text()?.split_once(':'))
        .filter(|(service, alias)| service != alias)
        .map(|(service, alias)| (alias.to_ascii_lowercase(), service.to_ascii_lowercase()));
    Some(aliases.collect())
}
