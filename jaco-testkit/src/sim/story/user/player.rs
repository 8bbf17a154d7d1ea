//! Takes the steps of a story on a new cluster, and records each.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::RwLock;
use tokio::time::{Instant, sleep};

use super::session::UserSession;
use super::{hosts, survey};
use crate::sim::checks::rule::Broken;
use crate::sim::cluster::SimCluster;
use crate::sim::operator::client::Operator;
use crate::sim::runner;
use crate::sim::story::app::clients;
use crate::sim::story::app::files::AppFiles;
use crate::sim::story::app::files::EXTERNAL_VOLUME;
use crate::sim::story::app::state::StoryApp;
use crate::sim::story::script::action::UserAction;
use crate::sim::story::script::checkout::{Checkout, FileEdit};
use crate::sim::story::script::text::{Story, StoryStep};
use crate::sim::story::script::words::{AppRole, ProjectFeature};
use crate::sim::story::transcript::{StepExit, StepOutput, StepRecord, Survey, Transcript};
use crate::sim::world::dice::Dice;

/// The time for a change to reach the ingress of every node.
const SPREAD_TIME: Duration = Duration::from_millis(200);
/// The time without a new or ended container after which the cluster counts as settled. It exceeds
/// the interval of the source, and the drain of a replica.
const QUIET_TIME: Duration = Duration::from_secs(8);
/// The time for the next check of a watched tag.
const UPDATE_TIME: Duration = Duration::from_secs(75);
/// The time for a change to end, for a host to be replaced, or for an outage to be notified.
const TROUBLE_TIME: Duration = Duration::from_secs(80);
/// The time for a change without progress to be reported. Only the end of a story waits for it.
const STALL_TIME: Duration = Duration::from_secs(400);

struct StoryPlayer {
    story: Story,
    operator: Operator,
    app: Arc<StoryApp>,
    checkout: Mutex<Checkout>,
    /// The time by which the cluster must have noticed the newest image.
    update_due: Mutex<Instant>,
    /// Each command in the background holds this for reading.
    background: Arc<RwLock<()>>,
}

/// Plays a story. `schedule` seeds the order of tasks and all delays.
pub(crate) fn play(story: &Story, schedule: u64) -> Transcript {
    let played = runner::run(|| {
        let app = Arc::new(StoryApp::new(story.features.clone()));
        let cluster = SimCluster::new(Dice::new(schedule), 3, Some(Arc::clone(&app) as _));
        let player = Arc::new(StoryPlayer {
            story: story.clone(),
            operator: Operator::new(Arc::clone(&cluster), Vec::new()),
            app,
            checkout: Mutex::new(Checkout::NEW),
            update_due: Mutex::new(Instant::now()),
            background: Arc::default(),
        });
        (cluster, player.run())
    });

    played.unwrap_or_else(|broken| Transcript {
        crash: Some(broken),
        ..Transcript::default()
    })
}

impl StoryPlayer {
    async fn run(self: Arc<Self>) -> Result<Transcript, Broken> {
        let cluster = &self.operator.cluster;
        self.operator
            .form_members()
            .await
            .map_err(|error| error.message)?;
        hosts::publish(cluster, &self.files().database_image());
        if self
            .story
            .features
            .contains(&ProjectFeature::ExternalVolume)
        {
            for host in &cluster.hosts {
                host.machine
                    .runtime
                    .volumes
                    .set_data(EXTERNAL_VOLUME, Vec::new());
            }
        }
        cluster
            .outside
            .start(clients::run(Arc::clone(cluster), Arc::clone(&self.app)));

        let mut steps = self.story.setup();
        let setup = steps.len();
        steps.extend(&self.story.steps);
        steps.push(UserAction::Settle.into());
        steps.dedup_by(|later, earlier| later == earlier && later.action == UserAction::Settle);

        for (number, &step) in steps.iter().enumerate() {
            if step.is_background {
                let running = Arc::clone(&self.background).read_owned().await;
                let player = Arc::clone(&self);
                cluster.outside.start(async move {
                    player.take(number, step).await;
                    drop(running);
                });
                sleep(3 * SPREAD_TIME).await;
            } else {
                self.take(number, step).await;
            }
        }
        if self.await_stall_report().await {
            self.take(steps.len(), UserAction::Settle.into()).await;
        }

        let mut transcript = self.app.lock().transcript.clone();
        transcript.steps.sort_by_key(|step| step.number);
        for step in &mut transcript.steps[..setup] {
            step.is_setup = true;
        }
        Ok(transcript)
    }

    async fn take(&self, number: usize, step: StoryStep) {
        if let UserAction::Edit(edit) = step.action {
            self.checkout.lock().edit(edit);
        }
        let branch = self.app.lock().commits.last().copied();
        let files = branch
            .filter(|_| step.action.deploys_branch())
            .unwrap_or(self.files().checkout);

        // Without the pause, the survey and the effect of the step would have the same time.
        let before = self.survey().await;
        sleep(Duration::from_millis(1)).await;

        let (exit, output) = self.perform(number, step).await;
        let ended = self.app.lock().now();
        if step.action != UserAction::Settle {
            sleep(SPREAD_TIME).await;
        }
        let after = self.survey().await;

        self.app.lock().transcript.steps.push(StepRecord {
            number,
            typed: step,
            is_setup: false,
            files,
            began: before.site.at,
            ended,
            exit,
            output,
            before,
            after,
        });
    }

    async fn perform(&self, number: usize, step: StoryStep) -> (StepExit, StepOutput) {
        let cluster = &self.operator.cluster;
        let files = self.files();
        let mut output = StepOutput::default();

        match step.action {
            UserAction::Sleep(seconds) => sleep(Duration::from_secs(seconds.into())).await,
            UserAction::Settle => self.settle().await,
            UserAction::Edit(FileEdit::Release(_)) => {
                hosts::build(cluster, &self.app, &files).await;
                if files.features.contains(&ProjectFeature::AutoUpdate)
                    && files.checkout.release.number > 1
                {
                    *self.update_due.lock() = Instant::now() + UPDATE_TIME;
                }
            }
            UserAction::Edit(FileEdit::DatabaseImage) => {
                hosts::publish(cluster, &files.database_image());
            }
            UserAction::Edit(_) => {}
            UserAction::Commit => self.app.lock().commits.push(files.checkout),
            UserAction::Host(event) => output = hosts::cause(cluster, &self.app, event).await,
            _ => {
                let mut session = UserSession {
                    operator: &self.operator,
                    step,
                    number,
                    files,
                    output,
                };
                let result = session.run().await;
                output = session.output;
                if let Err(failure) = result {
                    output.error = failure.message;
                    return (failure.exit, output);
                }
            }
        }
        (StepExit::Success, output)
    }

    /// Waits until the cluster is quiet, or has been in trouble for long enough to report it.
    async fn settle(&self) {
        drop(self.background.write().await);
        if self.is_still_settled() {
            return;
        }

        let update_due = *self.update_due.lock();
        tokio::time::sleep_until(update_due).await;

        let began_at = Instant::now();
        sleep(QUIET_TIME).await;
        while began_at.elapsed() < TROUBLE_TIME && !self.is_quiet(&self.survey().await) {
            sleep(Duration::from_secs(3)).await;
        }
    }

    /// Returns true if the commands since the last `settle` were refused, and created no revision.
    fn is_still_settled(&self) -> bool {
        let app = self.app.lock();
        let last = app.transcript.steps.iter().rfind(|step| {
            step.exit != StepExit::Refused || step.before.revision() != step.after.revision()
        });
        last.is_some_and(|step| step.typed.action == UserAction::Settle)
    }

    fn is_quiet(&self, survey: &Survey) -> bool {
        let app = self.app.lock();
        let is_stopped = survey.is_active() && survey.site.answers.is_empty();
        let is_outage_pending = survey.site.is_down() && !is_stopped;
        let is_loss_pending = !survey.hosts_off.is_empty() && survey.inbox.open.is_empty();

        app.now() >= app.changed_at + QUIET_TIME
            && app.find(AppRole::Migrate, false).is_none()
            && !survey.is_changing()
            && !is_outage_pending
            && !is_loss_pending
    }

    /// Waits while a change is in progress that `doctor` does not report. Returns true if one was.
    async fn await_stall_report(&self) -> bool {
        let began_at = Instant::now();

        while began_at.elapsed() < STALL_TIME {
            let survey = self.survey().await;
            if !survey.is_changing() || !survey.findings.is_empty() || !survey.hosts_off.is_empty()
            {
                break;
            }
            sleep(Duration::from_secs(20)).await;
        }
        !began_at.elapsed().is_zero()
    }

    async fn survey(&self) -> Survey {
        survey::take(&self.operator.cluster, &self.app).await
    }

    fn files(&self) -> AppFiles<'_> {
        AppFiles {
            features: &self.story.features,
            checkout: *self.checkout.lock(),
        }
    }
}
