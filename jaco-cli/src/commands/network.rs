//! `jaco network`: manages the networks that deployments share.

use jaco_client::messages;
use jaco_core::network::view::network::SharedNetworks;

use crate::args::NetworkCommand;
use crate::connection::{client, with_retries};
use crate::printer::{row, table};
use crate::{Context, Failure};

pub(crate) async fn run(context: &Context, command: NetworkCommand) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let consistent = context.global.consistent;
    let request = |name: &str| messages::NameRequest {
        name: name.to_owned(),
        consistent,
    };

    match command {
        NetworkCommand::Check => super::network_check::check(context).await,
        NetworkCommand::List => {
            let read = || client.networks(messages::ReadRequest { consistent });
            let networks: SharedNetworks = with_retries(read).await?;
            context.printer.document(&networks, |shared| {
                let rows = shared.networks.iter().map(|network| {
                    row![network.name, network.subnet, network.deployments.join(", ")]
                });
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
