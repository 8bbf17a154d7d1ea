//! Sends each node the layers of an image that it lacks, from this machine or from a node.

use jaco_client::Client;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::id::NodeName;
use jaco_core::images::layers::{ImageOffer, LayerPush, LayerSource};
use jaco_core::images::push::PushedImage;
use jaco_core::images::view::image::{ImagePush, PushOutcome};
use jaco_core::images::view::image_transfer::{ImageEvent, PushPlan};
use jaco_core::notice::Notice;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::push_progress::PushDisplay;
use crate::connection::{client, with_retries};
use crate::docker::PushOutput;
use crate::printer::Printer;
use crate::{Context, Failure, archive, docker, image_export};

/// Pushes an image of the local Docker to some nodes, or to all if `to` is empty.
pub(super) async fn from_local(
    context: &Context,
    name: &str,
    to: &[String],
    output: PushOutput,
) -> Result<ImagePush, Failure> {
    let offer = ImageOffer {
        to: to.iter().map(NodeName::new).collect(),
        ..ImageOffer::new(name, docker::inspect(name).await?)
    };
    push(context, &offer, None, output).await
}

/// Pushes an image from the node that has built it, or else from the local Docker.
pub(super) async fn push(
    context: &Context,
    offer: &ImageOffer,
    builder: Option<&NodeName>,
    output: PushOutput,
) -> Result<ImagePush, Failure> {
    let printer = context.printer;
    let sender = ImageSender {
        client: client(&context.global)?,
        printer,
        builder,
        output,
    };
    printer.note(&format!("Pushing {}", offer.name));

    let (plan, mut pushed) = sender.send(offer).await?;
    if let Some(second) = plan.second_offer(offer, &pushed) {
        printer.note("  retrying with all layers");
        let (_, retried) = sender.send(&second).await?;
        pushed.nodes.extend(retried.nodes);
    }

    report_failures(printer, offer, &pushed)?;
    Ok(pushed)
}

struct ImageSender<'a> {
    client: Client,
    printer: Printer,
    builder: Option<&'a NodeName>,
    output: PushOutput,
}

impl ImageSender<'_> {
    async fn send(&self, offer: &ImageOffer) -> Result<(PushPlan, ImagePush), Failure> {
        let is_tag = self.builder.is_some() || offer.image.has_tag(&offer.name);
        if is_tag {
            let plan = with_retries(|| self.client.offer_image(offer)).await?;
            let mut clean_up = JoinSet::new();
            let pushed = self.send_layers(offer, &plan, &mut clean_up).await;
            clean_up.join_all().await;
            return Ok((plan, pushed?));
        }

        Ok((PushPlan::default(), self.send_archive(offer).await?))
    }

    async fn send_layers(
        &self,
        offer: &ImageOffer,
        plan: &PushPlan,
        clean_up: &mut JoinSet<()>,
    ) -> Result<ImagePush, Failure> {
        let mut outcome = ImagePush {
            image: offer.name.clone(),
            nodes: plan.settled.clone(),
        };
        let Some(skipped) = plan.skipped() else {
            return Ok(outcome);
        };

        let (source, layers) = match self.builder {
            Some(node) => (
                LayerSource::Node(node.clone()),
                archive::produce(|_| Ok(())),
            ),
            None => {
                let (contents, layers) =
                    image_export::export(self.printer, offer, skipped, clean_up).await?;
                (LayerSource::Client(contents), layers)
            }
        };
        let to = plan.reused.keys().cloned().collect();
        let push = LayerPush {
            offer: ImageOffer {
                to,
                ..offer.clone()
            },
            skipped,
            source,
        };

        let mut display = PushDisplay::new(self.printer, self.output);
        let on_event = |event: &ImageEvent| {
            if let ImageEvent::Progress(nodes) = event {
                display.show_nodes(nodes, offer.image.diff_ids.len());
            }
        };
        let pushed = self
            .client
            .push_layers(&push, layers, plan.cached.clone(), on_event);
        outcome.nodes.extend(pushed.await?.nodes);
        Ok(outcome)
    }

    /// Sends the complete archive, for an image without a tag.
    async fn send_archive(&self, offer: &ImageOffer) -> Result<ImagePush, Failure> {
        let image = PushedImage {
            name: offer.name.clone(),
            id: offer.image.id.clone(),
            arch: offer.image.arch.clone(),
            to: offer.to.clone(),
        };
        let archive = docker::save(&offer.name)?;

        let display = Mutex::new(PushDisplay::new(self.printer, self.output));
        let on_chunk = move |bytes, _| display.lock().add_chunk(bytes);
        Ok(self.client.push_image(image, archive, on_chunk).await?)
    }
}

/// Prints a notice for each node that lacks the image, and fails if all do.
fn report_failures(
    printer: Printer,
    offer: &ImageOffer,
    pushed: &ImagePush,
) -> Result<(), Failure> {
    let name = &offer.name;
    let lacking: Vec<String> = pushed
        .nodes
        .iter()
        .filter_map(|(node, outcome)| match outcome {
            PushOutcome::OtherPlatform(other) => Some(format!("{node} has {other}")),
            PushOutcome::Failed(reason) => Some(format!("{node}: {reason}")),
            PushOutcome::Loaded | PushOutcome::Present => None,
        })
        .collect();

    if lacking.len() == pushed.nodes.len() {
        let message = format!(
            "no node accepted image {name}, built for {}: {}",
            offer.image.arch,
            lacking.join("; ")
        );
        return Err(Error::new(ErrorCode::DockerError, message).into());
    }

    for reason in lacking {
        printer.notice(&Notice::PushIncomplete {
            name: name.to_string(),
            reason: reason.to_string(),
        });
    }
    Ok(())
}
