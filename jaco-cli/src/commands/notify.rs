//! `jaco notify`: adds, lists, removes and tests notification receivers.

use jaco_client::messages;
use jaco_core::health::view::receiver::{ReceiverList, ReceiverTests};

use super::doctor::EXIT_PROBLEMS_FOUND;
use crate::args::NotifyCommand;
use crate::connection::{client, with_retries};
use crate::input::read_secret;
use crate::printer::{row, table};
use crate::{Context, Failure};

pub(crate) async fn run(context: &Context, command: NotifyCommand) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let consistent = context.global.consistent;
    let named = |name: String| messages::NameRequest { name, consistent };

    match command {
        NotifyCommand::Add {
            kind,
            name,
            deploys,
        } => {
            let url = read_secret("URL (not shown): ")?;
            let request = messages::ReceiverRequest {
                kind,
                address: url.trim().to_owned(),
                name,
            };
            let done = with_retries(|| client.add_receiver(request.clone())).await?;
            if deploys {
                with_retries(|| client.subscribe_to_deploys(named(request.name.clone()))).await?;
            }

            context.printer.document(&done, |done| {
                format!(
                    "Sent a test message; {} will receive notifications\n",
                    done.name
                )
            })
        }
        NotifyCommand::List => {
            let request = messages::ReadRequest { consistent };
            let list: ReceiverList = with_retries(|| client.receivers(request)).await?;
            context.printer.document(&list, render)
        }
        NotifyCommand::Remove { name } => {
            let request = named(name);
            let done = with_retries(|| client.remove_receiver(request.clone())).await?;
            context
                .printer
                .document(&done, |done| format!("{} removed\n", done.name))
        }
        NotifyCommand::Test { name } => {
            let request = named(name.unwrap_or_default());
            let tests: ReceiverTests =
                with_retries(|| client.test_receivers(request.clone())).await?;
            context.printer.document(&tests, render_tests)?;
            if tests.receivers.iter().any(|test| test.error.is_some()) {
                Err(Failure::Silent(EXIT_PROBLEMS_FOUND))
            } else {
                Ok(())
            }
        }
    }
}

fn render(list: &ReceiverList) -> String {
    let rows = list.receivers.iter().map(|receiver| {
        let told_at = receiver
            .told_at
            .map(|at| at.to_string())
            .unwrap_or_default();
        let error = receiver.last_error.as_deref().unwrap_or_default();
        let kind = receiver.kind.as_str();
        row![
            receiver.name,
            kind,
            told_at,
            receiver.updated_at,
            receiver.by,
            error
        ]
    });

    let columns = [
        "NAME",
        "KIND",
        "LAST MESSAGE",
        "UPDATED",
        "BY",
        "LAST ERROR",
    ];
    table(&columns, rows)
}

fn render_tests(tests: &ReceiverTests) -> String {
    let lines = tests.receivers.iter().map(|test| match &test.error {
        None => format!("{}: delivered\n", test.name),
        Some(reason) => format!("{}: {reason}\n", test.name),
    });
    let text: String = lines.collect();
    if text.is_empty() {
        "No receivers configured: run `jaco notify add`\n".to_owned()
    } else {
        text
    }
}
