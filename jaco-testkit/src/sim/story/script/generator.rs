//! Generates the story of a seed.
//!
//! A story draws its commands from a few subjects only. With all subjects in every story, three
//! particular commands would almost never meet.

use clap::ValueEnum;

use super::action::{HostEvent, UserAction};
use super::checkout::FileEdit;
use super::text::{Story, StoryStep};
use super::words::{AppRole, FeatureSet, ProjectFeature, Quality, StorySecret, StoryToken};
use crate::sim::world::dice::Dice;

/// A function that draws the next actions of one subject.
type StorySubject = fn(&StoryWriter) -> Vec<UserAction>;

struct StoryWriter {
    dice: Dice,
    features: FeatureSet,
    has_team: bool,
}

/// Returns the story of a seed.
pub fn generate(seed: u64) -> Story {
    let dice = Dice::new(seed);
    let mut features = FeatureSet::new();
    for &feature in ProjectFeature::value_variants() {
        if feature.fits(&features) && dice.below(100) < percentage(feature) {
            features.insert(feature);
        }
    }

    let writer = StoryWriter {
        has_team: dice.one_in(5),
        dice,
        features,
    };
    Story {
        steps: writer.steps(),
        features: writer.features,
    }
}

/// Returns the share of the projects that have a feature, among those that it fits.
fn percentage(feature: ProjectFeature) -> usize {
    use ProjectFeature::*;

    match feature {
        Database | PreStart | MigrationJob | Backup | OnUpdate | AutoUpdate => 65,
        Healthcheck | PromoteAfter | ExternalVolume => 50,
        Worker | Verify | Canary | TimedCanary | Secret | Variables | StrictSchema
        | LocalPasswords => 30,
        Login | Source | MovingTag | SharedVolume => 20,
        Standby | Schedule | Previews | Api => 14,
        StopFirst | PauseOnFailure | Build | ProjectPath | Unnamed | HostPath => 10,
        HostFile | Quorum | NoStore => 5,
    }
}

impl StoryWriter {
    fn steps(&self) -> Vec<StoryStep> {
        let dice = &self.dice;
        let available = self.subjects();
        let subjects: Vec<_> = (0..2 + dice.below(2))
            .map(|_| *dice.pick(&available))
            .collect();

        let mut steps = Vec::new();
        for round in 0..3 + dice.below(3) {
            // Most faults need a command that meets an update, or follows one.
            if dice.below(100) < if round == 0 { 75 } else { 35 } {
                steps.extend(self.episode(&self.release(), dice.one_in(2)));
            }
            steps.extend(self.episode(&dice.pick(&subjects)(self), dice.one_in(4)));
        }

        let mut steps: Vec<_> = steps.into_iter().map(|step| self.vary(step)).collect();
        self.add_rehearsal(&mut steps);
        if dice.one_in(25) {
            let recovery = UserAction::Host(HostEvent::Recover(self.one_to_three()));
            steps.extend(self.episode(&[recovery], false));
            steps.extend(self.episode(&self.release(), false));
        }

        // A source deploys images and variables by itself.
        if !self.has(ProjectFeature::Source) {
            self.deploy_without_files(&mut steps);
        }
        if dice.one_in(6) {
            self.add_undelete(&mut steps);
        }
        steps
    }

    /// Replaces some applies with the command that deploys only the image or the variables.
    fn deploy_without_files(&self, steps: &mut [StoryStep]) {
        use UserAction::*;

        let mut previous = Settle;
        for step in steps {
            step.action = match previous {
                _ if !step.action.is_apply() => step.action,
                Edit(FileEdit::Release(_)) if self.dice.one_in(6) => UpdateImage,
                SetVariable | RemoveVariable if self.dice.one_in(2) => ApplyVariables,
                _ => step.action,
            };
            previous = step.action;
        }
    }

    /// Deletes the deployment after one of the pauses, and brings it back.
    fn add_undelete(&self, steps: &mut Vec<StoryStep>) {
        use UserAction::*;

        let pauses: Vec<usize> = (0..steps.len())
            .filter(|position| matches!(steps[*position].action, Settle | Sleep(_)))
            .collect();
        let rest = steps.split_off(self.dice.pick(&pauses) + 1);

        let episode = self.episode(&self.for_a_while(Delete, Undelete), self.dice.one_in(4));
        steps.extend(episode.into_iter().map(|step| self.vary(step)));
        steps.extend(rest);
    }

    /// Rehearses one release. The programs could not distinguish the copy from a preview.
    fn add_rehearsal(&self, steps: &mut Vec<StoryStep>) {
        let releases: Vec<usize> = (0..steps.len())
            .filter(|position| {
                matches!(
                    steps[*position].action,
                    UserAction::Edit(FileEdit::Release(_))
                )
            })
            .collect();
        if releases.is_empty() || self.has(ProjectFeature::Previews) || !self.dice.one_in(10) {
            return;
        }

        let mut step = self.step(UserAction::Rehearse);
        step.is_background = self.dice.one_in(2);
        steps.insert(self.dice.pick(&releases) + 1, step);
    }

    /// Gives some commands a flag that they usually lack.
    fn vary(&self, mut step: StoryStep) -> StoryStep {
        use UserAction::*;

        match step.action {
            Promote if self.dice.one_in(6) => step.action = PromoteStale,
            Rollback | Abort | Scale(..) | Restart(_) | Stop(_) | Start(_) | SetSecret(_)
            | Undelete => {
                step.waits = self.dice.one_in(3);
            }
            _ => {}
        }
        step
    }

    /// Returns the steps of some actions. With `overlaps`, the story continues during the last one.
    fn episode(&self, actions: &[UserAction], overlaps: bool) -> Vec<StoryStep> {
        let mut steps: Vec<_> = actions.iter().map(|action| self.step(*action)).collect();
        let mut last = steps.pop().expect("each subject has an action");
        let is_command = last.action.call().is_some();

        // Enough repetitions to exceed what JACO keeps of a history.
        if is_command && self.dice.one_in(20) {
            steps.extend(vec![last; 5 + self.dice.below(7)]);
        }

        last.is_background = overlaps && is_command;
        let pause = if overlaps {
            UserAction::Sleep(*self.dice.pick(&[0, 1, 2, 3, 4, 6, 9, 13]))
        } else {
            UserAction::Settle
        };
        steps.extend([last, pause.into()]);
        steps
    }

    fn step(&self, action: UserAction) -> StoryStep {
        let mut step = StoryStep::from(action);
        step.waits = action.is_apply() && !self.dice.one_in(10);
        if self.has_team && action.call().is_some() && self.dice.one_in(2) {
            step.token = *self.dice.pick(StoryToken::value_variants());
        }
        step
    }

    /// Returns the subjects that apply to the project, as often as they should be chosen.
    fn subjects(&self) -> Vec<StorySubject> {
        use ProjectFeature::*;

        let weights: [(StorySubject, bool, usize); 18] = [
            (Self::release, true, 2),
            (Self::edit, true, 2),
            (Self::go_back, true, 3),
            (Self::go_back, self.has(OnUpdate), 3),
            (Self::operate, true, 3),
            (Self::stop, true, 3 + 6 * self.count(HostPath)),
            (Self::disturb, true, 2),
            (Self::steer_canary, self.has(Canary), 5),
            (Self::rotate_secret, self.has(Secret) || self.has(Login), 5),
            (Self::change_variable, self.has(Variables), 4),
            (
                Self::protect,
                !self.has(Source),
                2 + 5 * self.count(LocalPasswords),
            ),
            (Self::steer_source, self.has(Source), 6),
            (Self::preview, self.has(Previews), 12),
            (
                Self::handle_volume,
                self.has(Database),
                1 + 2 * self.count(Backup),
            ),
            (|_| vec![UserAction::RunNow], self.has(Schedule), 6),
            (Self::use_token, self.has_team, 6),
            (Self::settle_bind, self.has(ProjectPath), 10),
            (
                Self::disturb,
                self.has(Standby) || self.has(Build) || self.has(HostFile),
                6,
            ),
        ];

        weights
            .into_iter()
            .filter(|(_, applies, _)| *applies)
            .flat_map(|(subject, _, weight)| vec![subject; weight])
            .collect()
    }

    fn release(&self) -> Vec<UserAction> {
        use ProjectFeature::*;

        let quality = if self.dice.one_in(2) {
            Quality::Good
        } else {
            self.choose(&[
                (Quality::SlowMigration, 4 * self.migrations()),
                (Quality::FailingMigration, 5 * self.migrations()),
                (Quality::HangingMigration, self.migrations()),
                (Quality::CrashingWeb, 3),
                (Quality::FailingWeb, 2),
                (Quality::CrashingWorker, 2 * self.count(Worker)),
                (Quality::FailingApi, 3 * self.count(Api)),
                (Quality::FailingVerify, 4 * self.count(Verify)),
                (
                    Quality::Unpublished,
                    1 - self.count(MovingTag) - self.count(Build),
                ),
            ])
        };

        let mut actions = vec![UserAction::Edit(FileEdit::Release(quality))];
        if self.has(Build) {
            actions.push(UserAction::PushImage);
        }
        if !self.has(AutoUpdate) || self.dice.one_in(4) {
            actions.push(self.deploy());
        }
        actions
    }

    fn deploy(&self) -> UserAction {
        self.choose(&[
            (UserAction::Apply, 20),
            (UserAction::ApplyDryRun, 1),
            (UserAction::ApplyStale, 1),
            (
                UserAction::ApplyPull,
                50 * self.count(ProjectFeature::MovingTag),
            ),
            (UserAction::Commit, 100 * self.count(ProjectFeature::Source)),
        ])
    }

    fn edit(&self) -> Vec<UserAction> {
        let database = self.count(ProjectFeature::Database);
        let edit = self.choose(&[
            (FileEdit::Setting, 4),
            (FileEdit::Replicas(self.one_to_three()), 3),
            (FileEdit::WrongPort, 1),
            (FileEdit::RenameService, 1),
            (FileEdit::BrokenScript, 2 * self.migrations()),
            (FileEdit::DatabaseImage, 3 * database),
            (
                FileEdit::RenameVolume,
                database
                    - self.count(ProjectFeature::ProjectPath)
                    - self.count(ProjectFeature::Unnamed),
            ),
            (FileEdit::Constraint(self.one_to_three()), 2 * database),
        ]);
        vec![UserAction::Edit(edit), self.deploy()]
    }

    /// Sets the bind to `data`, or disturbs a host.
    fn settle_bind(&self) -> Vec<UserAction> {
        let mut actions = vec![UserAction::Edit(FileEdit::BindKind)];
        match self.dice.below(5) {
            0 => return self.disturb(),
            1 => actions.extend(self.release()),
            2 => actions.extend([UserAction::Apply, UserAction::Rollback]),
            3 => actions.extend([UserAction::Apply, UserAction::MoveVolume]),
            _ => actions.push(UserAction::Apply),
        }
        actions
    }

    fn go_back(&self) -> Vec<UserAction> {
        vec![self.choose(&[
            (UserAction::Rollback, 4),
            (UserAction::Abort, 1),
            (
                UserAction::RollbackData,
                7 * self.count(ProjectFeature::OnUpdate),
            ),
            (
                UserAction::RestoreDeployment,
                2 * self.count(ProjectFeature::Backup),
            ),
        ])]
    }

    /// Deploys new passwords or a restriction, often with a release, and then often goes back.
    fn protect(&self) -> Vec<UserAction> {
        let edit = self.choose(&[
            (FileEdit::Restriction, 1),
            (
                FileEdit::Passwords,
                2 * self.count(ProjectFeature::LocalPasswords),
            ),
        ]);
        let mut actions = vec![UserAction::Edit(edit)];

        if self.dice.one_in(2) {
            actions.extend(self.release());
        } else {
            actions.push(self.deploy());
        }
        if self.dice.one_in(2) {
            actions.extend(self.go_back());
        }
        actions
    }

    fn operate(&self) -> Vec<UserAction> {
        vec![self.choose(&[
            (
                UserAction::Scale(self.service(), self.dice.below(4) as u32),
                6,
            ),
            (UserAction::Restart(self.target()), 6),
            (UserAction::Maintenance(!self.dice.one_in(3)), 3),
            (UserAction::Apply, 2),
            (UserAction::Delete, 1),
            (UserAction::PruneImages, 1),
        ])]
    }

    fn stop(&self) -> Vec<UserAction> {
        let target = self.target();
        match self.dice.below(5) {
            0 => vec![UserAction::Start(target)],
            1 | 2 => vec![UserAction::Stop(target)],
            _ => self.for_a_while(UserAction::Stop(target), UserAction::Start(target)),
        }
    }

    fn disturb(&self) -> Vec<UserAction> {
        let host = self.one_to_three();
        let event = match self.dice.below(10) {
            0 => return self.for_a_while(UserAction::Drain(host), UserAction::Undrain(host)),
            1 => HostEvent::KillDaemon(host),
            2 => HostEvent::KillContainer(self.service()),
            3 | 7 if self.has(ProjectFeature::Standby) => HostEvent::OldDisk(host),
            4 | 5 => HostEvent::PowerOff(host),
            6 => HostEvent::PowerOn,
            _ => {
                return self.for_a_while(
                    UserAction::Host(HostEvent::PowerOff(host)),
                    UserAction::Host(HostEvent::PowerOn),
                );
            }
        };
        vec![UserAction::Host(event)]
    }

    /// Returns an action and its opposite, with a pause or another command between them.
    fn for_a_while(&self, begin: UserAction, end: UserAction) -> Vec<UserAction> {
        let meanwhile = match self.dice.below(6) {
            0 => self.release(),
            1 => self.operate(),
            2 => vec![UserAction::Sleep(3)],
            _ => vec![UserAction::Settle],
        };
        [vec![begin], meanwhile, vec![end]].concat()
    }

    fn steer_canary(&self) -> Vec<UserAction> {
        vec![self.choose(&[(UserAction::Promote, 3), (UserAction::Abort, 2)])]
    }

    fn rotate_secret(&self) -> Vec<UserAction> {
        let secret = self.choose(&[
            (StorySecret::Key, self.count(ProjectFeature::Secret)),
            (StorySecret::Users, self.count(ProjectFeature::Login)),
        ]);
        vec![self.choose(&[
            (UserAction::SetSecret(secret), 9),
            (UserAction::RemoveSecret(secret), 1),
        ])]
    }

    fn change_variable(&self) -> Vec<UserAction> {
        let change = self.choose(&[
            (UserAction::SetVariable, 3),
            (UserAction::SetOtherVariable, 1),
            (UserAction::RemoveVariable, 1),
        ]);
        vec![
            change,
            self.choose(&[(self.deploy(), 2), (UserAction::ShowVariables, 1)]),
        ]
    }

    fn steer_source(&self) -> Vec<UserAction> {
        vec![self.choose(&[
            (UserAction::Commit, 3),
            (UserAction::SyncSource, 3),
            (UserAction::PauseSource, 3),
            (UserAction::ResumeSource, 3),
            (UserAction::AddSource, 1),
            (UserAction::RemoveSource, 1),
            (UserAction::RevokeSourceToken, 1),
        ])]
    }

    fn preview(&self) -> Vec<UserAction> {
        vec![self.choose(&[
            (UserAction::PreviewUp, 9),
            (UserAction::PreviewDown, 3),
            (UserAction::Delete, 1),
        ])]
    }

    fn handle_volume(&self) -> Vec<UserAction> {
        vec![self.choose(&[
            (
                UserAction::SnapshotVolume,
                2 * self.count(ProjectFeature::Backup),
            ),
            (
                UserAction::RestoreVolume,
                4 * self.count(ProjectFeature::Backup),
            ),
            (
                UserAction::PromoteVolume,
                3 * self.count(ProjectFeature::Standby),
            ),
            (UserAction::MoveVolume, 2),
            (UserAction::CancelTransfer, 1),
            (UserAction::RemoveVolume, 1),
        ])]
    }

    fn use_token(&self) -> Vec<UserAction> {
        let actions = [
            UserAction::ShowVariables,
            UserAction::ShowFiles,
            UserAction::ShowStatus,
            UserAction::SetOtherVariable,
            UserAction::Maintenance(false),
            UserAction::RevokeToken(StoryToken::Ci),
            UserAction::IssueToken(StoryToken::Reader),
        ];
        (0..3).map(|_| *self.dice.pick(&actions)).collect()
    }

    fn service(&self) -> AppRole {
        self.choose(&[
            (AppRole::Web, 3),
            (AppRole::Worker, 3 * self.count(ProjectFeature::Worker)),
            (AppRole::Api, self.count(ProjectFeature::Api)),
            (AppRole::Db, self.count(ProjectFeature::Database)),
        ])
    }

    fn target(&self) -> Option<AppRole> {
        self.dice.one_in(2).then(|| self.service())
    }

    fn one_to_three(&self) -> u32 {
        1 + self.dice.below(3) as u32
    }

    fn has(&self, feature: ProjectFeature) -> bool {
        self.features.contains(&feature)
    }

    /// Returns 1 if the project has the feature, as a factor for a weight.
    fn count(&self, feature: ProjectFeature) -> usize {
        self.has(feature).into()
    }

    fn migrations(&self) -> usize {
        self.count(ProjectFeature::PreStart) + self.count(ProjectFeature::MigrationJob)
    }

    fn choose<T: Copy>(&self, weighted: &[(T, usize)]) -> T {
        let lots: Vec<T> = weighted
            .iter()
            .flat_map(|&(choice, weight)| vec![choice; weight])
            .collect();
        *self.dice.pick(&lots)
    }
}
