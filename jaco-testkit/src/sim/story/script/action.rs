//! The verbs of a story, with the text and the API call of each.

use std::fmt;

use clap::ValueEnum;

use super::checkout::FileEdit;
use super::words::{AppRole, Quality, StorySecret, StoryToken};

/// A command, an edit or an event. Without a role, a command is for the entire deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UserAction {
    Sleep(u32),
    /// Waits until nothing changes any more, and trouble has had time to be reported.
    Settle,
    Edit(FileEdit),
    Commit,
    Host(HostEvent),

    Apply,
    ApplyPull,
    ApplyDryRun,
    /// Applies on the condition of a revision that is not the current one.
    ApplyStale,
    /// Deploys the image of the checkout, without its other edits.
    UpdateImage,
    PushImage,
    PruneImages,
    Promote,
    PromoteStale,
    Abort,
    Rollback,
    RollbackData,
    Scale(AppRole, u32),
    Restart(Option<AppRole>),
    Stop(Option<AppRole>),
    Start(Option<AppRole>),
    Maintenance(bool),
    RunNow,
    Delete,
    Undelete,

    SetSecret(StorySecret),
    RemoveSecret(StorySecret),
    SetVariable,
    SetOtherVariable,
    RemoveVariable,
    ApplyVariables,
    ShowVariables,
    ShowFiles,
    ShowStatus,

    AddSource,
    SyncSource,
    PauseSource,
    ResumeSource,
    RemoveSource,
    PreviewUp,
    PreviewDown,
    Rehearse,

    SetStore,
    SnapshotVolume,
    RestoreVolume,
    RestoreDeployment,
    MoveVolume,
    PromoteVolume,
    CancelTransfer,
    RemoveVolume,

    Drain(u32),
    Undrain(u32),
    AddReceiver,
    IssueToken(StoryToken),
    RevokeToken(StoryToken),
    RevokeSourceToken,
}

/// An event outside JACO. Hosts have the numbers 1 to 3.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HostEvent {
    PowerOff(u32),
    /// Switches on all hosts that are off.
    PowerOn,
    KillDaemon(u32),
    KillContainer(AppRole),
    /// From now on, all engines refuse to remove the volumes of helpers.
    BusyVolumes,
    /// Reboots a host with the volume of the database as it was some time ago.
    OldDisk(u32),
    /// Destroys the other hosts, and runs `jaco cluster recover` on this one.
    Recover(u32),
}

/// The actions without a parameter, and their text.
const FIXED: &[(UserAction, &str)] = &[
    (UserAction::Settle, "settle"),
    (UserAction::Commit, "git push"),
    (UserAction::Edit(FileEdit::Setting), "edit setting"),
    (UserAction::Edit(FileEdit::WrongPort), "edit wrong-port"),
    (
        UserAction::Edit(FileEdit::BrokenScript),
        "edit broken-script",
    ),
    (UserAction::Edit(FileEdit::DatabaseImage), "edit db-image"),
    (
        UserAction::Edit(FileEdit::RenameService),
        "edit service-name",
    ),
    (UserAction::Edit(FileEdit::RenameVolume), "edit volume-name"),
    (UserAction::Edit(FileEdit::BindKind), "edit bind-kind"),
    (UserAction::Edit(FileEdit::Passwords), "edit passwords"),
    (UserAction::Edit(FileEdit::Restriction), "edit allow"),
    (UserAction::Host(HostEvent::PowerOn), "power on"),
    (
        UserAction::Host(HostEvent::BusyVolumes),
        "keep volumes busy",
    ),
    (UserAction::Apply, "jaco apply jaco.yaml"),
    (UserAction::ApplyPull, "jaco apply jaco.yaml --pull"),
    (UserAction::ApplyDryRun, "jaco apply jaco.yaml --dry-run"),
    (
        UserAction::ApplyStale,
        "jaco apply jaco.yaml --if-revision $PREVIOUS",
    ),
    (UserAction::UpdateImage, "jaco image update shop/web $IMAGE"),
    (UserAction::PushImage, "jaco image push $IMAGE"),
    (UserAction::PruneImages, "jaco image prune"),
    (UserAction::Promote, "jaco rollout promote shop"),
    (
        UserAction::PromoteStale,
        "jaco rollout promote shop --if-revision 1",
    ),
    (UserAction::Abort, "jaco rollout abort shop"),
    (UserAction::Rollback, "jaco rollback shop --previous"),
    (UserAction::RollbackData, "jaco rollback --data shop"),
    (UserAction::Restart(None), "jaco restart shop"),
    (UserAction::Stop(None), "jaco stop shop"),
    (UserAction::Start(None), "jaco start shop"),
    (UserAction::Maintenance(true), "jaco maintenance on shop"),
    (UserAction::Maintenance(false), "jaco maintenance off shop"),
    (UserAction::RunNow, "jaco run --now shop/report"),
    (UserAction::Delete, "jaco delete shop"),
    (UserAction::Undelete, "jaco undelete shop"),
    (UserAction::ApplyVariables, "jaco env apply shop"),
    (UserAction::SetVariable, "jaco env set shop MODE"),
    (UserAction::SetOtherVariable, "jaco env set shop UNUSED"),
    (UserAction::RemoveVariable, "jaco env remove shop MODE"),
    (
        UserAction::ShowVariables,
        "jaco env list shop --show-secrets",
    ),
    (
        UserAction::ShowFiles,
        "jaco get deployment shop --show-secrets",
    ),
    (UserAction::ShowStatus, "jaco status shop"),
    (UserAction::AddSource, "jaco source add shop $REPOSITORY"),
    (UserAction::SyncSource, "jaco source sync shop"),
    (UserAction::PauseSource, "jaco source pause shop"),
    (UserAction::ResumeSource, "jaco source resume shop"),
    (UserAction::RemoveSource, "jaco source remove shop"),
    (UserAction::PreviewUp, "jaco preview up pr-1"),
    (UserAction::PreviewDown, "jaco preview down pr-1"),
    (
        UserAction::Rehearse,
        "jaco plan jaco.yaml --rehearse --pull",
    ),
    (UserAction::SetStore, "jaco backup store /store"),
    (UserAction::SnapshotVolume, "jaco backup create shop/data"),
    (UserAction::RestoreVolume, "jaco backup restore shop/data"),
    (UserAction::RestoreDeployment, "jaco backup restore shop"),
    (UserAction::MoveVolume, "jaco volume move shop/data"),
    (UserAction::PromoteVolume, "jaco volume promote shop/data"),
    (UserAction::CancelTransfer, "jaco volume cancel shop/data"),
    (UserAction::RemoveVolume, "jaco volume remove shop/data"),
    (UserAction::AddReceiver, "jaco notify add webhook ops"),
    (UserAction::RevokeSourceToken, "jaco token revoke git:shop"),
];

impl UserAction {
    /// Finds the action that prints as `text`, so that printing and parsing cannot disagree.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let digits = text.trim_matches(|letter: char| !letter.is_ascii_digit());
        let number = digits.parse().unwrap_or(0);

        let mut all = vec![Self::Sleep(number), Self::Edit(FileEdit::Replicas(number))];
        all.extend(FIXED.iter().map(|(action, _)| *action));
        for host in 1..=3 {
            let events = [
                HostEvent::PowerOff,
                HostEvent::KillDaemon,
                HostEvent::OldDisk,
                HostEvent::Recover,
            ];
            all.extend(events.map(|event| Self::Host(event(host))));
            all.extend([Self::Drain(host), Self::Undrain(host)]);
            all.push(Self::Edit(FileEdit::Constraint(host)));
        }
        for role in AppRole::SERVERS {
            all.extend([Self::Restart, Self::Stop, Self::Start].map(|verb| verb(Some(role))));
            all.push(Self::Scale(role, number));
            all.push(Self::Host(HostEvent::KillContainer(role)));
        }
        for &quality in Quality::value_variants() {
            all.push(Self::Edit(FileEdit::Release(quality)));
        }
        for &secret in StorySecret::value_variants() {
            all.extend([Self::SetSecret(secret), Self::RemoveSecret(secret)]);
        }
        for &token in StoryToken::value_variants() {
            all.extend([Self::IssueToken(token), Self::RevokeToken(token)]);
        }

        all.into_iter().find(|action| action.to_string() == text)
    }

    /// Returns the main API call of a command, or `None` if this is not a command of `jaco`.
    pub(crate) fn call(self) -> Option<&'static str> {
        Some(match self {
            Self::Sleep(_) | Self::Settle | Self::Edit(_) | Self::Commit | Self::Host(_) => {
                return None;
            }
            Self::Apply
            | Self::ApplyPull
            | Self::ApplyDryRun
            | Self::ApplyStale
            | Self::PreviewUp => "Deploy/Apply",
            Self::UpdateImage => "Releases/UpdateImage",
            Self::ApplyVariables => "Releases/ApplyVariables",
            Self::Undelete => "Releases/Undelete",
            Self::Rehearse => "Preview/Rehearse",
            Self::PushImage => "Deploy/PushLayers",
            Self::PruneImages => "Cluster/PruneImages",
            Self::Promote | Self::PromoteStale => "Deploy/PromoteRollout",
            Self::Abort => "Deploy/AbortRollout",
            Self::Rollback | Self::RollbackData => "Deploy/Rollback",
            Self::Scale(..) | Self::Stop(_) | Self::Start(_) => "Deploy/Scale",
            Self::Restart(_) => "Deploy/Restart",
            Self::Maintenance(_) => "Deploy/Maintenance",
            Self::RunNow => "Deploy/RunNow",
            Self::Delete | Self::PreviewDown => "Deploy/Delete",
            Self::SetSecret(_) => "File/Set",
            Self::RemoveSecret(_) => "File/Remove",
            Self::SetVariable | Self::SetOtherVariable | Self::RemoveVariable => {
                "File/ChangeVariables"
            }
            Self::ShowVariables => "File/Variables",
            Self::ShowFiles => "Deploy/Get",
            Self::ShowStatus => "Deploy/Status",
            Self::AddSource => "Source/Add",
            Self::SyncSource => "Source/SyncNow",
            Self::PauseSource => "Source/Pause",
            Self::ResumeSource => "Source/Resume",
            Self::RemoveSource => "Source/Remove",
            Self::SetStore => "Volume/SetStore",
            Self::SnapshotVolume => "Volume/Snapshot",
            Self::RestoreVolume | Self::RestoreDeployment => "Volume/RestoreSnapshot",
            Self::MoveVolume => "Volume/MoveTo",
            Self::PromoteVolume => "Volume/Promote",
            Self::CancelTransfer => "Volume/Cancel",
            Self::RemoveVolume => "Volume/Remove",
            Self::Drain(_) | Self::Undrain(_) => "Cluster/DrainNode",
            Self::AddReceiver => "Notify/Add",
            Self::IssueToken(_) => "Token/Issue",
            Self::RevokeToken(_) | Self::RevokeSourceToken => "Token/Revoke",
        })
    }

    pub(crate) fn is_apply(self) -> bool {
        matches!(self, Self::Apply | Self::ApplyPull)
    }

    pub(crate) fn goes_back(self) -> bool {
        matches!(
            self,
            Self::Rollback | Self::RollbackData | Self::Abort | Self::RestoreDeployment
        )
    }

    /// Returns true if a person deploys the branch with this command.
    pub(crate) fn deploys_branch(self) -> bool {
        matches!(
            self,
            Self::AddSource | Self::SyncSource | Self::ResumeSource
        )
    }

    /// Returns true if a person chooses older or empty data with this command.
    pub(crate) fn replaces_data(self) -> bool {
        matches!(
            self,
            Self::RollbackData
                | Self::RestoreVolume
                | Self::RestoreDeployment
                | Self::PromoteVolume
                | Self::RemoveVolume
        )
    }

    pub(crate) fn stops(self, role: AppRole) -> bool {
        [
            Self::Stop(None),
            Self::Stop(Some(role)),
            Self::Scale(role, 0),
            Self::Delete,
        ]
        .contains(&self)
    }
}

impl fmt::Display for UserAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Sleep(seconds) => write!(f, "sleep {seconds}"),
            Self::Edit(FileEdit::Release(quality)) => write!(f, "release {quality}"),
            Self::Edit(FileEdit::Replicas(count)) => write!(f, "edit replicas {count}"),
            Self::Edit(FileEdit::Constraint(host)) => write!(f, "edit db-constraint n{host}"),
            Self::Host(HostEvent::PowerOff(host)) => write!(f, "power off n{host}"),
            Self::Host(HostEvent::KillDaemon(host)) => write!(f, "kill jacod on n{host}"),
            Self::Host(HostEvent::KillContainer(role)) => write!(f, "docker kill {role}"),
            Self::Host(HostEvent::OldDisk(host)) => write!(f, "boot n{host} from an old disk"),
            Self::Host(HostEvent::Recover(host)) => write!(f, "lose all but n{host}, and recover"),
            Self::Scale(role, count) => write!(f, "jaco scale shop/{role}={count}"),
            Self::Restart(Some(role)) => write!(f, "jaco restart shop/{role}"),
            Self::Stop(Some(role)) => write!(f, "jaco stop shop/{role}"),
            Self::Start(Some(role)) => write!(f, "jaco start shop/{role}"),
            Self::SetSecret(secret) => write!(f, "jaco secret set {secret}"),
            Self::RemoveSecret(secret) => write!(f, "jaco secret remove {secret}"),
            Self::Drain(host) => write!(f, "jaco node drain n{host}"),
            Self::Undrain(host) => write!(f, "jaco node undrain n{host}"),
            Self::IssueToken(token) => write!(f, "jaco token issue --name {token}"),
            Self::RevokeToken(token) => write!(f, "jaco token revoke {token}"),
            fixed => {
                let (_, text) = FIXED
                    .iter()
                    .find(|(action, _)| action == fixed)
                    .ok_or(fmt::Error)?;
                f.write_str(text)
            }
        }
    }
}
