//! The time on the machine that runs the command.

use jaco_client::system::SystemClock;
use jaco_core::ports::Clock;
use jaco_core::time::Timestamp;

pub(crate) fn now() -> Timestamp {
    SystemClock.now()
}
