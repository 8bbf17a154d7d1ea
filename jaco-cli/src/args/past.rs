//! Arguments of the commands that show what happened: `logs`, `audit` and `history`.

use clap::Args;
use jaco_core::deployments::view::revision_diff::RevisionRange;

use super::values::revisions;

#[derive(Debug, Args)]
pub(crate) struct Logs {
    /// <deployment>, <deployment>/<service> or a replica ID; can be repeated (default: the
    /// deployment of ./jaco.yaml)
    #[arg(value_name = "TARGET")]
    pub(crate) targets: Vec<String>,
    /// Keep printing new lines
    #[arg(short, long, conflicts_with_all = ["previous", "until"])]
    pub(crate) follow: bool,
    /// Show the logs of removed containers, and of runs that crashed
    #[arg(short, long)]
    pub(crate) previous: bool,
    /// Show lines from this time on, also of removed containers: an age, a date or a local time,
    /// such as 10m, 2026-03-01 or 'yesterday 14:30'
    #[arg(long)]
    pub(crate) since: Option<String>,
    /// Show lines up to this time, also of removed containers
    #[arg(long)]
    pub(crate) until: Option<String>,
    /// Show lines that match this regular expression, also of removed containers; start it with
    /// (?i) to ignore case
    #[arg(long, value_name = "PATTERN", allow_hyphen_values = true)]
    pub(crate) grep: Option<String>,
    /// Number of lines to show from the end of each replica's log
    #[arg(short = 'n', long)]
    pub(crate) tail: Option<u32>,
    /// Show timestamps
    #[arg(short, long)]
    pub(crate) timestamps: bool,
    /// Do not print the replica in front of each line
    #[arg(long)]
    pub(crate) no_log_prefix: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Audit {
    /// Show events from this time on: an age, a date or a local time, such as 10m, 2026-03-01 or
    /// 'yesterday 14:30'
    #[arg(long)]
    pub(crate) since: Option<String>,
    /// Show events up to this time; a date includes that day
    #[arg(long, conflicts_with = "follow")]
    pub(crate) until: Option<String>,
    /// Show only these event types, comma-separated
    #[arg(long = "type", value_delimiter = ',')]
    pub(crate) types: Vec<String>,
    /// Keep printing new events
    #[arg(short, long)]
    pub(crate) follow: bool,
}

#[derive(Debug, Args)]
pub(crate) struct HistoryArgs {
    /// Deployment name (default: the deployment of ./jaco.yaml)
    pub(crate) deployment: Option<String>,
    /// Show what a revision changed (default: the current one), or compare two, such as 2..5
    #[arg(long, value_name = "REVISIONS", value_parser = revisions)]
    pub(crate) diff: Option<Option<RevisionRange>>,
    /// Show values and the text of secrets, configs and bound files in the diff
    #[arg(long, requires = "diff")]
    pub(crate) show_secrets: bool,
}
