//! Counts failed logins per address, and reports each address at most once a minute.
//!
//! The counts are local to each node. Beyond [`MAX_ADDRESSES`], addresses share one counter, so a
//! flood of them cannot fill memory or the audit log.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use crate::error::{Error, ErrorCode};
use crate::time::Timestamp;

/// Minimum time between two reports about the same address.
pub const REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// Number of failed logins per [`REPORT_INTERVAL`] after which [`Logins::admit`] rejects an
/// address.
pub const MAX_FAILURES: u32 = 30;
/// Maximum number of addresses tracked individually.
pub const MAX_ADDRESSES: usize = 64;

/// Failed logins from one address since the last audit event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Failures {
    /// The client's address, or `None` for the shared counter of untracked addresses.
    pub address: Option<IpAddr>,
    /// The number of failed logins.
    pub count: u32,
}

#[derive(Clone, Copy, Debug)]
struct FailureCounter {
    reported_at: Timestamp,
    /// Failures since the last report.
    unreported: u32,
    /// Failures in the current interval.
    failures: u32,
}

/// The failed login counters of one node.
#[derive(Clone, Debug, Default)]
pub struct Logins {
    counted: BTreeMap<Option<IpAddr>, FailureCounter>,
}

impl Logins {
    /// Rejects an address that has failed too often in the current interval.
    ///
    /// # Errors
    ///
    /// `token_invalid`, with the earliest time to retry.
    pub fn admit(&self, address: IpAddr, now: Timestamp) -> Result<(), Error> {
        let key = Some(address.to_canonical());
        let Some(counted) = self.counted.get(&key) else {
            return Ok(());
        };
        let until = counted.reported_at + REPORT_INTERVAL;
        if counted.failures < MAX_FAILURES || now >= until {
            return Ok(());
        }
        let message = format!("too many failed logins from {address}");
        Err(Error::new(ErrorCode::TokenInvalid, message).with("next_try_at", until))
    }

    /// Counts a failed login. Returns the failures to report, at most once per interval and
    /// address.
    pub fn fail(&mut self, address: IpAddr, now: Timestamp) -> Option<Failures> {
        let mut key = Some(address.to_canonical());
        if !self.counted.contains_key(&key) && self.counted.len() >= MAX_ADDRESSES {
            self.counted
                .retain(|_, counted| now < counted.reported_at + REPORT_INTERVAL);
            if self.counted.len() >= MAX_ADDRESSES {
                key = None;
            }
        }
        let Some(counted) = self.counted.get_mut(&key) else {
            let counted = FailureCounter {
                reported_at: now,
                unreported: 0,
                failures: 1,
            };
            self.counted.insert(key, counted);
            return Some(Failures {
                address: key,
                count: 1,
            });
        };
        counted.failures = counted.failures.saturating_add(1);
        counted.unreported = counted.unreported.saturating_add(1);
        if now < counted.reported_at + REPORT_INTERVAL {
            return None;
        }
        let count = counted.unreported;
        *counted = FailureCounter {
            reported_at: now,
            unreported: 0,
            failures: 1,
        };
        Some(Failures {
            address: key,
            count,
        })
    }
}
