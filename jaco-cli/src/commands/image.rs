//! `jaco image`: lists, pushes and prunes images on the nodes, and updates outdated ones.

use jaco_client::messages;
use jaco_core::images::short;
use jaco_core::images::view::image::{ImageList, ImagePush, ImageRow, PushOutcome};
use jaco_core::notice::Notice;
use jaco_core::status::image_updates::TagList;

use super::apply::revision_line;
use super::push;
use super::revisions::finish;
use super::target::CommandTarget;
use crate::args::{ImageCommand, WaitArgs};
use crate::connection::{client, with_retries};
use crate::docker::PushOutput;
use crate::printer::{row, table, upper};
use crate::{Context, Failure};

pub(crate) async fn run(context: &Context, command: ImageCommand) -> Result<(), Failure> {
    if let ImageCommand::Push { image, to } = &command {
        let pushed = push::from_local(context, image, to, PushOutput::Alone).await?;
        return context.printer.document(&pushed, render_push);
    }
    if let ImageCommand::Update {
        target,
        image,
        waiting,
    } = command
    {
        return update(context, &target, image, waiting).await;
    }

    let client = client(&context.global)?;
    if let ImageCommand::Outdated { deployment } = command {
        let request = messages::NameRequest {
            name: deployment.unwrap_or_default(),
            consistent: context.global.consistent,
        };
        let list = with_retries(|| client.outdated_images(request.clone())).await?;
        return context.printer.document(&list, render_tags);
    }

    let list: ImageList = match command {
        ImageCommand::List => with_retries(|| client.images(messages::Empty {})).await?,
        _ => with_retries(|| client.prune_images(messages::Empty {})).await?,
    };

    for (node, reason) in &list.silent {
        context.printer.notice(&Notice::NodeSilent {
            node: node.to_string(),
            reason: reason.to_string(),
        });
    }
    context.printer.document(&list, |list| match command {
        ImageCommand::List => render(&list.images),
        _ if list.images.is_empty() => "Nothing to remove\n".to_owned(),
        _ => format!("Removed:\n{}", render(&list.images)),
    })
}

async fn update(
    context: &Context,
    target: &str,
    image: Option<String>,
    waiting: WaitArgs,
) -> Result<(), Failure> {
    let target = CommandTarget::resolve_exactly(context, Some(target)).await?;
    let request = messages::UpdateImageRequest {
        deployment: target.deployment,
        service: target.service,
        image: image.unwrap_or_default(),
    };

    let client = client(&context.global)?;
    let mut applied = with_retries(|| client.update_image(request.clone())).await?;
    if !request.image.is_empty() {
        applied.notices.push(Notice::ImageIsTemporary);
    }

    let line = revision_line(&applied);
    finish(context, applied, waiting, line).await
}

fn render_tags(list: &TagList) -> String {
    let rows = list.images.iter().map(|row| {
        row![
            row.deployment,
            row.image,
            short(row.running.as_deref().unwrap_or_default()),
            short(row.latest.as_deref().unwrap_or_default()),
            upper(&row.state),
            row.reason.as_deref().unwrap_or_default()
        ]
    });

    let header = ["DEPLOYMENT", "IMAGE", "RUNNING", "LATEST", "STATE", "WHY"];
    table(&header, rows)
}

fn render_push(pushed: &ImagePush) -> String {
    let rows = pushed.nodes.iter().map(|(node, outcome)| match outcome {
        PushOutcome::Loaded => row![node, "LOADED", ""],
        PushOutcome::Present => row![node, "PRESENT", ""],
        PushOutcome::OtherPlatform(arch) => row![node, "OTHER PLATFORM", arch],
        PushOutcome::Failed(reason) => row![node, "FAILED", reason],
    });
    table(&["NODE", "RESULT", "WHY"], rows)
}

fn render(rows: &[ImageRow]) -> String {
    let rows = rows.iter().map(|row| {
        let (name, own) = match row.name.split_once('@') {
            Some((name, digest)) => (name, Some(digest)),
            None => (row.name.as_str(), None),
        };
        let listed = row
            .image
            .digests
            .iter()
            .find_map(|name| Some(name.split_once('@')?.1));
        let digest = own.or(listed).unwrap_or(&row.image.id);
        let used = row.last_used.map(|at| at.to_string());

        row![
            row.node,
            name,
            short(digest),
            format!("{} MB", row.image.size.div_ceil(1_000_000)),
            used.unwrap_or_default(),
            row.image.used_by.join(", ")
        ]
    });

    let header = ["NODE", "IMAGE", "DIGEST", "SIZE", "LAST USED", "USED BY"];
    table(&header, rows)
}
