//! What a daemon measures about itself (spec 11, Telemetry).

use std::time::Duration;

use crate::time::Timestamp;

/// Something that happened once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Measured {
    /// A command was committed: the time since it was proposed on this node.
    Commit(Duration),
    /// A committed entry was applied on this node: how long it took.
    Apply(Duration),
    /// The leader made a plan and committed it: how long both took.
    Reconcile(Duration),
    /// A CA issued a certificate.
    CertificateIssued,
    /// A container was started here.
    ContainerStarted,
    /// This node received a DNS query.
    NameAsked,
}

/// Records measurements. Never blocks; drops what it cannot record.
pub trait Meter: Send + Sync + 'static {
    /// Adds one.
    fn record(&self, measured: Measured);

    /// Records that a token which the leader revoked at this time is now rejected on this node.
    fn record_revocation(&self, _revoked_at: Timestamp) {}
}
