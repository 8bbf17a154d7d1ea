//! iptables rules that are inserted before those of the engine and the host's firewall.
//!
//! Newer engines drop packets in the raw table unless they come from a container's own bridge, so
//! mesh traffic must be accepted there too. Firewalls such as ufw drop incoming packets by default,
//! including the DNS queries of containers, and an accept in our own nftables table does not
//! override that.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use jaco_core::cluster::addresses;
use jaco_core::network::mesh::{EngineRule, INTERFACE};
use jaco_core::ports::HostError;

use crate::command::{command, output_with_input};

/// Comment that identifies our rules, both to operators and to this module.
const COMMENT: &str = "jaco";

/// Pattern that matches all of our interfaces: the bridges and the mesh.
const OUR_INTERFACES: &str = "jaco-+";

/// The chain that the engine reserves for user rules.
const USER_CHAIN: &str = "DOCKER-USER";

/// The chain in which the host's firewall filters packets addressed to the host.
const INPUT_CHAIN: &str = "INPUT";

/// The tables and chains that contain our rules.
const CHAINS: [[&str; 2]; 3] = [
    ["raw", "PREROUTING"],
    ["filter", USER_CHAIN],
    ["filter", INPUT_CHAIN],
];

/// Adds missing rules and removes those of our rules that are no longer needed.
///
/// Every accept rule is bound to an interface or a flow, so an address alone grants no access. The
/// order of our rules does not matter, because none accepts what another drops.
pub(super) async fn ensure(engine_rules: &[EngineRule]) -> Result<(), HostError> {
    let mut changes: BTreeMap<&str, String> = BTreeMap::new();
    for [table, chain] in CHAINS {
        let ways: &[&[&str]] = match chain {
            "PREROUTING" => &[&["-i", INTERFACE]],
            // Allow traffic into the mesh only from our bridges, not from neighbouring hosts.
            _ => &[&["-i", INTERFACE], &["-i", OUR_INTERFACES, "-o", INTERFACE]],
        };
        let mut wanted: BTreeSet<Vec<String>> = BTreeSet::new();
        for rule in engine_rules {
            match rule {
                EngineRule::Accept { .. } if chain == INPUT_CHAIN => {}
                EngineRule::Accept { from, to } => {
                    let open = |way: &&[&str]| [words(way), accept_between(from, to)].concat();
                    wanted.extend(ways.iter().map(open));
                    if chain == USER_CHAIN {
                        wanted.insert(drop_inbound(to));
                    }
                }
                // Drop these packets before the routing decision.
                EngineRule::Confine {
                    bridge,
                    first,
                    last,
                    pool,
                } if chain == "PREROUTING" => {
                    let range = format!("{first}-{last}");
                    wanted.extend(confine(bridge, &range, pool));
                }
                EngineRule::Confine { bridge, first, .. } if chain == INPUT_CHAIN => {
                    wanted.extend(accept_dns(bridge, addresses::gateway(*first)));
                }
                EngineRule::Confine { .. } => {}
            }
        }
        if chain == USER_CHAIN && !wanted.is_empty() {
            ensure_chain(table, chain).await?;
        }
        let found = our_rules(table, chain).await?;
        let known: BTreeSet<Vec<&str>> = wanted.iter().map(|rule| sorted(rule)).collect();
        let present: BTreeSet<Vec<&str>> = found.iter().map(|rule| sorted(rule)).collect();
        let stale = found.iter().filter(|it| !known.contains(&sorted(it)));
        let missing = wanted.iter().filter(|it| !present.contains(&sorted(it)));
        let stale = stale.map(|rule| format!("-D {chain} {}\n", rule.join(" ")));
        let missing = missing.map(|rule| format!("-I {chain} 1 {}\n", rule.join(" ")));
        changes
            .entry(table)
            .or_default()
            .extend(stale.chain(missing));
    }
    commit(&changes).await?;
    ensure_published(engine_rules).await
}

/// Accepts flows to published ports after the operator's rules, and before those of the engine.
///
/// The rule in `FORWARD` takes the flows that the operator's rules return. It is not enough,
/// because an engine that starts puts its own rules first.
async fn ensure_published(engine_rules: &[EngineRule]) -> Result<(), HostError> {
    let wanted: BTreeSet<String> = engine_rules
        .iter()
        .filter_map(|rule| match rule {
            EngineRule::Accept { to, .. } => Some(accept_published(to).join(" ")),
            EngineRule::Confine { .. } => None,
        })
        .collect();

    let mut commands = String::new();
    for chain in [USER_CHAIN, "FORWARD"] {
        let listing = iptables("filter", &["-S", chain]).await?;
        commands.extend(placement(chain, &listing, &wanted));
    }
    commit(&[("filter", commands)].into()).await
}

/// Returns the commands that put the rules for published ports in their place in a chain.
fn placement(chain: &str, listing: &str, wanted: &BTreeSet<String>) -> Vec<String> {
    let prefix = format!("-A {chain}");
    let found: Vec<&str> = listing
        .lines()
        .filter_map(|line| Some(line.strip_prefix(&prefix)?.trim()))
        .collect();
    let (ours, mut ordered): (Vec<&str>, Vec<&str>) =
        found.iter().partition(|rule| is_for_published(rule));

    let position_of = |target: &str| {
        ordered
            .iter()
            .position(|rule| rule.split_whitespace().eq(["-j", target]))
    };
    let place = if chain == USER_CHAIN {
        position_of("RETURN").unwrap_or(ordered.len())
    } else {
        position_of(USER_CHAIN).map_or(ordered.len(), |jump| jump + 1)
    };
    ordered.splice(place..place, wanted.iter().map(String::as_str));
    if ordered == found {
        return Vec::new();
    }

    let removals = ours.iter().map(|rule| format!("-D {chain} {rule}\n"));
    let insertions = (place + 1..)
        .zip(wanted)
        .map(|(number, rule)| format!("-I {chain} {number} {rule}\n"));
    removals.chain(insertions).collect()
}

fn is_for_published(rule: &str) -> bool {
    let words: Vec<&str> = rule.split_whitespace().collect();

    words.contains(&"--ctreplsrc") && words.windows(2).any(|pair| pair == ["--comment", COMMENT])
}

/// Applies the commands for each table as one transaction.
async fn commit(changes: &BTreeMap<&str, String>) -> Result<(), HostError> {
    let changed = changes.iter().filter(|(_, commands)| !commands.is_empty());
    let script = changed.map(|(table, commands)| format!("*{table}\n{commands}COMMIT\n"));
    let script: String = script.collect();
    if !script.is_empty() {
        run("iptables-restore", &["--noflush"], &script).await?;
    }
    Ok(())
}

/// Creates a chain if it is missing. For `DOCKER-USER`, also adds the jump from `FORWARD`, as the
/// engine does at startup. Returns true if anything was missing.
pub(super) async fn ensure_chain(table: &str, chain: &str) -> Result<bool, HostError> {
    let mut was_missing = false;
    if iptables(table, &["-S", chain]).await.is_err() {
        iptables(table, &["-N", chain]).await?;
        was_missing = true;
    }
    let jump = |verb| [verb, "FORWARD", "-j", chain];
    if chain == USER_CHAIN && iptables(table, &jump("-C")).await.is_err() {
        iptables(table, &jump("-I")).await?;
        was_missing = true;
    }
    Ok(was_missing)
}

/// Lists our rules in a chain, apart from those for published ports.
async fn our_rules(table: &str, chain: &str) -> Result<Vec<Vec<String>>, HostError> {
    let listing = iptables(table, &["-S", chain]).await?;
    let marked = listing
        .lines()
        .filter(|line| !is_for_published(line))
        .filter_map(|line| {
            let rule: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
            let is_ours = rule.windows(2).any(|pair| pair == ["--comment", COMMENT]);
            // Skip the leading `-A <chain>`.
            is_ours.then(|| rule.get(2..).unwrap_or_default().to_vec())
        });
    Ok(marked.collect())
}

/// Sorts the words of a rule for comparison, since iptables lists them in its own order.
fn sorted(rule: &[String]) -> Vec<&str> {
    let mut words: Vec<&str> = rule.iter().map(String::as_str).collect();
    words.sort_unstable();
    words
}

/// Returns the rule that accepts both directions of a flow to a published port.
fn accept_published(pool: &str) -> Vec<String> {
    let flow = ["-m", "conntrack", "--ctstate", "DNAT", "--ctreplsrc", pool];
    let rest = ["-m", "comment", "--comment", COMMENT, "-j", "ACCEPT"];
    words(&[flow, rest].concat())
}

/// Returns the rule that admits only replies and published ports into a container network. It
/// applies even while our nftables table is missing and the chain's policy is accept.
fn drop_inbound(pool: &str) -> Vec<String> {
    let from = ["!", "-i", OUR_INTERFACES, "-d", pool];
    // Use the order in which iptables lists these options.
    let no_reply = [
        "-m",
        "conntrack",
        "!",
        "--ctstate",
        "RELATED,ESTABLISHED,DNAT",
    ];
    let rest = ["-m", "comment", "--comment", COMMENT, "-j", "DROP"];
    words(&[&from[..], &no_reply, &rest].concat())
}

/// Returns the rules that drop packets from a bridge with a source outside its network, or with a
/// destination in another container network.
fn confine(bridge: &str, range: &str, pool: &str) -> [Vec<String>; 2] {
    let rest = ["-m", "comment", "--comment", COMMENT, "-j", "DROP"];
    let from = ["-i", bridge, "-m", "iprange", "!", "--src-range", range];
    let to = [
        "-d",
        pool,
        "-i",
        bridge,
        "-m",
        "iprange",
        "!",
        "--dst-range",
        range,
    ];
    [
        words(&[&from[..], &rest].concat()),
        words(&[&to[..], &rest].concat()),
    ]
}

/// Returns the rules that accept DNS queries from a bridge to the resolver on its gateway.
fn accept_dns(bridge: &str, gateway: Ipv4Addr) -> [Vec<String>; 2] {
    ["udp", "tcp"].map(|protocol| {
        let gateway = format!("{gateway}/32");
        let query = ["-d", &gateway, "-i", bridge, "-p", protocol, "-m", protocol];
        let rest = ["--dport", "53", "-m", "comment", "--comment", COMMENT];
        words(&[&query[..], &rest, &["-j", "ACCEPT"]].concat())
    })
}

fn accept_between(from: &str, to: &str) -> Vec<String> {
    let comment = ["-m", "comment", "--comment", COMMENT];
    words(&[&["-s", from, "-d", to], &comment[..], &["-j", "ACCEPT"]].concat())
}

fn words(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| (*word).to_owned()).collect()
}

async fn iptables(table: &str, words: &[&str]) -> Result<String, HostError> {
    run("iptables", &[&["-t", table], words].concat(), "").await
}

async fn run(program: &str, arguments: &[&str], input: &str) -> Result<String, HostError> {
    let mut command = command(program);
    let output = output_with_input(command.args(["-w", "5"]).args(arguments), input.as_bytes());
    let output = output.await;
    let output = output.map_err(|error| HostError::Unavailable(format!("{program}: {error}")))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy_owned(output.stdout));
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    let line = stderr.lines().next().unwrap_or("no reason given");
    Err(HostError::Failed(line.trim().to_owned()))
}
