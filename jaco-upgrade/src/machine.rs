//! Follows a log of any format.
//!
//! An old log is applied by its own rules, and readers get a converted copy of its state. Nothing
//! is stored in the current format yet, so the previous binary can still take over.
//!
//! Once every member runs this version, the leader converts its state and logs all rows as one
//! batch: the *switch*. No member's stored state thus depends on its own conversion.
//!
//! # Crashes
//!
//! The switch takes effect with its last entry, and no snapshot ends inside a batch. A member that
//! crashes replays it from the old snapshot. If the leader crashes before the last entry, every
//! member drops the parts, and the next leader switches again. If an old command precedes the
//! switch unexpectedly, the batch has the wrong base, and is ignored.

use std::sync::Arc;

use jaco_core::cluster::{Applied, ClusterState};
use jaco_core::log::{self, Entry, EntryEffect, LogFollower};
use jaco_core::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::convert::{self, UpgradeError, format_of, is_former};
use crate::v3;

/// A member's state, in the format of its log. Clones are cheap.
#[derive(Clone, Default)]
pub struct Machine {
    /// The old state, until the switch.
    former: Option<v3::cluster::ClusterState>,
    /// Before the switch, it collects the parts of that.
    follower: LogFollower,
}

/// The effect of a record of the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecordEffect {
    Rows(EntryEffect),
    /// A command of an old format had this outcome.
    Command(Applied),
}

impl Machine {
    /// Continues from the JSON of a snapshot.
    ///
    /// # Errors
    ///
    /// Fails if it is malformed or has a newer format.
    pub fn from_snapshot(json: &[u8]) -> Result<Self, UpgradeError> {
        if is_former(format_of(json)?) {
            return Ok(Self {
                former: Some(serde_json::from_slice(json)?),
                ..Self::default()
            });
        }

        let follower = LogFollower::new(Arc::new(serde_json::from_slice(json)?));
        Ok(Self {
            former: None,
            follower,
        })
    }

    /// Returns the JSON of a snapshot, without the parts of an incomplete batch.
    pub fn to_snapshot(&self) -> Vec<u8> {
        let json = match &self.former {
            Some(old) => serde_json::to_vec(old),
            None => serde_json::to_vec(self.follower.state()),
        };
        json.expect("the state is plain data with text keys")
    }

    /// Returns the state for readers. Before the switch, each call converts it.
    ///
    /// # Errors
    ///
    /// Fails if an old record is unreadable.
    pub fn state(&self) -> Result<Arc<ClusterState>, UpgradeError> {
        match &self.former {
            Some(old) => convert::unverified(old).map(Arc::new),
            None => Ok(Arc::clone(self.follower.state())),
        }
    }

    /// Returns the state, if it is to be stored without a switch, as by a recovery.
    ///
    /// # Errors
    ///
    /// Fails if it cannot be converted completely.
    pub fn verified_state(&self) -> Result<ClusterState, UpgradeError> {
        match &self.former {
            Some(old) => convert::verified(old),
            None => Ok(ClusterState::clone(self.follower.state())),
        }
    }

    /// Returns true until the switch.
    pub fn awaits_upgrade(&self) -> bool {
        self.former.is_some()
    }

    /// Returns true between the parts of a batch, where no snapshot may end.
    pub fn is_in_batch(&self) -> bool {
        self.follower.is_in_batch()
    }

    /// Returns the entries of the switch.
    ///
    /// # Errors
    ///
    /// Fails if the state cannot be converted completely.
    pub fn switch(&self, at: Timestamp) -> Result<Vec<Entry>, UpgradeError> {
        let Some(old) = &self.former else {
            return Ok(Vec::new());
        };

        let mut converted = convert::verified(old)?;
        converted.index += 1;
        Ok(log::entries(&empty_at(old.index), &converted, at))
    }

    /// Passes an entry of raft itself. A leader's first entry ends the batches of earlier ones.
    pub fn pass(&mut self, index: u64, is_first_of_leader: bool) {
        if is_first_of_leader {
            self.follower.abandon_batch();
        }
        self.advance(index);
    }

    /// Applies the record at an index of the raft log.
    ///
    /// # Errors
    ///
    /// Fails if it is unreadable or has a newer format. The member must then stop.
    pub fn apply(&mut self, index: u64, record: &str) -> Result<RecordEffect, UpgradeError> {
        if format_of(record.as_bytes())?.is_none() {
            return self.apply_command(index, record);
        }

        let entry: Entry = serde_json::from_str(record)?;
        if let Some(old) = self.former.as_ref().filter(|_| entry.part == 0) {
            self.follower = LogFollower::new(Arc::new(empty_at(old.index)));
        }

        let effect = self.follower.apply(entry)?;
        if effect == EntryEffect::Applied {
            self.former = None;
        }
        self.advance(index);
        Ok(RecordEffect::Rows(effect))
    }

    fn apply_command(&mut self, index: u64, record: &str) -> Result<RecordEffect, UpgradeError> {
        // A new leader can append an old command before it has applied the switch.
        if self.former.is_none() && self.follower.state().cluster.is_some() {
            return Ok(RecordEffect::Rows(EntryEffect::Ignored));
        }
        self.follower.abandon_batch();

        let entry = v3::cluster::Entry {
            index,
            proposal: serde_json::from_str(record)?,
        };
        let outcome = v3::cluster::apply(self.former.get_or_insert_default(), &entry);
        Ok(RecordEffect::Command(serde_json::from_value(
            serde_json::to_value(outcome)?,
        )?))
    }

    /// Keeps the index of an old state at that of the log, as old members expect.
    fn advance(&mut self, index: u64) {
        if let Some(old) = self
            .former
            .as_mut()
            .filter(|_| !self.follower.is_in_batch())
        {
            old.index = index;
        }
    }
}

fn empty_at(index: u64) -> ClusterState {
    let mut state = ClusterState::default();
    state.index = index;
    state
}
