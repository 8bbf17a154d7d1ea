//! Selects the events of `jaco audit`.

use crate::cluster::ClusterState;
use crate::cluster::audit::Event;
use crate::cluster::event_kind::EventKind;
use crate::error::Error;
use crate::time::Timestamp;

/// A selection of audit events by time and type.
#[derive(Clone, Debug)]
pub struct AuditFilter {
    since: Option<Timestamp>,
    kinds: Vec<EventKind>,
}

impl AuditFilter {
    /// Creates a filter. A name matches an event's `type` or its exact type; none matches all.
    ///
    /// # Errors
    ///
    /// `validation_failed` for an unknown name.
    pub fn new(since: Option<Timestamp>, types: &[String]) -> Result<Self, Error> {
        let kinds = types
            .iter()
            .map(|name| EventKind::parse(name).ok_or_else(|| unknown_type(name)))
            .collect::<Result<_, _>>()?;

        Ok(Self { since, kinds })
    }

    /// Returns the matching events after the log index `after`, each [`Event::completed`].
    pub fn events(&self, state: &ClusterState, after: u64) -> Vec<Event> {
        super::cluster::audit(state, after, self.since, &[])
            .iter()
            .filter(|event| {
                self.kinds.is_empty()
                    || self.kinds.contains(&event.kind.into())
                    || self.kinds.contains(&event.exact_kind())
            })
            .map(Event::completed)
            .collect()
    }
}

fn unknown_type(name: &str) -> Error {
    let known: Vec<&str> = EventKind::all().map(EventKind::as_str).collect();
    let known = known.join(", ");

    Error::invalid(
        "type",
        format!("\"{name}\" is not an event type; expected one of {known}"),
    )
}
