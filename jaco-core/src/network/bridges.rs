//! Bridges: one Docker network for each deployment network that this node hosts.
//!
//! Invariant (`tests/node/containers/containers_props.rs`): applying a diff leaves no difference.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use crate::cluster::addresses::Scope;
use crate::cluster::state::ClusterState;
use crate::hash::sha256_hex;
use crate::id::NodeName;
use crate::manifest::labels::{
    CLUSTER_LABEL, DEPLOYMENT_LABEL, NETWORK_LABEL, SUBNET_LABEL, without_reserved,
};

/// A Docker network that this node should have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bridge {
    pub scope: Scope,
    /// The Docker name, `jaco_<deployment>_<network>`.
    pub engine_name: String,
    /// The name of the Linux bridge, `jaco-<4 hex>-<4 hex>`.
    pub interface: String,
    /// The subnet, as `a.b.c.0/24`.
    pub subnet: String,
    pub gateway: Ipv4Addr,
    /// True if containers have no outbound access through the host.
    pub internal: bool,
    pub labels: BTreeMap<String, String>,
}

/// A network as reported by Docker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObservedBridge {
    pub engine_name: String,
    pub interface: String,
    pub subnet: String,
}

/// An iptables chain that Docker adds rules to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EngineChain {
    pub table: String,
    pub name: String,
}

/// A change to this node's Docker networks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BridgeAction {
    Ensure(Bridge),
    Remove(String),
}

/// Returns the name of the Docker network for a scope.
pub fn engine_name(scope: &Scope) -> String {
    let network = scope.network.as_str().trim_start_matches('@');
    format!("jaco_{}_{network}", scope.deployment)
}

/// Returns the networks that the replicas on this node need, by Docker name.
pub fn desired(state: &ClusterState, node: &NodeName) -> BTreeMap<String, Bridge> {
    let interfaces = interfaces(state);
    hosted(state, node)
        .iter()
        .filter_map(|scope| bridge(state, scope, &interfaces))
        .map(|bridge| (bridge.engine_name.clone(), bridge))
        .collect()
}

/// Returns the scopes of the networks that the containers on this node use. Docker cannot start a
/// stopped container whose network has been re-created.
pub(crate) fn hosted(state: &ClusterState, node: &NodeName) -> BTreeSet<Scope> {
    let kept = state
        .deployments
        .values()
        .flat_map(|deployment| deployment.kept_containers.values())
        .map(|kept| &kept.replica);

    let mut hosted = BTreeSet::new();
    for replica in state
        .replicas_and_standbys()
        .chain(kept)
        .filter(|replica| replica.node == *node)
    {
        for network in replica.addresses.keys() {
            hosted.insert(Scope::new(&replica.deployment, network));
        }
    }
    hosted
}

fn bridge(
    state: &ClusterState,
    scope: &Scope,
    interfaces: &BTreeMap<Scope, String>,
) -> Option<Bridge> {
    let cluster = state.cluster.as_ref()?;
    let subnet = state.subnets.get(scope)?;
    let deployment = state.deployments.get(&scope.deployment);
    let declared = deployment.and_then(|it| it.spec().networks.get(&scope.network));
    let mut labels = declared
        .map(|network| without_reserved(&network.labels))
        .unwrap_or_default();
    labels.insert(CLUSTER_LABEL.to_owned(), cluster.id.to_string());
    labels.insert(DEPLOYMENT_LABEL.to_owned(), scope.deployment.to_string());
    labels.insert(NETWORK_LABEL.to_owned(), scope.network.to_string());
    labels.insert(SUBNET_LABEL.to_owned(), subnet.to_string());
    Some(Bridge {
        engine_name: engine_name(scope),
        interface: interfaces.get(scope)?.clone(),
        subnet: subnet.to_string(),
        gateway: subnet.gateway(),
        internal: declared.is_some_and(|network| network.internal),
        labels,
        scope: scope.clone(),
    })
}

/// Returns the bridge names of all scopes. Hash collisions are resolved in scope order, so every
/// node computes the same names.
pub fn interfaces(state: &ClusterState) -> BTreeMap<Scope, String> {
    let mut taken = BTreeSet::new();
    let mut names = BTreeMap::new();
    for scope in state.subnets.keys() {
        let name = (0u32..)
            .map(|attempt| interface_name(scope, attempt))
            .find(|name| !taken.contains(name))
            .expect("there are more names than the 256 scopes of a pool");
        taken.insert(name.clone());
        names.insert(scope.clone(), name);
    }
    names
}

fn interface_name(scope: &Scope, attempt: u32) -> String {
    let salt = if attempt == 0 {
        String::new()
    } else {
        format!("#{attempt}")
    };
    let deployment = sha256_hex(scope.deployment.as_str().as_bytes());
    let network = sha256_hex(format!("{}{salt}", scope.network).as_bytes());
    format!("jaco-{}-{}", &deployment[..4], &network[..4])
}

/// The text of Docker's error when it fails to add a rule, by which time it has created the bridge.
const NO_RULE: &str = "iptables failed: ";

/// Returns true if the error `reason` means that Docker left an orphaned bridge behind after
/// failing to create a network. Docker never removes it. A bridge that another network uses is not
/// orphaned.
pub fn is_orphaned(interface: &str, reason: &str, observed: &[ObservedBridge]) -> bool {
    reason.contains(NO_RULE) && observed.iter().all(|seen| seen.interface != interface)
}

/// The text before the ID and the bridge of the other network, in a conflict of Docker's driver.
const DRIVER_CONFLICT: &str = "conflicts with network ";

/// Returns the problem and its remedy if the error `reason` names a half-created network.
///
/// Docker's bridge driver stores a network before the engine does. After a stop in between, the
/// driver restores it at every start, and reserves both its bridge name and its subnet. The API
/// can neither list nor remove it.
pub fn explain_half_created(reason: &str, observed: &[ObservedBridge]) -> Option<String> {
    let (_, other) = reason.split_once(DRIVER_CONFLICT)?;
    let (interface, _) = other.split_once('(')?.1.split_once(')')?;
    let is_listed = observed.iter().any(|seen| seen.interface == interface);

    (interface.starts_with("jaco-") && !is_listed).then(|| {
        format!(
            "Docker has a half-created network on {interface}; stop Docker, move \
             network/files/local-kv.db out of its data directory, and start it. That removes all \
             Docker networks of this host, and JACO re-creates only its own"
        )
    })
}

/// Extracts the missing iptables chains from Docker's error for a failed network creation.
///
/// Docker creates its chains only at startup, and `nft flush ruleset`, which many firewall scripts
/// run, removes them.
pub fn missing_chains(reason: &str) -> BTreeSet<EngineChain> {
    let is_missing = ["does not exist", "No chain/target/match by that name"];
    let command = reason.split_once(NO_RULE);
    let Some((_, command)) = command.filter(|_| is_missing.iter().any(|it| reason.contains(it)))
    else {
        return BTreeSet::new();
    };
    let command = command.split(':').next().unwrap_or_default();
    let words: Vec<&str> = command.split_whitespace().collect();
    let after = |option: &str| {
        let at = words.iter().position(|word| *word == option)?;
        words.get(at + 1).copied()
    };
    let table = after("-t").unwrap_or("filter");
    let chains = ["-I", "-A", "-C", "-D", "-j"].into_iter().filter_map(after);
    chains
        .filter(|name| name.starts_with("DOCKER"))
        .map(|name| EngineChain {
            table: table.to_owned(),
            name: name.to_owned(),
        })
        .collect()
}

/// Returns the actions that leave the node with exactly the desired networks.
pub fn diff(desired: &BTreeMap<String, Bridge>, observed: &[ObservedBridge]) -> Vec<BridgeAction> {
    let mut actions = Vec::new();
    let is_right = |bridge: &Bridge| {
        observed.iter().any(|seen| {
            seen.engine_name == bridge.engine_name
                && seen.subnet == bridge.subnet
                && seen.interface == bridge.interface
        })
    };
    for seen in observed {
        if !desired.get(&seen.engine_name).is_some_and(is_right) {
            actions.push(BridgeAction::Remove(seen.engine_name.clone()));
        }
    }
    let missing = desired.values().filter(|bridge| !is_right(bridge));
    actions.extend(missing.cloned().map(BridgeAction::Ensure));
    actions
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_chains_are_parsed_from_docker_error() {
        let missing = |reason: &str| {
            let chains = missing_chains(reason).into_iter();
            let chains: Vec<String> = chains.map(|it| it.table + " " + &it.name).collect();
            chains.join(", ")
        };
        let chains_in = |command: &str, complaint: &str| {
            missing(&format!(
                "Unable to enable ACCEPT rule:  (iptables failed: iptables --wait {command}: \
                 {complaint}\n (exit status 1))"
            ))
        };
        let nft = "iptables v1.8.9 (nf_tables): Chain 'DOCKER' does not exist";
        let legacy = "iptables: No chain/target/match by that name.";
        let nat = "-t nat -I DOCKER -i jaco-8498-3bf3 -j RETURN";
        assert_eq!(chains_in(nat, nft), "nat DOCKER");
        let isolation = "-I DOCKER-ISOLATION-STAGE-1 -i a ! -o a -j DOCKER-ISOLATION-STAGE-2";
        let both = "filter DOCKER-ISOLATION-STAGE-1, filter DOCKER-ISOLATION-STAGE-2";
        assert_eq!(chains_in(isolation, legacy), both);
        assert_eq!(chains_in("-t nat -A POSTROUTING -j MASQUERADE", legacy), "");
        assert_eq!(chains_in(nat, "Permission denied"), "");
        assert_eq!(missing("network jaco_shop_back does not exist"), "");
    }

    #[test]
    fn conflict_with_an_unlisted_network_has_a_remedy() {
        let reason = "cannot create network 1f (jaco-8498-3bf3): conflicts with network 2e \
                      (jaco-8498-3bf3): networks have same bridge name";
        let listed = ObservedBridge {
            engine_name: "jaco_shop_back".to_owned(),
            interface: "jaco-8498-3bf3".to_owned(),
            subnet: "10.244.1.0/24".to_owned(),
        };

        assert!(explain_half_created(reason, &[]).is_some());
        assert_eq!(explain_half_created(reason, &[listed]), None);
        assert_eq!(
            explain_half_created(&reason.replace("jaco", "br"), &[]),
            None
        );
        assert_eq!(explain_half_created("no space left on device", &[]), None);
    }
}
