//! Membership, consensus, rights and recovery.

mod address;
mod backup;
mod disasters;
mod faults;
mod membership;
mod recorded;
mod recover;
mod released;
mod security;
mod slow_links;
mod switch;
