//! The metrics that a daemon records about itself.

use std::time::Duration;

use crate::time::Timestamp;

/// A single measured event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Measured {
    /// A command was committed, this long after it was proposed on this node.
    Commit(Duration),
    /// Applying a committed entry on this node took this long.
    Apply(Duration),
    /// Making and committing a plan on the leader took this long.
    Reconcile(Duration),
    /// A CA issued a certificate.
    CertificateIssued,
    /// A container was started on this node.
    ContainerStarted,
    /// This node received a DNS query.
    NameAsked,
}

/// Records measurements. Never blocks, and drops any that it cannot record.
pub trait Meter: Send + Sync + 'static {
    /// Records one measurement.
    fn record(&self, measured: Measured);

    /// Records how long a token's revocation took to reach this node.
    fn record_revocation(&self, revoked_at: Timestamp);
}
