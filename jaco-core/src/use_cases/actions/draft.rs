//! Turns an action into its plan, and the write that carries it out.

use serde_json::json;

use super::request::{ActionPlan, DeploymentAction};
use super::steps::{self, ActionStep, StepVerb};
use crate::access::Caller;
use crate::cluster::command::Proposal;
use crate::cluster::deployment::Maintenance;
use crate::cluster::shown_state::ShownState;
use crate::cluster::sources::{SourceAction, SourceFailure};
use crate::cluster::update_action::UpdateAction;
use crate::cluster::variables::VariableChange;
use crate::cluster::way_back::{RollbackOrder, RollbackScope, RollbackTarget};
use crate::cluster::{ClusterState, Command};
use crate::deployments::view::changes::AppliedRevision;
use crate::deployments::view::source_commits::{self, CommitState};
use crate::deployments::way_back::plan::describe;
use crate::error::{Error, ErrorKind};
use crate::forecast::{self, Scenario};
use crate::hash::sha256_hex;
use crate::id::{DeploymentName, NodeName, REHEARSAL_PREFIX, ReplicaId, ServiceName, short_id};
use crate::log::decide::decide;
use crate::notice::Notice;
use crate::ports::ControlPlane;
use crate::use_cases::{releases, variables};
use crate::volumes::restores::RestoreRequest;
use crate::volumes::snapshots::SnapshotChoice;
use crate::volumes::{Wanted, transfers};

pub(super) struct ActionDraft {
    pub(super) plan: ActionPlan,
    pub(super) effect: ActionEffect,
}

pub(super) enum ActionEffect {
    Write(Box<Command>),
    Restore(Box<RestoreRequest>),
    Store(DeploymentName, VariableChange),
    ApplyVariables(DeploymentName),
    UpdateImage(DeploymentName, ServiceName, Option<String>),
    /// Starts the copy with this name.
    Open(DeploymentName, ServiceName, SnapshotChoice),
}

/// The inputs of a plan for one deployment.
struct DraftInputs<'a> {
    plane: &'a dyn ControlPlane,
    state: &'a ClusterState,
    caller: &'a Caller,
    name: &'a DeploymentName,
}

pub(super) async fn on_deployment(
    plane: &dyn ControlPlane,
    state: &ClusterState,
    caller: &Caller,
    name: &DeploymentName,
    action: &DeploymentAction,
) -> Result<ActionDraft, Error> {
    let inputs = DraftInputs {
        plane,
        state,
        caller,
        name,
    };
    let deployment = name.clone();

    match action.clone() {
        DeploymentAction::Restart { service } => inputs.restart(service),
        DeploymentAction::Scale { service, replicas } => inputs.write(Command::Scale {
            deployment,
            service,
            replicas,
        }),
        DeploymentAction::Rollback { to, release } => inputs.roll_back(to, release),
        DeploymentAction::ApplyVariables => {
            let planned = releases::plan_variables(plane, caller, name, &no_change()).await?;
            Ok(of_revision(
                &planned,
                ActionEffect::ApplyVariables(deployment),
            ))
        }
        DeploymentAction::Deploy => inputs.deploy().await,
        DeploymentAction::Approve { commit } => inputs.approve(&commit),
        DeploymentAction::UpdateImage { service, image } => {
            let planned = releases::plan_image(plane, caller, name, &service, image.as_deref());
            let planned = planned.await?;
            let effect = ActionEffect::UpdateImage(deployment, service, image);
            Ok(of_revision(&planned, effect))
        }
        DeploymentAction::BackUp { volume } => {
            let step = transfers::plan_backup(state, &inputs.volume(&volume))?;
            let detail = "to the store, and test that backup";
            let copy = StepVerb::Copy.on(format_args!("volume {volume}"), detail);
            Ok(inputs.write(Command::VolumeCopies(step))?.led_by(copy))
        }
        DeploymentAction::Restore { volume, snapshot } => inputs.restore(&volume, snapshot).await,
        DeploymentAction::OpenBackup { service, snapshot } => {
            let copy = name.preview(&format!("{REHEARSAL_PREFIX}{}", state.index));
            let detail = "with the data of this backup and no routes, for up to six hours";
            let start = StepVerb::Start.on(format_args!("a copy of {service}"), detail);
            let effect = ActionEffect::Open(copy, service, SnapshotChoice::Id(snapshot));
            Ok(ActionDraft::new(effect, vec![start], &[]))
        }
        DeploymentAction::RunJob { service } => {
            let start = StepVerb::Start.on(format_args!("a run of {service}"), "");
            let command = Command::RunNow {
                deployment,
                service,
            };
            Ok(inputs.write(command)?.led_by(start))
        }
        DeploymentAction::Maintenance { message } => inputs.write(Command::Maintenance {
            deployment,
            mode: message.map(|message| Maintenance {
                message,
                hold: None,
            }),
        }),
        DeploymentAction::Promote { revision } => {
            let detail = "in place of all old replicas";
            let start = StepVerb::Start.on(format_args!("revision {revision}"), detail);
            Ok(inputs.steer(revision, UpdateAction::Promote)?.led_by(start))
        }
        DeploymentAction::Abort { revision } => {
            let detail = "even in the middle of a migration";
            let stop = StepVerb::Stop.on(format_args!("revision {revision}"), detail);
            Ok(inputs.steer(revision, UpdateAction::Abort)?.led_by(stop))
        }
        DeploymentAction::Variable { name, value } => inputs.store(name, value).await,
        DeploymentAction::ClosePreview => {
            name.check_preview()?;
            let removal = StepVerb::Remove.on(name, "with its containers and volumes");
            Ok(inputs
                .write(Command::Delete { deployment })?
                .led_by(removal))
        }
        DeploymentAction::PauseSource => {
            inputs.write(Command::SteerSource(deployment, SourceAction::Pause))
        }
        DeploymentAction::ResumeSource => {
            inputs.write(Command::SteerSource(deployment, SourceAction::Resume))
        }
    }
}

pub(super) fn drain(
    state: &ClusterState,
    node: &NodeName,
    is_wanted: bool,
) -> Result<ActionDraft, Error> {
    let command = Command::NodeDrain {
        node: node.clone(),
        drain: is_wanted,
    };
    let mut draft = ActionDraft::new(ActionEffect::Write(command.clone().into()), vec![], &[]);
    if state.node(node)?.drain.is_some() == is_wanted {
        return Ok(draft);
    }
    if !is_wanted {
        return Ok(draft.led_by(StepVerb::Open.on(node, "it accepts new replicas")));
    }

    let mut others = state.nodes.values().filter(|other| other.name != *node);
    if !others.any(|other| other.drain.is_none() && !state.is_lost(&other.name)) {
        let message = format!("{node} is the last node that accepts replicas; add another first");
        return Err(Error::invalid("node", message));
    }

    let scenario = Scenario {
        change: Some(command),
        loss: None,
    };
    let forecast = forecast::predict(state, &scenario, state.clock)?;
    let service_of = |id: &ReplicaId| Some(id.as_str().rsplit_once('-')?.0.to_owned());

    for replica in state.replicas() {
        if replica.node != *node || replica.has_completed() || replica.has_ended() {
            continue;
        }
        let mut placed = forecast.placed.iter();
        let is_replaced = placed.any(|new| service_of(&new.replica) == service_of(&replica.id));

        draft.plan.steps.push(
            match (forecast.removed.contains(&replica.id), is_replaced) {
                (true, true) => StepVerb::Move.on(&replica.id, "to another node"),
                (true, false) => StepVerb::Stop.on(&replica.id, ""),
                (false, _) => {
                    StepVerb::Keep.on(&replica.id, "its data or its placement keeps it here")
                }
            },
        );
    }
    Ok(draft.led_by(StepVerb::Close.on(node, "it accepts no new replicas")))
}

impl DraftInputs<'_> {
    /// Returns the state after a command of the caller.
    fn after(&self, command: &Command) -> Result<ClusterState, Error> {
        let proposal = Proposal {
            at: self.state.clock,
            author: self.caller.author.clone(),
            command: command.clone(),
        };

        let mut after = self.state.clone();
        decide(&mut after, &proposal)?;
        Ok(after)
    }

    fn write(&self, command: Command) -> Result<ActionDraft, Error> {
        let steps = steps::between(self.state, &self.after(&command)?, self.name);

        Ok(ActionDraft::new(
            ActionEffect::Write(command.into()),
            steps,
            &[],
        ))
    }

    fn volume(&self, key: &str) -> Wanted {
        Wanted {
            deployment: self.name.clone(),
            key: key.to_owned(),
            node: None,
        }
    }

    fn restart(&self, service: Option<ServiceName>) -> Result<ActionDraft, Error> {
        let command = Command::Restart {
            deployment: self.name.clone(),
            service,
            recreate: false,
        };
        let after = self.after(&command)?;
        let (old, new) = (
            self.state.deployment(self.name)?,
            after.deployment(self.name)?,
        );

        let mut draft = self.write(command)?;
        for (name, service) in &new.spec().services {
            if service.replicas > 0 && old.rollouts.get(name) != new.rollouts.get(name) {
                let detail = "its containers stop and start in turn";
                let step = StepVerb::Restart.on(format_args!("service {name}"), detail);
                draft.plan.steps.push(step);
            }
        }
        Ok(draft)
    }

    fn roll_back(&self, to: u64, is_release: bool) -> Result<ActionDraft, Error> {
        let scope = if is_release {
            RollbackScope::Release
        } else {
            RollbackScope::Revision
        };
        let to = Some(to);
        let order = RollbackOrder::of(self.name.clone(), RollbackTarget::Revision { to, scope });

        let mut draft = self.write(Command::go_back(order.clone()))?;
        let plan = describe(self.state, &order)?;
        draft.plan.steps.extend(steps::of_way_back(&plan));
        draft.plan.cautions = texts(&plan.notices);
        Ok(draft)
    }

    fn steer(&self, revision: u64, action: UpdateAction) -> Result<ActionDraft, Error> {
        let (name, current) = (self.name, self.state.deployment(self.name)?.current);
        if current != revision {
            let message = format!("{name} is at revision {current} by now; look at that first");
            return Err(Error::invalid("revision", message));
        }

        self.write(Command::SteerUpdate(name.clone(), action))
    }

    async fn deploy(&self) -> Result<ActionDraft, Error> {
        let (state, name) = (self.state, self.name);
        let mut draft = self.write(Command::SteerSource(name.clone(), SourceAction::Sync))?;
        let head = self.plane.plan_head(self.caller, name).await?;

        let builds = head.builds.iter();
        let builds = builds.map(|service| StepVerb::Build.on(format!("image of {service}"), ""));
        draft.plan.steps = builds.chain(steps::of_changes(&head.changes)).collect();

        let commits = source_commits::list(state, name).commits;
        let mut live = commits.iter().filter(|row| row.state == CommitState::Live);
        if draft.plan.steps.is_empty() && live.any(|row| row.id == head.commit) {
            return Ok(draft);
        }

        draft.plan.notices = texts(&head.notices);
        draft
            .plan
            .notices
            .retain(|text| !head.warnings.contains(text));
        if !head.warnings.is_empty() {
            let notice = "the commit is then held until you approve it";
            draft.plan.notices.push(notice.to_owned());
        }

        draft.plan.cautions = head.warnings;
        if let Some(hold) = state.sources[name].hold(state, name) {
            let caution = format!("{hold}, but this deploy does not wait, and can run migrations");
            draft.plan.cautions.push(caution);
        }
        Ok(draft.led_by(deploy_step(&head.commit, &head.subject, &head.author)))
    }

    fn approve(&self, id: &str) -> Result<ActionDraft, Error> {
        let mut draft = self.write(Command::ApproveCommit(self.name.clone(), id.to_owned()))?;

        let commits = source_commits::list(self.state, self.name).commits;
        for commit in commits.into_iter().filter(|row| row.id == id) {
            draft.plan.steps = steps::of_changes(&commit.changes);
            draft.plan.cautions = commit.warnings;
            draft = draft.led_by(deploy_step(id, &commit.subject, &commit.author));
        }
        Ok(draft)
    }

    async fn restore(&self, volume: &str, snapshot: String) -> Result<ActionDraft, Error> {
        let mut running = self.state.volume_copies.transfers.values();
        if running.any(|other| other.deployment == *self.name && other.volumes.contains_key(volume))
        {
            let message = format!("{volume} is being restored or moved; wait until that has ended");
            return Err(Error::invalid("volume", message).of_kind(ErrorKind::TransferRunning));
        }

        let mut request = RestoreRequest::new(self.volume(volume), SnapshotChoice::Id(snapshot));
        request.is_preview = true;
        let plan = self.plane.restore_from_store(self.caller, &request).await?;

        request.is_preview = false;
        request.terms.if_plan = Some(plan.id.clone());
        let effect = ActionEffect::Restore(request.into());
        Ok(ActionDraft::new(
            effect,
            steps::of_way_back(&plan),
            &plan.notices,
        ))
    }

    async fn store(&self, name: String, value: Option<String>) -> Result<ActionDraft, Error> {
        let subject = format!("variable {name}");
        let detail = "containers change when you apply the variables or deploy";
        let (change, verb) = match value {
            Some(value) => (
                VariableChange::new([(name, value)].into(), [].into()),
                StepVerb::Store,
            ),
            None => (
                VariableChange::new([].into(), [name].into()),
                StepVerb::Remove,
            ),
        };
        change.apply_to(&mut variables::read(self.plane, self.state, self.name).await?)?;

        let mut steps = vec![verb.on(subject, detail)];
        if let Some(source) = self.state.sources.get(self.name)
            && let Some((SourceFailure::Rejected { commit, .. }, _)) = &source.failure
            && !source.is_paused
            && source.hold(self.state, self.name).is_none()
        {
            let detail = "it was rejected, and is tried again with the new variables";
            steps.push(StepVerb::Deploy.on(format_args!("commit {}", short_id(commit)), detail));
        }

        let effect = ActionEffect::Store(self.name.clone(), change);
        Ok(ActionDraft::new(effect, steps, &[]))
    }
}

impl ActionDraft {
    fn new(effect: ActionEffect, steps: Vec<ActionStep>, notices: &[Notice]) -> Self {
        let plan = ActionPlan {
            steps,
            notices: texts(notices),
            ..ActionPlan::default()
        };
        Self { plan, effect }
    }

    fn led_by(mut self, step: ActionStep) -> Self {
        self.plan.steps.insert(0, step);
        self
    }

    /// Sets the ID. It omits the notices, which may contain an age.
    pub(super) fn seal(&mut self, shown: &ShownState) {
        self.plan.id = sha256_hex(json!([shown, self.plan.steps]).to_string().as_bytes());
    }
}

fn of_revision(planned: &AppliedRevision, effect: ActionEffect) -> ActionDraft {
    let mut steps = steps::of_changes(&planned.changes);
    if steps.is_empty() && planned.changed {
        steps.push(StepVerb::Store.on("a new release", "no container changes"));
    }
    ActionDraft::new(effect, steps, &planned.notices)
}

fn deploy_step(commit: &str, subject: &str, author: &str) -> ActionStep {
    let name = format!("commit {}", short_id(commit));
    StepVerb::Deploy.on(name, format_args!("{subject}, by {author}"))
}

fn texts(notices: &[Notice]) -> Vec<String> {
    notices.iter().map(ToString::to_string).collect()
}

pub(super) fn no_change() -> VariableChange {
    VariableChange::new([].into(), [].into())
}
