//! The flags of every command that changes what runs.

use clap::Args;

use super::values::seconds;

#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct WaitArgs {
    /// Wait until the change runs, and exit with 4 if it does not (the default)
    #[arg(long, overrides_with = "no_wait")]
    wait: bool,
    /// Return as soon as the cluster has accepted the change
    #[arg(long)]
    no_wait: bool,
    /// Maximum time to wait, such as 90s or 10m
    #[arg(long, default_value = "10m", value_parser = seconds)]
    pub(crate) timeout: u64,
}

impl WaitArgs {
    /// The wait for one step of a longer command.
    pub(crate) const FOR_STEP: Self = Self {
        wait: true,
        no_wait: false,
        timeout: 120,
    };

    pub(crate) fn is_declined(self) -> bool {
        self.no_wait && !self.wait
    }
}
