//! The record of a story: all that its users, their clients and their programs could see.
//!
//! Times count from the boot of the hosts. The value of a secret or a variable is the number of the
//! step that has set it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::script::checkout::{AppRelease, Checkout};
use super::script::text::StoryStep;
use super::script::words::{AppRole, FeatureSet, Quality};

#[derive(Clone, Default)]
pub(crate) struct Transcript {
    pub(crate) features: FeatureSet,
    /// In the order in which they began.
    pub(crate) steps: Vec<StepRecord>,
    pub(crate) processes: Vec<ProcessRecord>,
    /// One for each second.
    pub(crate) visits: Vec<SiteVisit>,
    /// The writes to the database of production.
    pub(crate) writes: Vec<RowWrite>,
    /// The reason why the run ended early, such as a panic in a daemon.
    pub(crate) crash: Option<String>,
}

#[derive(Clone)]
pub(crate) struct StepRecord {
    pub(crate) number: usize,
    pub(crate) typed: StoryStep,
    pub(crate) is_setup: bool,
    /// The files that the step is about: those of the branch for a source, or else the user's.
    pub(crate) files: Checkout,
    pub(crate) began: Duration,
    pub(crate) ended: Duration,
    pub(crate) exit: StepExit,
    pub(crate) output: StepOutput,
    pub(crate) before: Survey,
    pub(crate) after: Survey,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StepExit {
    Success,
    Refused,
    /// The change was accepted, but did not come to run.
    Failed,
    /// The change was accepted, and was still in progress.
    TimedOut,
    /// The cluster did not answer.
    Unknown,
}

/// The facts that a command has printed.
#[derive(Clone, Default)]
pub(crate) struct StepOutput {
    pub(crate) error: String,
    pub(crate) revision: Option<u64>,
    pub(crate) has_waited: bool,
    /// True if the wait has ended at a canary.
    pub(crate) is_held: bool,
    /// The time of the data that it restores.
    pub(crate) data_at: Option<Duration>,
    pub(crate) variable: Option<usize>,
    /// For the loss of a host: true if `plan --lose` has predicted that a service stays down.
    pub(crate) predicts_outage: bool,
}

/// The output of the commands that only read, and the state of the sites, at one instant.
#[derive(Clone, Default)]
pub(crate) struct Survey {
    pub(crate) site: SiteVisit,
    pub(crate) preview: SiteVisit,
    /// The `status` in the JSON of `jaco status`, such as `active`. Empty without a deployment.
    pub(crate) status: String,
    /// The word in its table, such as `down`.
    pub(crate) headline: String,
    pub(crate) is_stale: bool,
    pub(crate) status_details: Vec<String>,
    pub(crate) awaits_promotion: bool,
    /// The kept revisions, newest first.
    pub(crate) history: Vec<HistoryLine>,
    /// The findings of `jaco doctor` about the deployment or about a node.
    pub(crate) findings: Vec<String>,
    pub(crate) inbox: Inbox,
    /// The word of `jaco source list`, such as `applied`.
    pub(crate) source: String,
    /// The times of the data that `jaco rollback --data` offers.
    pub(crate) saved_data: Vec<Duration>,
    pub(crate) has_preview_volume: bool,
    pub(crate) hosts_off: BTreeSet<String>,
    /// The hosts that the status names for standby copies.
    pub(crate) standby_hosts: BTreeSet<String>,
}

/// A line of `jaco history`.
#[derive(Clone)]
pub(crate) struct HistoryLine {
    pub(crate) revision: u64,
    pub(crate) at: Duration,
    pub(crate) by: String,
    pub(crate) cause: String,
}

/// The notifications that have arrived.
#[derive(Clone, Default)]
pub(crate) struct Inbox {
    pub(crate) messages: usize,
    /// The problem of each incident that is not resolved.
    pub(crate) open: BTreeMap<u64, String>,
}

/// The responses of a site at one instant.
#[derive(Clone, Default)]
pub(crate) struct SiteVisit {
    pub(crate) at: Duration,
    pub(crate) is_routed: bool,
    pub(crate) is_in_maintenance: bool,
    /// The password that the route accepts.
    pub(crate) login: Option<usize>,
    /// The number of times that the admitted addresses have been narrowed.
    pub(crate) restrictions: u32,
    /// The answer of each replica that a request can reach.
    pub(crate) answers: Vec<SiteAnswer>,
    /// The releases that the clients of this second got.
    pub(crate) served: Vec<u32>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct SiteAnswer {
    pub(crate) release: u32,
    pub(crate) error: Option<SiteError>,
}

/// The cause of a 5xx, as the application would log it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SiteError {
    Bug,
    ApiBug,
    WrongPort,
    MissingService,
    OldSchema,
}

/// The life of one container.
#[derive(Clone)]
pub(crate) struct ProcessRecord {
    pub(crate) role: AppRole,
    pub(crate) is_preview: bool,
    pub(crate) host: String,
    /// `None` for programs with an image of their own.
    pub(crate) release: Option<AppRelease>,
    pub(crate) setting: Option<u32>,
    pub(crate) secret: Option<usize>,
    pub(crate) variable: Option<usize>,
    /// The number of rotations of each password that it has from the project.
    pub(crate) passwords: Vec<u32>,
    /// The database as it was at the start, if it ran.
    pub(crate) found: Option<DatabaseFile>,
    pub(crate) began: Duration,
    /// [`Duration::MAX`] while it runs.
    pub(crate) ended: Duration,
    /// `None` unless it has exited by itself.
    pub(crate) exit: Option<ProcessExit>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProcessExit {
    Passed,
    Failed,
    LostDatabase,
}

/// The contents of the database's volume.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct DatabaseFile {
    pub(crate) schema: u32,
    /// The release whose migration has begun, but not ended.
    pub(crate) half_migrated: Option<u32>,
    /// The position of the newest row in [`Transcript::writes`]. It stands for all rows before it.
    pub(crate) last_row: Option<usize>,
}

#[derive(Clone, Copy)]
pub(crate) struct RowWrite {
    pub(crate) at: Duration,
    pub(crate) is_volume_renamed: bool,
    pub(crate) found: DatabaseFile,
    pub(crate) left: DatabaseFile,
}

impl Survey {
    pub(crate) fn revision(&self) -> Option<u64> {
        self.history.first().map(|line| line.revision)
    }

    pub(crate) fn is_active(&self) -> bool {
        self.status == "active"
    }

    /// Returns true if one release serves, and no change is in progress.
    pub(crate) fn is_sound(&self) -> bool {
        self.is_active() && self.site.works() && self.site.release().is_some()
    }

    /// Returns true if a change is in progress that needs no person.
    pub(crate) fn is_changing(&self) -> bool {
        !self.status.is_empty() && !self.is_active() && !self.awaits_promotion
    }
}

impl SiteVisit {
    pub(crate) fn works(&self) -> bool {
        !self.answers.is_empty() && self.answers.iter().all(|answer| answer.error.is_none())
    }

    pub(crate) fn is_down(&self) -> bool {
        self.is_routed
            && !self.is_in_maintenance
            && self.answers.iter().all(|answer| answer.error.is_some())
    }

    /// Returns the release, if all replicas have the same.
    pub(crate) fn release(&self) -> Option<u32> {
        let first = self.answers.first()?.release;
        self.answers
            .iter()
            .all(|answer| answer.release == first)
            .then_some(first)
    }

    pub(crate) fn has_release(&self, release: u32) -> bool {
        self.answers.iter().any(|answer| answer.release == release)
    }
}

impl ProcessRecord {
    pub(crate) fn runs_at(&self, at: Duration) -> bool {
        (self.began..self.ended).contains(&at)
    }

    pub(crate) fn release_number(&self) -> Option<u32> {
        self.release.map(|release| release.number)
    }

    pub(crate) fn has_quality(&self, quality: Quality) -> bool {
        self.release
            .is_some_and(|release| release.quality == quality)
    }

    pub(crate) fn has_passed(&self) -> bool {
        self.exit == Some(ProcessExit::Passed)
    }
}
