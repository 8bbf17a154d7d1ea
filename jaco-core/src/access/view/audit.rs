//! The events of `jaco audit`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::ClusterState;
use crate::cluster::audit::{Event, EventType};
use crate::error::Error;
use crate::id::Identity;
use crate::time::Timestamp;

/// The output of `jaco audit`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditLog {
    pub events: Vec<AuditRow>,
}

/// An event in the output of `jaco audit`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditRow {
    pub index: u64,
    pub at: Timestamp,
    /// The type of the event, such as `api_expose`.
    #[serde(rename = "type")]
    pub kind: String,
    pub identity: Identity,
    pub payload: BTreeMap<String, String>,
}

impl AuditRow {
    pub(crate) fn is_a(&self, kind: EventType) -> bool {
        self.kind == kind.as_str()
    }
}

impl From<&Event> for AuditRow {
    fn from(event: &Event) -> Self {
        Self {
            index: event.index,
            at: event.at,
            kind: event.kind.as_str().to_owned(),
            identity: event.identity.clone(),
            payload: event.payload.clone(),
        }
    }
}

/// A selection of audit events by time and type.
#[derive(Clone, Debug)]
pub struct AuditFilter {
    since: Option<Timestamp>,
    kinds: Vec<EventType>,
}

impl AuditFilter {
    /// Creates a filter. An empty `types` matches all events.
    ///
    /// # Errors
    ///
    /// `validation_failed` for an unknown name.
    pub fn new(since: Option<Timestamp>, types: &[String]) -> Result<Self, Error> {
        let kinds = types
            .iter()
            .map(|name| EventType::parse(name).ok_or_else(|| unknown_type(name)))
            .collect::<Result<_, _>>()?;

        Ok(Self { since, kinds })
    }

    /// Returns the matching events after the log index `after`.
    pub fn events(&self, state: &ClusterState, after: u64) -> Vec<AuditRow> {
        let matches = |event: &&Event| {
            event.index > after
                && self.since.is_none_or(|since| event.at >= since)
                && (self.kinds.is_empty() || self.kinds.contains(&event.kind))
        };

        state
            .audit
            .iter()
            .filter(matches)
            .map(AuditRow::from)
            .collect()
    }
}

fn unknown_type(name: &str) -> Error {
    let known: Vec<&str> = EventType::ALL.iter().map(|kind| kind.as_str()).collect();
    let known = known.join(", ");

    Error::invalid(
        "type",
        format!("\"{name}\" is not an event type; expected one of {known}"),
    )
}
