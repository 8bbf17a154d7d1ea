//! `jaco network`: manages the networks that deployments share.

use jaco_core::view::network::SharedNetworks;

use crate::cli::args::NetworkCommand;
use crate::cli::printer::{row, table};
use crate::cli::wiring::{client, messages, with_retries};
use crate::cli::{Context, Failure};

pub(in crate::cli) async fn run(context: &Context, command: NetworkCommand) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let consistent = context.global.consistent;
    let request = |name: &str| messages::NameRequest {
        name: name.to_owned(),
        consistent,
    };
    match command {
        NetworkCommand::List => {
            let read = || client.networks(messages::ReadRequest { consistent });
            let networks: SharedNetworks = with_retries(read).await?;
            context.printer.document(&networks, |shared| {
                let rows = shared.networks.iter();
                let rows = rows.map(|it| row![it.name, it.subnet, it.deployments.join(", ")]);
                table(&["NETWORK", "SUBNET", "DEPLOYMENTS"], rows)
            })
        }
        NetworkCommand::Create { name } => {
            let made = with_retries(|| client.create_network(request(&name))).await?;
            context.printer.document(&made, |_| {
                format!("Created {name}. Join it from a compose file with `external: true`.\n")
            })
        }
        NetworkCommand::Remove { name } => {
            let removed = with_retries(|| client.remove_network(request(&name))).await?;
            context
                .printer
                .document(&removed, |_| format!("Removed {name}\n"))
        }
    }
}
