//! A daemon's part in its cluster, once it is a member.

use std::sync::Arc;
use std::time::Duration;

use jaco_core::access::Caller;
use jaco_core::cluster::{Applied, Command, Outcome, precheck};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::id::NodeName;
use jaco_core::ports::{Consensus, ConsensusError, SelfCheck};

use crate::daemon::member::Member;
use crate::daemon::wiring::MemberServices;

pub(super) struct ActiveMember {
    pub(super) services: MemberServices,
    pub(super) member: Arc<Member>,
    pub(super) checks: Arc<dyn SelfCheck>,
}

impl ActiveMember {
    /// Commits a command once. An unknown outcome comes with the id that the log knows it by.
    pub(super) async fn write(&self, caller: &Caller, command: Command) -> Result<Outcome, Error> {
        let command = caller.once(command);
        precheck::check(&self.services.consensus.snapshot(), caller, &command)?;
        if command.is_optional_record() && self.services.consensus.is_too_new(&command).await {
            tracing::warn!(
                subsystem = "audit",
                identity = %caller.identity,
                ?command,
                "skipped an audit event that an older member cannot decode"
            );
            return Ok(Outcome::Done);
        }
        let id = match &command {
            Command::Once { id, .. } => Some(id.clone()),
            _ => None,
        };
        let written = self.services.consensus.write(&caller.author, command).await;
        written.map_err(|error| match (Error::from(error), id) {
            (error, Some(id)) if error.code == ErrorCode::OutcomeUnknown => {
                error.with("write_id", id)
            }
            (error, _) => error,
        })?
    }
}

/// Commits as soon as the one member of a new group has elected itself.
pub(super) async fn write_when_led(
    consensus: &dyn Consensus,
    node: NodeName,
    command: Command,
) -> Result<Applied, Error> {
    let author = Caller::local(node, 0, "root".to_owned()).author;
    for _ in 0..100 {
        match consensus.write(&author, command.clone()).await {
            Err(ConsensusError::NoLeader) => {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            done => return done.map_err(Error::from),
        }
    }
    Err(ConsensusError::NoLeader.into())
}
