//! Builds the images of a commit as `--on` does, and keeps the output with the commit.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::Poll;
use std::time::Duration;

use async_trait::async_trait;

use super::attempt::{CommitAttempt, PollHost, SourceAccess, interrupted};
use crate::cluster::builds::{BuildTrace, BuiltImage};
use crate::cluster::commit_log::{CommitNews, CommitStage};
use crate::cluster::queries::commit_log::keep_end;
use crate::cluster::sources::SourceRecord;
use crate::deployments::sources::builds::CommitBuild;
use crate::error::{Error, ErrorCode};
use crate::id::NodeName;
use crate::images::layers::{ImageOffer, LayerPush, LayerSource};
use crate::images::push::Part;
use crate::images::view::image::PushOutcome;
use crate::images::view::image_transfer::ImageEvent;
use crate::ports::container_runtime::ImageEvents;
use crate::ports::control_plane::Parts;
use crate::use_cases::offload::Offload;

/// The interval at which output is recorded, and a cancelled build is noticed.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum length of a recorded line, in characters.
const MAX_LINE: usize = 500;

/// The build of one image.
struct RunningBuild<'a, E> {
    attempt: &'a CommitAttempt<'a, E>,
    build: &'a CommitBuild,
    /// The lines that are not recorded yet.
    output: Mutex<Vec<String>>,
    trace: OnceLock<BuildTrace>,
}

/// The upload of a push whose layers come from a node.
struct NoParts;

/// Builds the images that have changed, one after the other, and sends them to the nodes.
pub(super) async fn build_all(attempt: &mut CommitAttempt<'_, impl Offload>) -> Result<(), Error> {
    let access = attempt.access;
    let record = access.poll.record();
    let host = access
        .host
        .ok_or_else(|| Error::invalid("build", "this daemon cannot build"))?;

    let mut builds = attempt.builds.clone();
    require_builder(access, &builds[0].request.node).await?;
    attempt
        .reach(CommitStage::Building { step: record.step })
        .await?;

    for build in builds
        .iter_mut()
        .filter(|build| build.reused(record.is_forced).is_none())
    {
        let running = RunningBuild {
            attempt,
            build,
            output: Mutex::default(),
            trace: OnceLock::new(),
        };
        let built = first(running.run(), running.supervise(host)).await;
        running.record_output().await?;

        let image = built?;
        let news = CommitNews::Built(build.request.service.to_string(), image.clone());
        access.report(&*attempt.files, news).await?;
        build.unchanged = Some(image);
    }

    attempt.builds = builds;
    Ok(())
}

/// Fails with an error that the next poll retries if the builder or its engine does not answer.
async fn require_builder(
    access: &SourceAccess<'_, impl Offload>,
    node: &NodeName,
) -> Result<(), Error> {
    let answer = async { access.plane.node_api(node)?.images(false).await };

    answer.await.map(drop).map_err(|_| {
        let message = format!(
            "the builder {node} does not answer; `jaco source add` with --build-on names another"
        );
        Error::new(ErrorCode::QuorumLost, message)
    })
}

impl<E: Offload> RunningBuild<'_, E> {
    async fn run(&self) -> Result<BuiltImage, Error> {
        let CommitAttempt {
            access,
            files,
            caller,
            ..
        } = self.attempt;
        let request = &self.build.request;
        self.print(&format!("Building {} on {}", request.service, request.node));

        let context = access
            .git
            .pack(Arc::clone(files), self.build.context.clone())
            .ok_or_else(|| Error::invalid("build", "this git client cannot pack a context"))?;
        let offer = match access
            .plane
            .build_image(caller, request, context, self)
            .await
        {
            Ok(offer) => offer,
            Err(error) => return Err(self.explain(error).await),
        };

        let build = self.build.clone();
        let files = Arc::clone(files);
        let name = offer.name.clone();
        let trace = self.trace.get().cloned();
        let image = access
            .executor
            .offload(move || build.result(&*files, name, trace))
            .await?;

        if image.name != offer.name {
            self.print(&format!(
                "The inputs are unchanged, so {} stays",
                image.name
            ));
        } else if let Some(second) = self.push(&offer).await? {
            self.push(&second).await?;
        }
        Ok(image)
    }

    async fn explain(&self, error: Error) -> Error {
        let request = &self.build.request;
        if error.code != ErrorCode::DockerError {
            return error;
        }

        let reason = self.attempt.redact(&error.message);
        self.print(&reason);
        let lost = require_builder(self.attempt.access, &request.node)
            .await
            .err();
        lost.unwrap_or_else(|| {
            let message = format!(
                "the build of {} failed on {reason:.700}; see `jaco source logs {}`",
                request.service, request.deployment
            );
            Error::invalid("build", message)
        })
    }

    /// Sends the image to the other nodes. Returns the offer for those that need all its layers.
    async fn push(&self, offer: &ImageOffer) -> Result<Option<ImageOffer>, Error> {
        let CommitAttempt { access, caller, .. } = self.attempt;
        let plan = access.plane.plan_push(caller, offer).await?;
        let Some(skipped) = plan.skipped() else {
            return Ok(None);
        };

        let push = LayerPush {
            offer: offer.clone(),
            skipped,
            source: LayerSource::Node(self.build.request.node.clone()),
        };
        let pushed = access
            .plane
            .push_layers(caller, push, Box::new(NoParts), self)
            .await?;

        // Such a node gets the image from a peer when it needs it.
        for (node, outcome) in &pushed.nodes {
            if let PushOutcome::Failed(reason) = outcome {
                self.print(&format!("failed to send the image to {node}: {reason}"));
            }
        }
        Ok(plan.second_offer(offer, &pushed))
    }

    /// Records the output until an operator, a new commit or a new leader cancels the build.
    async fn supervise(&self, host: &dyn PollHost) -> Result<BuiltImage, Error> {
        let SourceAccess { plane, poll, .. } = *self.attempt.access;
        let mut unchecked = Duration::ZERO;

        loop {
            host.sleep(REPORT_INTERVAL).await;
            self.record_output().await?;

            let record = SourceRecord::find(&*plane.state(false).await?, poll.deployment())?;
            if record.step != poll.record().step || !plane.consensus().is_leader() {
                return Err(interrupted());
            }

            unchecked += REPORT_INTERVAL;
            if unchecked >= record.source.every {
                unchecked = Duration::ZERO;
                if self.is_overtaken().await {
                    return Err(interrupted());
                }
            }
        }
    }

    async fn is_overtaken(&self) -> bool {
        let CommitAttempt { access, files, .. } = self.attempt;
        let head = access
            .git
            .head(access.poll.source(), access.credential.as_deref());

        access.poll.yields_to_new_commits() && head.await.is_ok_and(|head| head != files.id())
    }

    async fn record_output(&self) -> Result<(), Error> {
        let lines = std::mem::take(&mut *self.lines());
        if lines.is_empty() {
            return Ok(());
        }

        self.attempt
            .access
            .report(&*self.attempt.files, CommitNews::Printed(lines))
            .await
    }

    fn print(&self, line: &str) {
        let mut lines = self.lines();

        lines.push(format!("{:.MAX_LINE$}", self.attempt.redact(line)));
        keep_end(&mut lines);
    }

    fn lines(&self) -> MutexGuard<'_, Vec<String>> {
        self.output.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[async_trait]
impl<E: Offload> ImageEvents for RunningBuild<'_, E> {
    async fn send(&self, event: ImageEvent) {
        if let ImageEvent::Output(line) = event {
            self.print(&line);
        }
    }

    async fn trace(&self, trace: BuildTrace) {
        self.trace.get_or_init(|| trace);
    }
}

#[async_trait]
impl Parts for NoParts {
    async fn next(&mut self) -> Option<Result<Part, String>> {
        None
    }
}

/// Returns the result of the future that ends first, and drops the other.
async fn first<T>(one: impl Future<Output = T>, other: impl Future<Output = T>) -> T {
    let mut one = pin!(one);
    let mut other = pin!(other);

    poll_fn(|context| match one.as_mut().poll(context) {
        Poll::Pending => other.as_mut().poll(context),
        ready @ Poll::Ready(_) => ready,
    })
    .await
}
