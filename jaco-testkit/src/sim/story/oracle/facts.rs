//! The questions about a transcript that several rules ask.

use std::ops::Range;
use std::time::Duration;

use super::breach::{Objection, expect, given, seconds};
use crate::sim::story::script::action::{HostEvent, UserAction};
use crate::sim::story::script::checkout::{Checkout, FileEdit};
use crate::sim::story::script::words::{AppRole, ProjectFeature};
use crate::sim::story::transcript::{
    DatabaseFile, HistoryLine, ProcessRecord, SiteVisit, StepExit, StepRecord, Transcript,
};

/// The time after a fault of a host during which its effects are excused.
const RECOVERY_TIME: Duration = seconds(30);

impl StepRecord {
    pub(super) fn action(&self) -> UserAction {
        self.typed.action
    }

    pub(super) fn has_succeeded(&self) -> bool {
        self.exit == StepExit::Success
    }

    /// Returns true if the cluster has certainly accepted the command.
    pub(super) fn is_accepted(&self) -> bool {
        !matches!(self.exit, StepExit::Refused | StepExit::Unknown)
    }

    /// Returns true if the command has created a revision.
    pub(super) fn has_revised(&self) -> bool {
        self.output.revision > self.before.revision()
    }
}

impl HistoryLine {
    pub(super) fn is_from_git(&self) -> bool {
        self.by.starts_with("git:")
    }

    pub(super) fn is_automatic_update(&self) -> bool {
        self.is_from_git() || self.cause.starts_with("image update")
    }

    pub(super) fn is_automatic_rollback(&self) -> bool {
        self.by == "system" && self.cause.starts_with("rollback")
    }
}

impl Transcript {
    pub(super) fn has(&self, feature: ProjectFeature) -> bool {
        self.features.contains(&feature)
    }

    pub(super) fn migrates(&self) -> bool {
        self.has(ProjectFeature::PreStart) || self.has(ProjectFeature::MigrationJob)
    }

    /// Returns the steps that began before `at`, and may have had an effect.
    pub(super) fn steps_before(
        &self,
        at: Duration,
    ) -> impl DoubleEndedIterator<Item = &StepRecord> {
        self.steps
            .iter()
            .filter(move |step| step.began < at && step.exit != StepExit::Refused)
    }

    /// Returns the last such step with an action of some kind.
    pub(super) fn last(
        &self,
        at: Duration,
        is_kind: impl Fn(UserAction) -> bool,
    ) -> Option<&StepRecord> {
        self.steps_before(at).rfind(|step| is_kind(step.action()))
    }

    /// Returns true if a step of some kind ran at any time of a period.
    pub(super) fn happened(
        &self,
        period: Range<Duration>,
        is_kind: impl Fn(UserAction) -> bool,
    ) -> bool {
        self.steps_before(period.end)
            .any(|step| step.ended >= period.start && is_kind(step.action()))
    }

    /// Returns true if an action can change what runs in production.
    pub(super) fn is_change(&self, action: UserAction) -> bool {
        use UserAction::*;

        match action {
            Edit(FileEdit::Release(_)) => self.has(ProjectFeature::AutoUpdate),
            Commit | Host(_) | Promote | Scale(..) | Restart(_) | Stop(_) | Start(_) | Delete
            | SetSecret(_) | MoveVolume | CancelTransfer | Drain(_) | Undrain(_) | UpdateImage
            | ApplyVariables | Undelete => true,
            _ => {
                action.is_apply()
                    || action.goes_back()
                    || action.deploys_branch()
                    || action.replaces_data()
            }
        }
    }

    /// Returns true if no other change, fault or automatic update has met a step while it ran.
    pub(super) fn ran_alone(&self, step: &StepRecord) -> bool {
        let is_rival = |other: &StepRecord| {
            other.number != step.number
                && other.ended >= step.began
                && self.is_change(other.action())
        };
        !self.steps_before(step.after.site.at).any(is_rival) && self.is_undisturbed(step, step)
    }

    /// Returns the last change before a `settle`, if nothing has interfered since it began.
    pub(super) fn undisturbed_change(&self, settled: &StepRecord) -> Option<&StepRecord> {
        self.last(settled.ended, |action| self.is_change(action))
            .filter(|change| change.is_accepted() && self.is_undisturbed(change, settled))
    }

    fn is_undisturbed(&self, step: &StepRecord, until: &StepRecord) -> bool {
        let causes_update = step.action().deploys_branch()
            || matches!(step.action(), UserAction::Commit | UserAction::Edit(_));
        let is_updated = until
            .after
            .history
            .iter()
            .any(|line| line.at >= step.began && line.is_automatic_update());

        self.is_calm(step.began..until.after.site.at) && (causes_update || !is_updated)
    }

    /// Returns true if all hosts were up and in service during a period, and shortly before it.
    pub(super) fn is_calm(&self, period: Range<Duration>) -> bool {
        let start = period.start.saturating_sub(RECOVERY_TIME);

        self.steps_before(period.end).all(|step| {
            let remedy = match step.action() {
                UserAction::Host(HostEvent::PowerOff(_)) => UserAction::Host(HostEvent::PowerOn),
                UserAction::Drain(host) => UserAction::Undrain(host),
                UserAction::Host(_) => return step.ended < start,
                _ => return true,
            };
            self.happened(step.began..start, |action| action == remedy)
        })
    }

    /// Returns all containers that have run a program in production.
    pub(super) fn all(&self, role: AppRole) -> impl DoubleEndedIterator<Item = &ProcessRecord> {
        self.processes
            .iter()
            .filter(move |process| process.role == role && !process.is_preview)
    }

    pub(super) fn running(
        &self,
        role: AppRole,
        at: Duration,
    ) -> impl Iterator<Item = &ProcessRecord> {
        self.all(role).filter(move |process| process.runs_at(at))
    }

    pub(super) fn count(&self, role: AppRole, at: Duration) -> u32 {
        self.running(role, at).count() as u32
    }

    /// Returns the number of replicas of each server.
    pub(super) fn counts(&self, at: Duration) -> [u32; AppRole::SERVERS.len()] {
        AppRole::SERVERS.map(|role| self.count(role, at))
    }

    /// Returns the number of replicas that the files give a server.
    pub(super) fn declared(&self, role: AppRole, files: &Checkout) -> u32 {
        match role {
            AppRole::Web => files.replicas,
            AppRole::Worker if self.has(ProjectFeature::SharedVolume) => 2,
            AppRole::Worker => self.has(ProjectFeature::Worker).into(),
            AppRole::Api => self.has(ProjectFeature::Api).into(),
            AppRole::Db => self.has(ProjectFeature::Database).into(),
            AppRole::Member => 3 * u32::from(self.has(ProjectFeature::Quorum)),
            AppRole::Migrate | AppRole::Verify | AppRole::Report => 0,
        }
    }

    pub(super) fn visits(
        &self,
        period: Range<Duration>,
    ) -> impl DoubleEndedIterator<Item = &SiteVisit> {
        self.visits
            .iter()
            .filter(move |visit| period.contains(&visit.at))
    }

    /// Returns the database as its last write before `at` has left it.
    pub(super) fn data(&self, at: Duration) -> Option<DatabaseFile> {
        self.writes
            .iter()
            .rfind(|write| write.at <= at)
            .map(|write| write.left)
    }

    /// Returns the release that a step deploys, unless it keeps the image that the tag once had.
    pub(super) fn requested_release(&self, step: &StepRecord) -> Option<u32> {
        let names_release = match step.action() {
            UserAction::ApplyPull | UserAction::UpdateImage => true,
            UserAction::Edit(FileEdit::Release(_)) => self.has(ProjectFeature::AutoUpdate),
            UserAction::Apply => {
                !self.has(ProjectFeature::MovingTag) || step.before.status.is_empty()
            }
            action => action == UserAction::Commit || action.deploys_branch(),
        };
        names_release.then_some(step.files.release.number)
    }

    /// Returns true if `value` is that of the cluster's variable at some time of a period.
    pub(super) fn is_variable(&self, value: Option<usize>, period: Range<Duration>) -> bool {
        for step in self.steps_before(period.end).rev() {
            let written = match step.action() {
                UserAction::SetVariable => Some(step.number),
                UserAction::RemoveVariable => None,
                _ => continue,
            };
            if written == value || step.has_succeeded() && step.ended <= period.start {
                return written == value;
            }
        }
        value.is_none()
    }

    /// Returns true if a person has stopped a server, and may not have started it since.
    pub(super) fn may_be_stopped(&self, role: AppRole, at: Duration) -> bool {
        let Some(stop) = self.last(at, |action| action.stops(role)) else {
            return false;
        };

        let is_start = |step: &StepRecord| match step.action() {
            // If a failing apply has ended the stop, its rollback restores it.
            UserAction::Start(target) => {
                target.is_none_or(|target| target == role)
                    && (step.has_revised() || step.before.is_sound())
            }
            action => action.is_apply() && step.output.has_waited && !step.output.is_held,
        };
        !self.steps_before(at).any(|step| {
            step.began > stop.ended
                && step.ended <= at
                && step.has_succeeded()
                && is_start(step)
                && !self.happened(step.began..at, UserAction::goes_back)
        })
    }

    pub(super) fn may_have_stopped_server(&self, at: Duration) -> bool {
        AppRole::SERVERS
            .into_iter()
            .any(|role| self.may_be_stopped(role, at))
    }

    /// Returns true if a step began on a working deployment with nothing else in progress.
    pub(super) fn began_soundly(&self, step: &StepRecord) -> bool {
        let has_sound_code = self
            .running(AppRole::Web, step.began)
            .all(|web| web.release.is_some_and(|release| release.quality.works()));
        let is_pending =
            |other: &StepRecord| other.ended > step.began && self.is_change(other.action());

        step.before.is_sound()
            && has_sound_code
            && self.count(AppRole::Migrate, step.began) == 0
            && !self.steps_before(step.began).any(is_pending)
    }

    /// Returns true if nothing in the files of a step, its image or the data can fail a deploy.
    pub(super) fn is_deployable(&self, step: &StepRecord) -> bool {
        let has_image = !self.has(ProjectFeature::Build)
            || self
                .last(step.began, |action| action == UserAction::PushImage)
                .is_some_and(|push| {
                    push.has_succeeded() && push.files.release == step.files.release
                });
        let release = self.requested_release(step).or(step.before.site.release());
        let fits_schema = self
            .data(step.began)
            .is_none_or(|data| Some(data.schema) <= release);

        let has_data_there = step.files.constraint.is_none_or(|host| {
            self.running(AppRole::Db, step.began)
                .any(|database| database.host == format!("n{host}"))
        });

        step.files.works() && has_image && fits_schema && has_data_there
    }

    /// Returns true if no earlier commit or image was still on its way when a deploy began.
    pub(super) fn is_only_update(&self, deploy: &StepRecord, until: &StepRecord) -> bool {
        let updates = until
            .after
            .history
            .iter()
            .filter(|line| line.at > deploy.began && line.is_automatic_update());
        let is_by_hand = deploy.action().is_apply() || deploy.action() == UserAction::UpdateImage;

        updates.count() <= usize::from(!is_by_hand)
    }

    /// Returns the release, the setting and the variable of the newest replica of `web`.
    pub(super) fn version(&self, at: Duration) -> Option<impl PartialEq + use<>> {
        let web = self.running(AppRole::Web, at).last()?;
        Some((web.release, web.setting, web.variable))
    }

    /// Returns true if the source certainly follows its branch during a period.
    pub(super) fn follows_branch(&self, period: Range<Duration>) -> bool {
        let is_ended = |action| {
            matches!(
                action,
                UserAction::RemoveSource | UserAction::RevokeSourceToken
            )
        };
        let pauses = |action: UserAction| {
            action.goes_back() || matches!(action, UserAction::PauseSource | UserAction::Delete)
        };
        let resumed_at = self
            .last(period.start, |action| action == UserAction::ResumeSource)
            .filter(|resume| resume.has_succeeded())
            .map_or(Duration::ZERO, |resume| resume.began);

        self.has(ProjectFeature::Source)
            && self.last(period.end, is_ended).is_none()
            && !self.happened(resumed_at..period.end, pauses)
            && !self.may_await_approval(period.end)
    }

    /// Returns true if the source may hold a commit, because a service would lose a variable.
    pub(super) fn may_await_approval(&self, at: Duration) -> bool {
        self.has(ProjectFeature::Source)
            && self
                .last(at, |action| action == UserAction::RemoveVariable)
                .is_some()
    }

    /// Returns true if a person may have gone back to other files, which holds image updates until
    /// the next apply that succeeds.
    pub(super) fn may_hold_updates(&self, at: Duration) -> bool {
        let Some(rollback) = self.last(at, UserAction::goes_back) else {
            return false;
        };
        let is_edited = self.last(rollback.began, |action| {
            action == UserAction::SetVariable
                || matches!(action, UserAction::Edit(edit) if !matches!(edit, FileEdit::Release(_)))
        });

        (is_edited.is_some()
            || self
                .last(at, |action| action == UserAction::RestoreDeployment)
                .is_some())
            && !self.steps_before(at).any(|step| {
                step.ended >= rollback.after.site.at
                    && step.action().is_apply()
                    && step.files.works()
            })
    }

    /// Returns the size that a person has chosen, if a commit leaves that of the files as it was.
    fn kept_scale(&self, role: AppRole, deploy: &StepRecord) -> Option<u32> {
        given(matches!(
            deploy.action(),
            UserAction::Commit | UserAction::ResumeSource
        ))?;

        self.steps_before(deploy.began)
            .rev()
            .find_map(|step| match step.action() {
                UserAction::Scale(scaled, count @ 1..) if scaled == role => {
                    let is_same =
                        self.declared(role, &step.files) == self.declared(role, &deploy.files);
                    is_same.then_some(count)
                }
                _ => None,
            })
    }

    /// Returns the first difference between the servers that run and the files of a step.
    pub(super) fn difference(&self, step: &StepRecord, at: Duration) -> Objection {
        let release = self.requested_release(step);

        AppRole::SERVERS.into_iter().find_map(|role| {
            let of_process = self.running(role, at).find_map(|process| {
                given(process.setting.is_some())?;
                let has_setting = process.setting == Some(step.files.setting);
                let has_release = release
                    .zip(process.release_number())
                    .is_none_or(|(wanted, actual)| wanted == actual);
                let has_variable = role == AppRole::Member
                    || !self.has(ProjectFeature::Variables)
                    || step.action() == UserAction::AddSource
                    || self.is_variable(process.variable, step.began..at);

                expect(
                    has_setting && has_release,
                    "a deploy is done, but another version runs",
                )
                .or(expect(
                    has_variable,
                    "a deploy is done, but a variable has another value",
                ))
            });

            // After a command has ended, a replica may begin to move to an emptier node.
            let counted_at = if step.output.has_waited && at == step.after.site.at {
                step.ended
            } else {
                at
            };
            of_process.or(expect(
                [at, counted_at]
                    .map(|at| self.count(role, at))
                    .contains(&self.declared(role, &step.files))
                    || Some(self.count(role, at)) == self.kept_scale(role, step)
                    || self
                        .all(role)
                        .rfind(|process| process.began <= at)
                        .is_some_and(|newest| newest.exit.is_some()),
                "a deploy is done, but with another number of replicas",
            ))
        })
    }
}
