//! `jaco get`: lists cluster resources or shows one in detail.

use jaco_client::GetQuery;
use jaco_core::cluster::addresses::Scope;
use jaco_core::deployments::view::deployment::DeploymentDetail;
use jaco_core::ingress::view::route::DomainDetail;
use jaco_core::network::view::network::NetworkDetail;
use jaco_core::status::overview::StatusReport;
use jaco_core::status::replica::ReplicaDetail;

use super::status;
use super::target::deployment_or_local;
use crate::args::GetCommand;
use crate::connection::{client, with_retries};
use crate::printer::{row, sorted, table, upper};
use crate::{Context, Failure};

pub(crate) async fn run(context: &Context, command: GetCommand) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let printer = context.printer;
    let query = |name: &str| GetQuery {
        consistent: context.global.consistent,
        ..GetQuery::named(name)
    };
    let matches =
        |filter: &Option<String>, value: &str| filter.as_ref().is_none_or(|wanted| wanted == value);

    match command {
        GetCommand::Deployments => {
            let list = with_retries(|| client.get_deployments(query(""))).await?;
            let report = status::verdicts(context, "").await?;
            status::warn_if_stale(context, &report);
            printer.document(&sorted(&list)?, |_| {
                status::deployments(&report, &list.deployments)
            })
        }
        GetCommand::Replicas {
            deployment,
            service,
        } => {
            let mut list = with_retries(|| client.get_replicas(query(""))).await?;
            list.replicas.retain(|row| {
                matches(&deployment, row.deployment.as_str())
                    && matches(&service, row.service.as_str())
            });
            printer.document(&sorted(&list)?, |_| status::replicas(&list.replicas))
        }
        GetCommand::Routes { domain } => {
            let mut list = with_retries(|| client.get_routes(query(""))).await?;
            list.routes
                .retain(|row| matches(&domain, row.domain.as_str()));
            printer.document(&sorted(&list)?, |_| status::routes(&list.routes))
        }
        GetCommand::Deployment { name, show_secrets } => {
            let name = deployment_or_local(context, name).await?;
            let query = GetQuery {
                show_secrets,
                ..query(&name)
            };
            let detail = with_retries(|| client.get_deployment(query.clone())).await?;
            let report = status::verdicts(context, &name).await?;
            status::warn_if_stale(context, &report);
            printer.document(&detail, |detail| deployment(detail, &report))
        }
        GetCommand::Replica { id } => {
            let detail = with_retries(|| client.get_replica(query(&id))).await?;
            printer.document(&detail, replica)
        }
        GetCommand::Route { domain } => {
            let detail = with_retries(|| client.get_route(query(&domain))).await?;
            printer.document(&detail, route)
        }
        GetCommand::Network { name } => {
            let detail = with_retries(|| client.get_network(query(&name))).await?;
            printer.document(&detail, network)
        }
    }
}

fn deployment(detail: &DeploymentDetail, report: &StatusReport) -> String {
    let rows = detail.services.iter().map(|service| {
        row![
            service.service,
            format!("{}/{}", service.ready, service.wanted),
            service.leaving,
            service.failed
        ]
    });

    let compose = serde_saphyr::to_string(&detail.compose).unwrap_or_default();
    let kept = Vec::from_iter(
        detail
            .kept
            .iter()
            .map(|value| format!("# Going back has kept {value}, unlike this file.\n")),
    )
    .concat();
    format!(
        "{}\n{}\n# jaco.yaml\n{kept}{}\n# compose, resolved\n{compose}",
        status::deployments(report, std::slice::from_ref(&detail.row)),
        table(&["SERVICE", "READY", "LEAVING", "FAILED"], rows),
        detail.jaco
    )
}

fn replica(detail: &ReplicaDetail) -> String {
    let row = &detail.row;
    let mut lines = vec![
        format!("replica:   {}", row.id),
        format!("state:     {}", upper(&row.state)),
        format!("node:      {}", row.host),
        format!("image:     {}", detail.row.image),
        format!("revision:  {}", detail.revision),
        format!("restarts:  {}", detail.restart_count),
    ];
    if let Some(address) = row.address {
        lines.push(format!("address:   {address}"));
    }
    if let Some(id) = &row.container_id {
        lines.push(format!("container: {id}"));
    }
    if let Some(message) = &row.message {
        lines.push(format!("why:       {message}"));
    }

    let gates = detail.depends_on.iter().map(|gate| {
        let open = if gate.satisfied { "yes" } else { "no" };
        row![gate.service, gate.condition, gate.state, open]
    });
    let placement = detail.placement.iter().map(|row| {
        let chosen = if row.chosen { "*" } else { "" };
        row![row.node, chosen, row.reason]
    });

    let mut text = lines.join("\n") + "\n\n";
    if !detail.depends_on.is_empty() {
        text += &table(&["DEPENDS ON", "CONDITION", "STATE", "SATISFIED"], gates);
        text.push('\n');
    }
    text + &table(&["NODE", "CHOSEN", "REASON"], placement)
}

fn route(detail: &DomainDetail) -> String {
    let rows = detail.routes.iter().map(|route| {
        let path = if route.catch_all {
            "(any)".to_owned()
        } else {
            route.path.clone()
        };
        vec![
            path,
            status::destination(
                &route.deployment,
                (&route.service, route.port),
                route.redirect.as_deref(),
            ),
            if route.strip_path {
                "strip".to_owned()
            } else {
                String::new()
            },
            route
                .response_timeout_seconds
                .map(|seconds| format!("{seconds}s"))
                .unwrap_or_default(),
            match route.redirect {
                Some(_) => String::new(),
                None => format!("{}/{}", route.ready_replicas, route.total_replicas),
            },
            route.note.clone().unwrap_or_default(),
        ]
    });

    let mut text = table(&["PATH", "TO", "STRIP", "TIMEOUT", "READY", "NOTE"], rows);
    for route in detail.routes.iter().filter(|route| !route.rules.is_empty()) {
        let rules = route.rules.join("\n  ");
        text += &format!("\nRules of {}{}:\n  {rules}\n", detail.domain, route.path);
    }
    text
}

fn network(detail: &NetworkDetail) -> String {
    let nodes: Vec<String> = detail.nodes.iter().map(ToString::to_string).collect();
    let rows = detail
        .addresses
        .iter()
        .map(|row| row![row.address, row.replica, row.service, row.host]);

    format!(
        "network:   {}\nsubnet:    {}\ngateway:   {}\ninternal:  {}\nnodes:     {}\n\n{}",
        Scope::new(&detail.deployment, &detail.network),
        detail.subnet,
        detail.gateway,
        if detail.internal { "yes" } else { "no" },
        nodes.join(", "),
        table(&["ADDRESS", "REPLICA", "SERVICE", "NODE"], rows)
    )
}
