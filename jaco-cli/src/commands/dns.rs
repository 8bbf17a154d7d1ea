//! `jaco dns`: keeps the address records of a zone on the nodes that serve.

use std::time::{Duration, Instant};

use jaco_client::messages::{ManageZoneRequest, NameRequest, ReadRequest};
use jaco_core::dns_records::DnsNameState;
use jaco_core::id::Domain;
use jaco_core::view::dns_records::{DnsZoneList, DnsZoneRow};

use crate::args::DnsCommand;
use crate::connection::{client, with_retries};
use crate::printer::{table, upper};
use crate::{Context, Failure};

const CHECK_TIMEOUT: Duration = Duration::from_secs(300);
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

            return follow(context, |row| {
                is_named(&row.zone, &request.zone).then(|| row.problem.clone())
            })
            .await;
        }
        DnsCommand::Adopt { name } => {
            with_retries(|| client.adopt_dns_name(named(&name))).await?;

            return follow(context, |zone| {
                let row = zone.names.iter().find(|row| is_named(&row.name, &name))?;
                let reason = row.reason.clone().or_else(|| zone.problem.clone());
                Some(reason.filter(|_| row.state != DnsNameState::Managed))
            })
            .await;
        }
    };
    print(context, &list)
}

/// Waits for the leader's first attempt. `judge` returns `None` for an unrelated zone, and
/// otherwise the reason for a failure, if there is one.
async fn follow(
    context: &Context,
    judge: impl Fn(&DnsZoneRow) -> Option<Option<String>>,
) -> Result<(), Failure> {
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

        print(context, &list)?;
        return failure.map_or(Ok(()), |reason| {
            Err(Failure::NotConverged(format!(
                "{reason}; JACO keeps trying, see `jaco dns list`"
            )))
        });
    }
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
        let hint = format!(
            "To replace foreign records, run `jaco dns adopt '{}'`.",
            row.name
        );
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
    if zone.names.is_empty() {
        return text + "No route has a domain in it.\n";
    }

    let rows = zone.names.iter().map(|row| {
        vec![
            row.name.to_string(),
            upper(&row.state),
            Vec::from_iter(row.addresses.iter().map(ToString::to_string)).join(" "),
            row.reason.clone().unwrap_or_default(),
        ]
    });
    text + &table(&["NAME", "STATE", "ADDRESSES", "REASON"], rows)
}
