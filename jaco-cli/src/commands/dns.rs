//! `jaco dns`: keeps the address records of a zone on the nodes that serve.

use std::time::{Duration, Instant};

use jaco_client::messages::{AdoptNameRequest, ManageZoneRequest, NameRequest, ReadRequest};
use jaco_core::id::{Domain, NodeName};
use jaco_core::ingress::dns_records::DnsNameState;
use jaco_core::ingress::view::dns_records::{DnsZoneList, DnsZoneRow};
use jaco_core::shell::Suggestion;

use crate::args::DnsCommand;
use crate::connection::{client, with_retries};
use crate::printer::{table, upper};
use crate::{Context, Failure};

const CHECK_TIMEOUT: Duration = Duration::from_secs(300);
/// It is longer than the timeout of a request to the provider, whose failure is the better message.
const WITHDRAWAL_TIMEOUT: Duration = Duration::from_secs(45);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) async fn run(context: &Context, command: DnsCommand) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let consistent = context.global.consistent;
    let named = |name: &str| NameRequest {
        name: name.to_owned(),
        consistent,
    };

    let list = match command {
        DnsCommand::List => with_retries(|| client.dns_zones(ReadRequest { consistent })).await?,
        DnsCommand::Unmanage { zone } => {
            with_retries(|| client.unmanage_zone(named(&zone))).await?
        }
        DnsCommand::Release { name } => {
            with_retries(|| client.release_dns_name(named(&name))).await?
        }
        DnsCommand::Manage { zone, addresses } => {
            let request = ManageZoneRequest { zone, addresses };
            with_retries(|| client.manage_zone(request.clone())).await?;

            let (list, failure) = follow(context, |row| {
                is_named(&row.zone, &request.zone).then(|| row.problem.clone())
            })
            .await?;

            let is_unknown =
                |row: &DnsZoneRow| is_named(&row.zone, &request.zone) && row.checked && !row.found;
            if let Some(reason) = &failure
                && list.zones.iter().any(is_unknown)
            {
                let rest = with_retries(|| client.unmanage_zone(named(&request.zone))).await?;
                print(context, &rest)?;
                return Err(Failure::NotConverged(format!(
                    "{reason}; the zone is not managed"
                )));
            }
            return conclude(context, &list, failure);
        }
        DnsCommand::Adopt { name, port } => {
            let request = AdoptNameRequest {
                name: name.clone(),
                port: port.map(u32::from),
            };
            with_retries(|| client.adopt_dns_name(request.clone())).await?;

            let (list, failure) = follow(context, |zone| {
                let row = zone.names.iter().find(|row| is_named(&row.name, &name))?;
                let reason = row.reason.clone().or_else(|| zone.problem.clone());
                Some(reason.filter(|_| row.state != DnsNameState::Managed))
            })
            .await?;
            return conclude(context, &list, failure);
        }
    };
    print(context, &list)
}

/// Waits until a drained node has left the records, and warns of the names that keep it.
pub(super) async fn wait_for_withdrawal(context: &Context, hostname: &str) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let node: NodeName = hostname.into();
    let began = Instant::now();

    loop {
        let list = with_retries(|| client.dns_zones(ReadRequest { consistent: true })).await?;

        if !list.is_withdrawing(&node) || began.elapsed() >= WITHDRAWAL_TIMEOUT {
            for warning in list.drain_warnings(&node) {
                context.printer.notice(&warning);
            }
            if list.awaits_provider(&node) {
                return Err(Failure::NotConverged(format!(
                    "DNS records still lead to {node}; keep it running, and repeat this command"
                )));
            }
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Waits for the leader's first attempt. `judge` returns `None` for an unrelated zone, and
/// otherwise the reason for a failure, if there is one.
async fn follow(
    context: &Context,
    judge: impl Fn(&DnsZoneRow) -> Option<Option<String>>,
) -> Result<(DnsZoneList, Option<String>), Failure> {
    let client = client(&context.global)?;
    let began = Instant::now();

    loop {
        let list = with_retries(|| client.dns_zones(ReadRequest { consistent: true })).await?;
        let failure = match list
            .zones
            .iter()
            .filter(|zone| zone.checked)
            .find_map(&judge)
        {
            Some(failure) => failure,
            None if began.elapsed() >= CHECK_TIMEOUT => Some("the provider is slow".to_owned()),
            None => {
                tokio::time::sleep(POLL_INTERVAL).await;
                continue;
            }
        };

        return Ok((list, failure));
    }
}

fn conclude(context: &Context, list: &DnsZoneList, failure: Option<String>) -> Result<(), Failure> {
    print(context, list)?;
    failure.map_or(Ok(()), |reason| {
        Err(Failure::NotConverged(format!(
            "{reason}; JACO keeps trying, see `jaco dns list`"
        )))
    })
}

fn is_named(domain: &Domain, typed: &str) -> bool {
    domain
        .as_str()
        .eq_ignore_ascii_case(typed.trim_end_matches('.'))
}

fn print(context: &Context, list: &DnsZoneList) -> Result<(), Failure> {
    context.printer.document(list, |list| {
        if list.zones.is_empty() {
            return "No zone is managed.\n".to_owned();
        }
        Vec::from_iter(list.zones.iter().map(render)).join("\n")
    })?;

    let mut names = list.zones.iter().flat_map(|zone| &zone.names);
    if let Some(row) = names.find(|row| row.state == DnsNameState::Foreign) {
        let adopt = Suggestion::new("jaco dns adopt").arg(&row.name);
        let hint = format!("To replace foreign records, run {adopt}.");
        context.printer.note(&hint);
    }
    Ok(())
}

fn render(zone: &DnsZoneRow) -> String {
    let addresses = upper(&zone.addresses).to_lowercase();
    let mut text = format!("Zone {}, with {addresses} addresses\n", zone.zone);
    if let Some(problem) = &zone.problem {
        text += &format!("Problem: {problem}\n");
    }
    for (node, reason) in &zone.absent_nodes {
        text += &format!("Without {node}: {reason}\n");
    }
    if zone.names.is_empty() {
        return text + "No route has a domain in it.\n";
    }

    let rows = zone.names.iter().map(|row| {
        vec![
            row.name.to_string(),
            upper(&row.state),
            row.port.map(|port| port.to_string()).unwrap_or_default(),
            Vec::from_iter(row.addresses.iter().map(ToString::to_string)).join(" "),
            row.reason.clone().unwrap_or_default(),
        ]
    });
    text + &table(&["NAME", "STATE", "PORT", "ADDRESSES", "REASON"], rows)
}
