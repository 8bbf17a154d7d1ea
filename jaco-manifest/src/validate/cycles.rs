//! Detects dependency cycles between services.
//!
//! `network_mode: service:x` counts as a dependency on `x`, since its namespace exists only once it
//! runs.

use std::collections::{BTreeMap, BTreeSet};

use crate::compose::{Compose, ComposeService, service_path};
use crate::findings::Findings;
use crate::spec::NetworkMode;
use crate::yaml::At;

/// Maximum length of a `network_mode: service:` chain, which the scheduler follows recursively.
const MAX_SHARING: usize = 8;

/// A dependency on another service, and where it is declared.
struct Edge<'a> {
    to: &'a str,
    at: At,
    path: String,
}

/// Records a violation for each self-reference and each cycle.
pub(super) fn check(
    compose: &Compose,
    services: &BTreeMap<&str, &ComposeService>,
    findings: &Findings,
) {
    let mut graph: BTreeMap<&str, Vec<Edge<'_>>> = BTreeMap::new();
    for service in &compose.services {
        let name = service.name.as_str();
        check_sharing(service, services, findings);
        let mut edges = edges(service);
        edges.retain(|edge| {
            if edge.to == name {
                let message = format!("service {name:?} depends on itself");
                findings.invalid(edge.at, &edge.path, message);
            }
            edge.to != name && services.contains_key(edge.to)
        });
        graph.insert(name, edges);
    }
    remove_acyclic_services(&mut graph);
    let order: Vec<&str> = compose.services.iter().map(|s| s.name.as_str()).collect();
    report_cycles(&graph, &order, findings);
}

fn check_sharing(
    service: &ComposeService,
    services: &BTreeMap<&str, &ComposeService>,
    findings: &Findings,
) {
    let chain = std::iter::successors(Some(service), |service| match &service.network_mode {
        NetworkMode::Service(next) => services.get(next.as_str()).copied(),
        _ => None,
    });
    let distinct: BTreeSet<_> = chain.take(MAX_SHARING + 1).map(|it| &it.name).collect();
    if let Some(at) = service
        .network_mode_at
        .filter(|_| distinct.len() > MAX_SHARING)
    {
        let message = format!(
            "network_mode chains more than {MAX_SHARING} services; refer to the last one directly"
        );
        findings.invalid(at, service_path(&service.name, "network_mode"), message);
    }
}

fn edges(service: &ComposeService) -> Vec<Edge<'_>> {
    let dependencies = service.depends_on.iter().map(|dependency| Edge {
        to: &dependency.name,
        at: dependency.at,
        path: dependency.path.clone(),
    });
    let joined = match (&service.network_mode, service.network_mode_at) {
        (NetworkMode::Service(target), Some(at)) => Some(Edge {
            to: target.as_str(),
            at,
            path: service_path(&service.name, "network_mode"),
        }),
        _ => None,
    };
    dependencies.chain(joined).collect()
}

/// Repeatedly removes services without dependencies, leaving those that depend on a cycle.
/// Iterative, because a chain can be as long as the file.
fn remove_acyclic_services(graph: &mut BTreeMap<&str, Vec<Edge<'_>>>) {
    let mut waiting: BTreeMap<&str, usize> = BTreeMap::new();
    let mut waiters: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (name, edges) in graph.iter() {
        waiting.insert(name, edges.len());
        for edge in edges {
            waiters.entry(edge.to).or_default().push(name);
        }
    }
    let mut free: Vec<&str> = waiting
        .iter()
        .filter(|(_, count)| **count == 0)
        .map(|(name, _)| *name)
        .collect();
    while let Some(name) = free.pop() {
        graph.remove(name);
        for waiter in waiters.remove(name).unwrap_or_default() {
            if let Some(count) = waiting.get_mut(waiter) {
                *count -= 1;
                if *count == 0 {
                    free.push(waiter);
                }
            }
        }
    }
}

fn report_cycles(graph: &BTreeMap<&str, Vec<Edge<'_>>>, order: &[&str], findings: &Findings) {
    let mut seen: BTreeSet<&str> = BTreeSet::new();
    for start in order.iter().filter(|name| graph.contains_key(**name)) {
        let mut walk: Vec<&str> = Vec::new();
        let mut here = *start;
        while seen.insert(here) {
            walk.push(here);
            // Every remaining service depends on another remaining one.
            match next(graph, here) {
                Some(edge) => here = edge.to,
                None => break,
            }
        }
        let Some(first) = walk.iter().position(|name| *name == here) else {
            continue;
        };
        let cycle = &walk[first..];
        if let Some(edge) = next(graph, cycle[0]) {
            let names = [cycle, &cycle[..1]].concat().join(" -> ");
            let message = format!("circular dependency between services: {names}");
            findings.invalid(edge.at, &edge.path, message);
        }
    }
}

fn next<'g, 'a>(graph: &'g BTreeMap<&'a str, Vec<Edge<'a>>>, from: &str) -> Option<&'g Edge<'a>> {
    graph
        .get(from)?
        .iter()
        .find(|edge| graph.contains_key(edge.to))
}
