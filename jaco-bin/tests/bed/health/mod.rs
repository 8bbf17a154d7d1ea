//! Full disks, failing loops and notifications.

mod disk;
mod notify;
mod supervision;
