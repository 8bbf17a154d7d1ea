//! `jaco network check`: tests the network between nodes.

use jaco_client::messages;
use jaco_core::network::view::check::NetworkCheck;

use crate::connection::{client, with_retries};
use crate::printer::{row, table, upper};
use crate::{Context, Failure};

/// Exit code when a check failed. The table has the details.
const FAILED: u8 = 1;

pub(super) async fn check(context: &Context) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let checked: NetworkCheck = with_retries(|| client.check_network(messages::Empty {})).await?;
    context.printer.document(&checked, render)?;
    if checked.ok {
        Ok(())
    } else {
        Err(Failure::Silent(FAILED))
    }
}

fn render(checked: &NetworkCheck) -> String {
    let rows = checked.checks.iter().map(|row| {
        row![
            row.node,
            upper(&row.check),
            row.target,
            if row.ok { "OK" } else { "FAILED" },
            row.detail
        ]
    });
    table(&["NODE", "CHECK", "TARGET", "RESULT", "DETAIL"], rows)
}
